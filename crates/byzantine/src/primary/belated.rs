use crate::support::{Context, Rng, conflicting_proposal, send_to};
use pbft_message::{Message, ReplicaId, SequenceNumber, View};
use pbft_protocol::{Outbound, Traffic};

/// As primary: one backup hears of no proposal, so that it has to learn from the others what they committed. When it says
/// that it has executed the number, it gets another proposal for it.
pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let mut kept: Option<(SequenceNumber, Message)> = None;
    Box::new(move |_, traffic| match traffic {
        Traffic::Leaving { to, message } => match *message {
            Message::PrePrepare { header, body }
                if context.is_primary(header.view) && left_out(&context, header.view) == Some(to) =>
            {
                kept = kept.take().or_else(|| Some((header.sequence, conflicting_proposal(&context, &header, body)?)));
                Vec::new()
            }
            other => send_to(to, [other]),
        },
        Traffic::Received { from, message: Message::Status(status) } if left_out(&context, status.view) == Some(from) => {
            send_to(from, kept.take_if(|(sequence, _)| *sequence <= status.executed).map(|(_, late)| late))
        }
        other => other.unchanged(),
    })
}

/// The backup that hears of no proposal in this view.
fn left_out(context: &Context, view: View) -> Option<ReplicaId> {
    Rng::new(context.seed, view.0).choose(context.peers(), 1).pop_first()
}
