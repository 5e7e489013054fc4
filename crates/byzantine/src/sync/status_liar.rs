//! The `status-liar` strategy: lies in unsigned messages.
//!
//! Its status claims that it has executed everything or nothing, or that it is in a distant view. It also suspects every primary,
//! sends heartbeats as if it were the primary, and tells each peer other wishes and avoided replicas.

use crate::support::{Context, ViewTracker, rewriting};
use pbft_crypto::seeded::Rng;
use pbft_message::{Message, Pace, ReplicaId, SequenceNumber, Status, View};
use pbft_protocol::Outbound;

const LAST: SequenceNumber = SequenceNumber(u64::MAX);

pub fn outbound(context: &Context) -> Outbound {
    let mut rng = Rng::new(context.seed);
    let mut view = ViewTracker::default();
    let replicas: Vec<ReplicaId> = context.authenticator.genesis().replica_ids().collect();
    rewriting(move |_, _, message| {
        let view = view.observe(&message);
        let status = match message {
            Message::Status(status) => status,
            Message::Pace(_) => return vec![Message::Pace(false_pace(&mut rng, view, &replicas))],
            other => return vec![other],
        };
        let extra = match rng.below(4) {
            0 => Some(Message::Suspect { view }),
            1 => Some(Message::Heartbeat { view, counter: u64::MAX }),
            2 => Some(Message::Suspect { view: View(view.0.saturating_add(1)) }),
            _ => None,
        };
        std::iter::once(Message::Status(false_status(&mut rng, status))).chain(extra).collect()
    })
}

/// Wishes for no view, a near one or the last, and avoids any replicas, some of them twice or unknown.
fn false_pace(rng: &mut Rng, view: View, replicas: &[ReplicaId]) -> Pace {
    let wish = match rng.below(16) {
        0 => Some(View(u64::MAX)),
        1..=4 => None,
        _ => Some(View(view.next().0.saturating_add(rng.below(3)))),
    };
    let mut avoided = Vec::new();
    for _ in 0..rng.index(replicas.len()) {
        let known = replicas.get(rng.index(replicas.len().saturating_add(1)));
        avoided.push(known.copied().unwrap_or(ReplicaId(u32::MAX)));
    }
    Pace { wish, avoided, declines: rng.percent(50), suspects: rng.percent(50) }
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
