//! Decides what to do with a peer's message, given the epoch that it names (R22).

use crate::Throttle;
use pbft_message::{Chain, Envelope, Message, ReplicaId};
use std::time::Duration;

/// The destination of a received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// Verify it in this replica's epoch and handle it.
    Deliver(Message),
    /// The sender is in an earlier epoch: send it this message.
    Answer(Message),
    /// Drop it. It is no sign of a fault, because replicas switch at different times. If this replica is the one behind, its next
    /// status brings the hand-offs.
    Ignore,
}

/// Routes a message for a replica in the newest epoch of `chain`. Answers are charged to the sender's rate limit.
pub fn route(
    chain: &Chain,
    from: ReplicaId,
    Envelope { epoch, message }: Envelope,
    throttle: &mut Throttle,
    now: Duration,
) -> Route {
    match message {
        Message::HandOffs(_) => Route::Deliver(message),
        Message::Status(_) if epoch == chain.epoch() => Route::Deliver(message),
        Message::Status(_) | Message::FetchHandOffs if epoch <= chain.epoch() => {
            let is_admitted = throttle.admits(from, &Message::FetchHandOffs, now);
            if is_admitted { Route::Answer(Message::HandOffs(chain.page(epoch))) } else { Route::Ignore }
        }
        message if epoch == chain.epoch() => Route::Deliver(message),
        _ => Route::Ignore,
    }
}
