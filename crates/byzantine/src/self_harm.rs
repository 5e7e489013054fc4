//! Keeps a strategy from defeating itself.
//!
//! The replica behind the hook is honest. It would send evidence against itself and wish to end its own view for that (R10). It would
//! also halt if a peer's recovery response showed it a vote that the strategy had invented (R16).

use crate::support::{Context, ViewTracker};
use pbft_message::{Message, Pace, RecoveryResponse, View, Votes};
use pbft_protocol::{Outbound, Outgoing, Traffic};

/// Drops evidence against the strategy's own replica and its suspicion of itself, and empties the recovery responses that it receives.
pub fn without_self_harm(context: &Context, mut lie: Outbound) -> Outbound {
    let own = context.signer.replica();
    let context = context.clone();
    let mut tracker = ViewTracker::default();
    let mut leads = context.is_primary(View(0));
    Box::new(move |now, traffic| {
        if let Traffic::Leaving { message, .. } = &traffic {
            leads = context.is_primary(tracker.observe(message));
        }
        let emptied = match &traffic {
            Traffic::Received { message: Message::Witness(response), .. } => {
                Some(RecoveryResponse { asked: response.asked, votes: Votes::default() })
            }
            _ => None,
        };
        let mut outgoing = lie(now, traffic);
        outgoing.retain_mut(|one| match one {
            // A message to its own replica would replace the received one.
            Outgoing::Replica(to, _) if *to == own => false,
            Outgoing::Replica(_, Message::Evidence(evidence)) => evidence.accused().0 != own,
            Outgoing::Replica(_, Message::Suspect { .. }) => !leads,
            Outgoing::Replica(_, Message::Pace(pace)) if pace.suspects && (leads || ends_own_view(&context, pace)) => {
                pace.wish = None;
                pace.suspects = false;
                true
            }
            _ => true,
        });
        outgoing.extend(emptied.map(|response| Outgoing::Replica(own, Message::Witness(Box::new(response)))));
        outgoing
    })
}

/// A replica that has convicted itself wishes to leave its view at once, before any other message shows that it leads.
fn ends_own_view(context: &Context, pace: &Pace) -> bool {
    pace.wish.is_some_and(|wish| context.is_primary(View(wish.0.saturating_sub(1))))
}
