//! The `intermittent:` modifier, which delays any strategy until the first view change.

use pbft_message::Message;
use pbft_protocol::{Outbound, Traffic};

/// Behaves honestly until it sees a view change, then hands all traffic to `inner`, which has seen none of the earlier traffic.
pub fn intermittent(mut inner: Outbound) -> Outbound {
    let mut lies = false;
    Box::new(move |now, traffic| {
        lies |= shows_view_change(&traffic);
        if lies { inner(now, traffic) } else { traffic.unchanged() }
    })
}

fn shows_view_change(traffic: &Traffic<'_>) -> bool {
    let message = match traffic {
        Traffic::Leaving { message, .. } => &**message,
        Traffic::Received { message, .. } => message,
        Traffic::Answering { .. } => return false,
    };
    matches!(message, Message::ViewChange(_) | Message::NewView(_))
}
