//! Keeps a strategy from defeating itself.
//!
//! The replica behind the hook is honest. It would send evidence against itself, and it would halt if a peer's recovery response
//! showed it a vote that the strategy had invented (R16).

use crate::support::Context;
use pbft_message::{Message, RecoveryResponse, Votes};
use pbft_protocol::{Outbound, Outgoing, Traffic};

/// Drops evidence against the strategy's own replica, and empties the recovery responses that it receives.
pub fn without_self_harm(context: &Context, mut lie: Outbound) -> Outbound {
    let own = context.signer.replica();
    Box::new(move |now, traffic| {
        let emptied = match &traffic {
            Traffic::Received { message: Message::Witness(response), .. } => {
                Some(RecoveryResponse { asked: response.asked, votes: Votes::default() })
            }
            _ => None,
        };
        let mut outgoing = lie(now, traffic);
        outgoing.retain(|one| match one {
            // A message to its own replica would replace the received one.
            Outgoing::Replica(to, _) if *to == own => false,
            Outgoing::Replica(_, Message::Evidence(evidence)) => evidence.accused().0 != own,
            _ => true,
        });
        outgoing.extend(emptied.map(|response| Outgoing::Replica(own, Message::Witness(Box::new(response)))));
        outgoing
    })
}
