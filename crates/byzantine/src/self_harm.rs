//! Keeps a strategy from defeating itself.
//!
//! The replica behind the hook is honest. It would send evidence against itself, and it halts if a peer's recovery response shows
//! it a vote that its journal lacks (R16). So no vote leaves while it waits for those responses, and it asks for none afterwards.

use crate::support::Context;
use pbft_message::{Message, ReplicaId};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::collections::BTreeSet;

/// Filters the messages of a strategy.
pub fn without_self_harm(context: &Context, mut lie: Outbound) -> Outbound {
    let (own, quorum) = (context.signer.replica(), context.authenticator.genesis().quorum());
    let mut recovery = Recovery::default();
    Box::new(move |now, mut traffic| {
        drop_late_question(&mut traffic);
        recovery.observe(&traffic, quorum);
        // The hook sees a response before the replica does. Only the replica's own vote shows that it has stopped asking.
        let is_answer = matches!(traffic, Traffic::Received { .. });
        let may_vote = if is_answer { recovery.has_voted } else { !recovery.is_waiting(quorum) };
        let mut leaving = lie(now, traffic);
        leaving.retain(|outgoing| match outgoing {
            Outgoing::Replica(_, Message::Evidence(evidence)) => evidence.accused().0 != own,
            Outgoing::Replica(_, message) => may_vote || !is_vote(message),
            Outgoing::Client(_) => true,
        });
        leaving
    })
}

/// A replica that already votes still asks each peer that connects late. That peer may by then hold an invented vote.
fn drop_late_question(traffic: &mut Traffic<'_>) {
    if let Traffic::Leaving { message, .. } = traffic
        && let Message::Status(status) = &mut **message
        && status.votes
    {
        status.asks = None;
    }
}

/// The replica's progress through R16, as its traffic shows it.
#[derive(Default)]
struct Recovery {
    /// The nonce in its last status.
    nonce: Option<u64>,
    /// The peers that have responded to that nonce.
    responded: BTreeSet<ReplicaId>,
    /// Whether it has sent a vote since a quorum responded. Earlier ones are retransmissions from its journal.
    has_voted: bool,
}

impl Recovery {
    fn is_waiting(&self, quorum: usize) -> bool {
        self.nonce.is_some() && self.responded.len().saturating_add(1) < quorum
    }

    fn observe(&mut self, traffic: &Traffic<'_>, quorum: usize) {
        match traffic {
            Traffic::Leaving { message, .. } => match &**message {
                Message::Status(status) if status.asks.is_none() => self.nonce = None,
                Message::Status(status) if status.asks != self.nonce => *self = Self { nonce: status.asks, ..Self::default() },
                message => self.has_voted |= is_vote(message) && !self.is_waiting(quorum),
            },
            Traffic::Received { from, message: Message::Witness(response) } if Some(response.asked) == self.nonce => {
                self.responded.insert(*from);
            }
            _ => {}
        }
    }
}

/// Whether only a voting replica signs this message.
const fn is_vote(message: &Message) -> bool {
    matches!(
        message,
        Message::PrePrepare { .. }
            | Message::Prepare { .. }
            | Message::Commit(_)
            | Message::Checkpoint(_)
            | Message::ViewChange(_)
            | Message::NewView(_)
    )
}
