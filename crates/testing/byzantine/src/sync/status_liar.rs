//! The `status-liar` strategy: lies in unsigned messages.
//!
//! Its status claims that it has executed everything or nothing, or that it is in a distant view. It also suspects every primary
//! and sends heartbeats as if it were the primary.

use crate::support::{Context, ViewTracker, rewriting};
use pbft_message::{Message, SequenceNumber, Status, View};
use pbft_protocol::Outbound;
use pbft_random::Rng;

const LAST: SequenceNumber = SequenceNumber(u64::MAX);

pub fn outbound(context: &Context) -> Outbound {
    let mut rng = Rng::new(context.seed);
    let mut view = ViewTracker::default();
    rewriting(move |_, _, message| {
        let view = view.observe(&message);
        let Message::Status(status) = message else { return vec![message] };
        let extra = match rng.below(4) {
            0 => Some(Message::Suspect { view }),
            1 => Some(Message::Heartbeat { view, counter: u64::MAX }),
            2 => Some(Message::Suspect { view: View(view.0.saturating_add(1)) }),
            _ => None,
        };
        std::iter::once(Message::Status(false_status(&mut rng, status))).chain(extra).collect()
    })
}

/// Falsifies the reported progress. The recovery nonce and the voting flag stay unchanged.
fn false_status(rng: &mut Rng, status: Status) -> Status {
    match rng.below(5) {
        0 | 1 => Status { executed: LAST, oldest_served: SequenceNumber::GENESIS, ..status },
        2 => Status { executed: LAST, low_watermark: LAST, oldest_served: LAST, view: View(u64::MAX), ..status },
        3 => {
            let (prepared, committed) = (all_set(&status.prepared), all_set(&status.committed));
            Status { prepared, committed, ..status }
        }
        _ => {
            let nothing = SequenceNumber::GENESIS;
            Status { view: View(0), active: false, low_watermark: nothing, executed: nothing, ..status }
        }
    }
}

/// A bitmap of the same length with every bit set.
fn all_set(bits: &[u8]) -> Vec<u8> {
    vec![0xFF; bits.len()]
}
