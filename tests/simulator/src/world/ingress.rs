//! The time that a replica needs to decode and verify what it receives, so that load can build up queues as in the daemon.
//!
//! Replicas and clients have a queue each, and these take turns. A request's signature costs its time only once.

use crate::world::event::Event;
use pbft_message::{ClientId, ClientMessage, Message, Request, Signed, Timestamp, codec};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Receiving and decoding a frame takes the time of a signature divided by this.
const FRAME_DIVISOR: u32 = 4;
/// The frames of one queue's turn. The daemon's turns are longer by as much as its signatures are quicker.
const TURN_FRAMES: usize = 4;

#[derive(Default)]
pub struct Ingress {
    from_replicas: VecDeque<Event>,
    from_clients: VecDeque<Event>,
    is_turn_of_clients: bool,
    /// The frames of the present turn.
    verifying: Vec<Event>,
    verified: BTreeSet<(ClientId, Timestamp)>,
    /// The number of requests that have come from clients, with all copies.
    pub client_frames: u64,
}

impl Ingress {
    pub fn push(&mut self, frame: Event) {
        if matches!(frame, Event::Request { .. }) {
            self.client_frames += 1;
            self.from_clients.push_back(frame);
        } else {
            self.from_replicas.push_back(frame);
        }
    }

    /// Begins to verify the next frames, unless it is busy or has none. Returns the time that they take.
    pub fn begin_turn(&mut self, signature_time: Duration) -> Option<Duration> {
        if !self.verifying.is_empty() {
            return None;
        }
        let prefers_clients = !self.is_turn_of_clients && !self.from_clients.is_empty();
        self.is_turn_of_clients = prefers_clients || self.from_replicas.is_empty();
        let queue = if self.is_turn_of_clients { &mut self.from_clients } else { &mut self.from_replicas };
        let frames = Vec::from_iter(queue.drain(..TURN_FRAMES.min(queue.len())));
        let time = frames.iter().map(|frame| self.time_for(frame, signature_time)).sum();
        self.verifying = frames;
        (!self.verifying.is_empty()).then_some(time)
    }

    /// The frames that are now verified.
    pub fn end_turn(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.verifying)
    }

    fn time_for(&mut self, frame: &Event, signature_time: Duration) -> Duration {
        let (votes, requests) = signed_parts(frame);
        let unknown = requests.iter().filter(|request| self.verified.insert((request.client, request.timestamp))).count();
        signature_time / FRAME_DIVISOR + signature_time * (votes + unknown as u32)
    }
}

/// The number of replicas' signatures in a frame of the normal case, and its requests.
fn signed_parts(event: &Event) -> (u32, Vec<Signed<Request>>) {
    match event {
        Event::Request { bytes, .. } => match codec::decode(bytes) {
            Ok(ClientMessage::Request(request)) => (0, vec![request]),
            _ => (0, Vec::new()),
        },
        Event::Frame { frame, .. } => match frame.envelope().as_ref().map(|envelope| &envelope.message) {
            Ok(Message::Request(request)) => (0, vec![request.clone()]),
            Ok(Message::PrePrepare { body, .. } | Message::Body(body) | Message::Committed { body, .. }) => {
                (1, codec::decode::<(u64, _)>(body).map(|(_, requests)| requests).unwrap_or_default())
            }
            Ok(Message::Prepare { .. } | Message::Commit(_) | Message::Checkpoint(_)) => (1, Vec::new()),
            _ => (0, Vec::new()),
        },
        _ => (0, Vec::new()),
    }
}
