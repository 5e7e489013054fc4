//! Gives out reserved timestamps, and lets their requests pass the queue.

use super::Driver;
use super::commands::{Queued, QueuedRequest, ReservationSender, Submission};
use crate::Reservation;
use tokio::sync::oneshot;

impl Driver {
    pub(super) fn reserve(&mut self, done: ReservationSender) {
        if done.is_closed() {
            return;
        }
        let timestamp = match self.session.reserve_timestamp(self.clock.now()) {
            Ok(timestamp) => timestamp,
            Err(error) => return drop(done.send(Err(error.into()))),
        };
        let (held, released) = oneshot::channel();
        self.pins.spawn(async move {
            let _ = released.await;
            timestamp
        });
        let _ = done.send(Ok(Reservation { timestamp, _held: held }));
    }

    /// A request with a reserved timestamp must not queue, because those ahead of it may be waiting for it to end.
    pub(super) fn on_request(&mut self, request: QueuedRequest) {
        match request.submission {
            Submission::Retry(timestamp, _) if self.session.is_pinned(timestamp) => self.submit(request),
            _ => self.queued.push_back(Queued::Request(request)),
        }
    }
}
