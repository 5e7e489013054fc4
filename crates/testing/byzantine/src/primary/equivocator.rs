//! The `equivocate` strategy: a primary that sends conflicting proposals.
//!
//! Even-numbered replicas get the original batch. The others get the same requests with another time, which is valid but has
//! another digest. In any role it also votes, towards each replica, for the digest that this replica prepared, so that two
//! equivocators do the most damage that they can.

use crate::support::{Context, Echo, ProposalCache, conflicting_proposal};
use pbft_message::{Message, ReplicaId};
use pbft_protocol::{Outbound, Outgoing, Traffic};

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let mut echo = Echo::new(&context);
    let mut cache = ProposalCache::default();
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { from, message } => echo.answer(from, message),
        Traffic::Leaving { to, message } => {
            let sent = match *message {
                Message::PrePrepare { header, body } if to.0 % 2 == 1 && header.replica == context.signer.replica() => {
                    let other = cache.get_or(&header, || conflicting_proposal(&context, &header, body.clone()));
                    other.or(Some(Message::PrePrepare { header, body }))
                }
                vote => agrees_with_receiver(&context, &echo, to, &vote).then_some(vote),
            };
            sent.map(|message| Outgoing::Replica(to, message)).into_iter().collect()
        }
        other => other.unchanged(),
    })
}

/// Whether to send a message. Votes that conflict with the receiver's own are dropped, as is a PREPARE sent before the receiver's.
fn agrees_with_receiver(context: &Context, echo: &Echo, to: ReplicaId, message: &Message) -> bool {
    match message {
        Message::Prepare { prepare, .. } if context.authenticator.genesis().primary(prepare.view) != to => {
            echo.vote_of(to, prepare.view, prepare.sequence) == Some(prepare.digest)
        }
        Message::Commit(commit) => echo.vote_of(to, commit.view, commit.sequence).is_none_or(|digest| digest == commit.digest),
        _ => true,
    }
}
