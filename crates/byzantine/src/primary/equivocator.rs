//! The `equivocate` strategy: a primary that sends conflicting proposals.
//!
//! Even-numbered replicas get the original batch. The others get the same requests with another time, which is valid but has
//! another digest. In any role it also votes, towards each replica, for the digest that this replica prepared, so that two
//! equivocators do the most damage that they can.

use crate::support::{Context, Echo, ProposalCache, Recent, conflicting_proposal};
use pbft_crypto::Digest;
use pbft_message::{Message, ReplicaId, SequenceNumber, View};
use pbft_protocol::{Outbound, Outgoing, Traffic};

/// The digests that the replica behind the hook has prepared.
type OwnVotes = Recent<(View, SequenceNumber), Digest>;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let mut echo = Echo::new(&context);
    let mut cache = ProposalCache::default();
    let mut own_votes = OwnVotes::new(4096);
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { from, message } => {
            let mut votes = echo.answer(from, message);
            votes.retain(|vote| !is_needless_commit(&context, &own_votes, vote));
            votes
        }
        Traffic::Leaving { to, message } => {
            if let Message::Prepare { prepare, .. } = &*message {
                own_votes.get_or((prepare.view, prepare.sequence), || prepare.digest);
            }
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

/// Whether an invented COMMIT supports no equivocation. Its next VIEW-CHANGE could contradict it, and a proven liar never leads (R10).
fn is_needless_commit(context: &Context, own_votes: &OwnVotes, vote: &Outgoing) -> bool {
    let Outgoing::Replica(_, Message::Commit(commit)) = vote else { return false };
    !context.is_primary(commit.view) && own_votes.get(&(commit.view, commit.sequence)).is_none_or(|own| *own == commit.digest)
}
