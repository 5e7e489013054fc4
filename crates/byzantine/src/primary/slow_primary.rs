//! The `slow-primary` strategy: delays every pre-prepare and new-view by half of the timeout.
//!
//! Heartbeats are not delayed.

use crate::support::Context;
use pbft_message::{Message, ReplicaId, SequenceNumber, View};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::collections::BTreeMap;
use std::time::Duration;

pub fn outbound(context: &Context, base_timeout: Duration) -> Outbound {
    // A proposal is released with the next traffic, at most one heartbeat later, so the total delay stays below the timeout.
    let delay: Duration = base_timeout.checked_div(2).unwrap_or_default();
    let own = context.signer.replica();
    // One entry per receiver and proposal, so that retransmissions during the delay are merged.
    let mut held: BTreeMap<(ReplicaId, View, SequenceNumber), (Duration, Message)> = BTreeMap::new();
    Box::new(move |now, traffic| {
        let mut leaving = Vec::new();
        match traffic {
            Traffic::Leaving { to, message } => match proposed(own, &message) {
                Some((view, sequence)) => {
                    let due = now.monotonic.saturating_add(delay);
                    held.entry((to, view, sequence)).or_insert((due, *message));
                }
                None => leaving.push(Outgoing::Replica(to, *message)),
            },
            other => leaving = other.unchanged(),
        }
        let due = held.extract_if(.., |_, (due, _)| *due <= now.monotonic);
        leaving.extend(due.map(|((to, ..), (_, message))| Outgoing::Replica(to, message)));
        leaving
    })
}

fn proposed(own: ReplicaId, message: &Message) -> Option<(View, SequenceNumber)> {
    match message {
        Message::PrePrepare { header, .. } if header.replica == own => Some((header.view, header.sequence)),
        Message::NewView(new_view) if new_view.replica == own => Some((new_view.view, SequenceNumber::GENESIS)),
        _ => None,
    }
}
