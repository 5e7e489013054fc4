//! The `belated` strategy: a primary that sends one backup a conflicting proposal after the commit.
//!
//! The backup gets no proposals, so it must learn from its peers what was committed. Once its status shows the sequence number as
//! executed, it gets a different proposal for it.

use crate::support::{Context, conflicting_proposal, send_to};
use pbft_crypto::seeded::Rng;
use pbft_message::{Message, ReplicaId, SequenceNumber, View};
use pbft_protocol::{Outbound, Traffic};

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let mut withheld: Option<(SequenceNumber, Message)> = None;
    Box::new(move |_, traffic| match traffic {
        Traffic::Leaving { to, message } => match *message {
            Message::PrePrepare { header, body }
                if context.is_primary(header.view) && left_out(&context, header.view) == Some(to) =>
            {
                withheld = withheld.take().or_else(|| Some((header.sequence, conflicting_proposal(&context, &header, body)?)));
                Vec::new()
            }
            other => send_to(to, [other]),
        },
        Traffic::Received { from, message: Message::Status(status) } if left_out(&context, status.view) == Some(from) => {
            send_to(from, withheld.take_if(|(sequence, _)| *sequence <= status.executed).map(|(_, late)| late))
        }
        other => other.unchanged(),
    })
}

/// The backup that gets no proposals in this view.
fn left_out(context: &Context, view: View) -> Option<ReplicaId> {
    Rng::for_stream(context.seed, view.0).subset(context.peers(), 1).pop_first()
}
