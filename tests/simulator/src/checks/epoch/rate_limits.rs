//! Checks that a replica limits the rate of its answers to peers and rotates its own fetches among them (R4, R19, R23).

use super::Checker;
use crate::checks::invariant::Invariant;
use pbft_crypto::Digest;
use pbft_message::{LARGE_BODY_BYTES, Message};
use std::time::Duration;

/// Minimum interval between two answers to one peer's status messages.
const MIN_STATUS_GAP: Duration = Duration::from_millis(25);
/// The token bucket for the bodies served to one peer: its capacity, and the time to regain one token.
const BODY_BURST: u64 = 640;
const BODY_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum number of consecutive fetches of one body from the same peer. A repeat occurs when a replica restarts a fetch.
const MAX_REPEATED_FETCHES: u32 = 3;

impl Checker {
    /// Checks a message that a correct replica sends to a single peer at its local time `now`.
    pub fn sent_to(&mut self, id: u32, to: u32, message: &Message, now: Duration) {
        match message {
            Message::Evidence(evidence) => self.evidence_sent(id, to, evidence.lie()),
            Message::Body(_) => self.served_body(id, to, now),
            // The peer has pulled it (R24).
            Message::PrePrepare { body, .. } if body.len() >= LARGE_BODY_BYTES => self.served_body(id, to, now),
            Message::FetchBody { digest } => self.asked_for_body(id, to, *digest),
            Message::Witness(_)
            | Message::NewView(_)
            | Message::ViewChange(_)
            | Message::Stable(_)
            | Message::Checkpoint(_)
            | Message::Committed { .. }
            | Message::Certified(_)
            | Message::PrePrepare { .. }
            | Message::Prepare { .. }
            | Message::Commit(_) => self.answered_status(id, to, now),
            _ => {}
        }
    }

    /// Any such message to a single peer answers its status. Messages sent at the same instant form one answer.
    fn answered_status(&mut self, id: u32, to: u32, now: Duration) {
        let last = self.send_history.answered.insert((id, to), now);
        let in_time = last.is_none_or(|last| last == now || now.saturating_sub(last) >= MIN_STATUS_GAP);
        self.expect(in_time, Invariant::AnswersAreRationed, || {
            format!("replica {id} answers replica {to} at {now:?}, too soon after {last:?}")
        });
    }

    fn served_body(&mut self, id: u32, to: u32, now: Duration) {
        let (tokens, since) = self.send_history.bodies.entry((id, to)).or_insert((BODY_BURST, now));
        let more = (now.saturating_sub(*since).as_micros() / BODY_INTERVAL.as_micros()) as u64;
        *tokens = (*tokens + more).min(BODY_BURST);
        *since += BODY_INTERVAL * more as u32;
        let left = tokens.checked_sub(1);
        *tokens = left.unwrap_or(0);
        self.expect(left.is_some(), Invariant::AnswersAreRationed, || {
            format!("replica {id} serves replica {to} more than {BODY_BURST} bodies at once")
        });
    }

    fn asked_for_body(&mut self, id: u32, to: u32, digest: Digest) {
        let view = self.replicas[id as usize].view;
        let known = self.send_history.fetches.get(&(id, digest)).filter(|known| (known.0, known.1) == (to, view));
        let times = known.map_or(1, |known| known.2 + 1);
        self.send_history.fetches.insert((id, digest), (to, view, times));
        self.expect(times <= MAX_REPEATED_FETCHES, Invariant::BodiesAreAskedAround, || {
            format!("replica {id} keeps asking only replica {to} for the body {}", digest.short())
        });
    }
}
