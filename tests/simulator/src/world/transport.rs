//! Carries frames over the links: chooses lanes, and drives the queues of links with limited bandwidth.

use super::event::Route;
use crate::world::World;
use crate::world::event::Event;
use crate::world::link::{Lane, Link, PAYLOAD_BYTES};
use crate::world::network::Endpoint;
use pbft_crypto::Digest;
use pbft_message::Message;
use std::time::Duration;

/// The capacity of a lane between a client and a replica.
const CLIENT_QUEUE_BYTES: usize = 4 << 20;
/// The capacity of a lane between replicas, in messages of the maximum size.
const REPLICA_QUEUE_MESSAGES: usize = 4;

/// The lane that the daemon chooses for a message.
pub fn lane(message: &Message) -> Lane {
    match (message.transfer_digest(), message) {
        (Some(digest), _) => Lane::Transfer(digest),
        (_, Message::PrePrepare { .. } | Message::Body(_) | Message::Committed { .. } | Message::Request(_)) => Lane::Bodies,
        (_, Message::State(_) | Message::Evidence(_)) => Lane::Bulk,
        _ => Lane::Votes,
    }
}

impl World {
    /// Sends a frame of `bytes` whose arrival is `event`. `lane` is called only if the bandwidth is limited.
    pub(super) fn carry(&mut self, route: Route, bytes: usize, lane: impl FnOnce() -> Lane, event: Event) {
        let Some(bandwidth) = self.network.conditions.bandwidth else { return self.propagate(route, event) };
        let is_down = matches!(route.1, Endpoint::Process(to) if self.processes[to as usize].running.is_none());
        if is_down && self.adversary_inbox.is_none() {
            return;
        }
        let capacity = match route {
            (Endpoint::Process(_), Endpoint::Process(_)) => {
                self.authenticator.genesis().max_message_bytes() * REPLICA_QUEUE_MESSAGES * self.network.body_scale
            }
            _ => CLIENT_QUEUE_BYTES,
        };
        self.links.entry(route).or_insert_with(|| Link::new(bandwidth, capacity));
        let now = self.now;
        let lane = lane();
        if lane == Lane::Votes && matches!(route, (Endpoint::Process(_), Endpoint::Process(_))) {
            let time = Duration::from_millis(bytes as u64 / bandwidth);
            self.network.slowest_view_message = self.network.slowest_view_message.max(time);
        }
        let bytes = if lane != Lane::Votes && bytes >= PAYLOAD_BYTES { bytes * self.network.body_scale } else { bytes };
        self.update_link(route, |link| link.push(now, lane, bytes, event));
    }

    /// Aborts a transfer at the receiver's request.
    pub(super) fn cancel_transfer(&mut self, from: u32, to: u32, digest: Digest) {
        let now = self.now;
        self.update_link((Endpoint::Process(from), Endpoint::Process(to)), |link| link.cancel(now, digest));
    }

    /// Drops the frames that are queued on the links of a process that has crashed.
    pub(super) fn drop_connections(&mut self, process: u32) {
        let own = Endpoint::Process(process);
        self.links.iter_mut().filter(|((from, to), _)| *from == own || *to == own).for_each(|(_, link)| link.clear(self.now));
    }

    /// Sends a frame that has left its queue on its way. The event is stale if that frame was interrupted or cancelled.
    pub(super) fn on_departure(&mut self, route: Route) {
        let (now, round_trip) = (self.now, self.network.round_trip());
        if let Some(event) = self.update_link(route, |link| link.pop(now, round_trip)).flatten() {
            self.propagate(route, event);
        }
    }

    /// Applies `change` to a link with limited bandwidth, and schedules its next departure if that has moved.
    fn update_link<R>(&mut self, route: Route, change: impl FnOnce(&mut Link<Event>) -> R) -> Option<R> {
        let link = self.links.get_mut(&route)?;
        let before = link.next_departure();
        let result = change(link);
        if let Some(at) = link.next_departure().filter(|at| Some(*at) != before || *at == self.now) {
            self.schedule_at(at, Event::Departure { route });
        }
        Some(result)
    }

    fn propagate(&mut self, (from, to): Route, event: Event) {
        for at in self.network.arrivals(self.now, from, to) {
            self.schedule_at(at, event.clone());
        }
    }
}
