//! The `splicer` strategy: combines validly signed messages into invalid ones.
//!
//! It archives the votes and view changes that it sees, and builds *splices* from them: messages that break exactly one validity
//! rule, so that no other rule hides a missing check. A few splices accompany each status. Otherwise it behaves honestly.

mod archive;
mod certificates;
mod evidence;
mod view_changes;

use crate::support::{Context, send_to};
use archive::Archive;
use pbft_crypto::seeded::Rng;
use pbft_message::{Message, View};
use pbft_protocol::{Outbound, Traffic};
use std::time::Duration;

/// The number of splices sent with each status. Many more would only meet the receiver's rate limit.
const PER_STATUS: usize = 6;
/// The time after which the splices are built again, unless a new view starts earlier.
const REBUILD_INTERVAL: Duration = Duration::from_secs(2);

pub fn outbound(context: &Context) -> Outbound {
    let mut rng = Rng::new(context.seed);
    let mut archive = Archive::new(context);
    let mut unsent: Vec<Message> = Vec::new();
    let (mut built_in, mut rebuild_at) = (View(0), Duration::ZERO);
    Box::new(move |now, traffic| match traffic {
        Traffic::Received { message, .. } => {
            archive.add(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => {
            archive.add(&message);
            let Message::Status(status) = &*message else { return send_to(to, [*message]) };
            if status.active && status.view > built_in || unsent.is_empty() && now.monotonic >= rebuild_at {
                (built_in, rebuild_at) = (status.view, now.monotonic.saturating_add(REBUILD_INTERVAL));
                unsent = [certificates::splices, view_changes::splices, evidence::splices].map(|build| build(&archive)).concat();
                rng.shuffle(&mut unsent);
            }
            let splices = unsent.split_off(unsent.len().saturating_sub(PER_STATUS));
            send_to(to, std::iter::once(*message).chain(splices))
        }
        other => other.unchanged(),
    })
}
