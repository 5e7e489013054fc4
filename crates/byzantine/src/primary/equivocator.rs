use crate::support::{Context, Echo, ProposalCache, conflicting_proposal};
use pbft_message::{Message, ReplicaId};
use pbft_protocol::{Outbound, Outgoing, Traffic};

/// As primary: the replicas with an even number get the batch, the others the same requests at another time: as valid,
/// and of another digest. In every role: tells each replica that what it prepared is what this one votes for, so that
/// two of these are as dangerous as two can be.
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
                vote => fitting(&context, &echo, to, &vote).then_some(vote),
            };
            sent.map(|message| Outgoing::Replica(to, message)).into_iter().collect()
        }
        other => other.unchanged(),
    })
}

/// Whether a message may leave: no vote that its receiver would contradict. A PREPARE waits for the receiver's own.
fn fitting(context: &Context, echo: &Echo, to: ReplicaId, message: &Message) -> bool {
    match message {
        Message::Prepare { prepare, .. } if context.authenticator.genesis().primary(prepare.view) != to => {
            echo.vote_of(to, prepare.view, prepare.sequence) == Some(prepare.digest)
        }
        Message::Commit(commit) => echo.vote_of(to, commit.view, commit.sequence).is_none_or(|digest| digest == commit.digest),
        _ => true,
    }
}
