//! The `mute-primary` strategy: sends nothing, not even a new-view, in views where it is the primary. Otherwise it is honest.

use crate::support::{Context, ViewTracker};
use pbft_message::View;
use pbft_protocol::{Outbound, Traffic};

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let mut view = ViewTracker::default();
    let mut silent = context.is_primary(View(0));
    Box::new(move |_, traffic| {
        if let Traffic::Leaving { message, .. } = &traffic {
            silent = context.is_primary(view.observe(message));
        }
        if silent { Vec::new() } else { traffic.unchanged() }
    })
}
