//! Evidence: proof that a replica is faulty, made of its own signed messages (R17).

pub(super) mod accuse;
pub(super) mod cache;
mod detect;

use pbft_message::EvidenceKind;

/// Maximum pieces of evidence of one kind kept against one replica. The earliest are kept.
pub const MAX_EVIDENCE_PER_KIND: usize = 4;
/// Maximum pieces of evidence of all kinds kept against one replica.
pub(super) const MAX_EVIDENCE_PER_REPLICA: usize = MAX_EVIDENCE_PER_KIND * EvidenceKind::ALL.len();
