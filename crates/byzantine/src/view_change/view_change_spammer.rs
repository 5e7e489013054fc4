//! The `view-change-spammer` strategy: broadcasts view changes for ever higher views, up to a million ahead, then starts over.

use crate::support::{Context, ViewTracker};
use pbft_message::{Message, View, ViewChange};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::time::Duration;

/// The minimum time between two broadcasts.
const PAUSE: Duration = Duration::from_millis(10);
/// The maximum distance above its own view.
const MAX_VIEWS_AHEAD: u64 = 1_000_000;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let (mut view, mut step) = (ViewTracker::default(), 1_u64);
    let mut own_view = View(0);
    let mut next = Duration::ZERO;
    let mut honest = ViewChange { view: View(0), stable: None, prepared: Vec::new(), replica: context.signer.replica() };
    Box::new(move |now, traffic| {
        if let Traffic::Leaving { message, .. } = &traffic {
            own_view = view.observe(message);
            if let Message::ViewChange(change) = &**message {
                honest = (**change).clone();
            }
        }
        let mut leaving = traffic.unchanged();
        if now.monotonic < next {
            return leaving;
        }
        next = now.monotonic.saturating_add(PAUSE);
        let target = View(own_view.0.saturating_add(step));
        step = if step >= MAX_VIEWS_AHEAD { 1 } else { step.saturating_mul(3).min(MAX_VIEWS_AHEAD) };
        let spam = Message::ViewChange(context.signer.sign(ViewChange { view: target, ..honest.clone() }).into_inner());
        let others = context.peers();
        leaving.extend(others.into_iter().map(|to| Outgoing::Replica(to, spam.clone())));
        leaving
    })
}
