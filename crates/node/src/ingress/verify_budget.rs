use crate::shared::Shared;
use pbft_message::{Message, Proposal, ReplicaId, VerifiedMessage, batch_digest};
use pbft_replica::Bucket;
use std::collections::BTreeMap;
use std::time::Duration;

/// The least that a replica may have verified in vain at once, in bytes.
const MIN_BURST_BYTES: usize = 20 << 20;

/// What each replica may have verified in vain (R19). A batch can hold tens of thousands of signatures, and so a few of them keep
/// everybody's votes waiting. Those that are of use pass, however many they are. The others are a megabyte a second after a burst.
#[derive(Debug)]
pub struct VerifyBudget {
    burst: Duration,
    buckets: BTreeMap<ReplicaId, Bucket>,
}

impl VerifyBudget {
    /// `in_flight`: the bytes that a correct primary has on their way when its view ends.
    pub fn new(in_flight: usize) -> Self {
        Self { burst: time(in_flight.max(MIN_BURST_BYTES)), buckets: BTreeMap::new() }
    }

    /// Whether so many bytes of no use may be looked at. Of a replica that owes for what failed, not even what is of use.
    pub fn admits(&mut self, from: ReplicaId, bytes: usize, now: Duration) -> bool {
        self.buckets.entry(from).or_default().take(time(bytes), self.burst, now).is_ok()
    }

    /// A message of so many bytes failed. It was verified once more, one signature after the other, with all that came with it.
    pub fn charge(&mut self, from: ReplicaId, bytes: usize, now: Duration) {
        let cost = bytes.saturating_mul(4).saturating_add(1 << 20);
        self.buckets.entry(from).or_default().charge(time(cost), now);
    }
}

/// A microsecond a byte.
fn time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64)
}

/// Whether a message holds clients' requests, and so may be large and cost much.
pub const fn has_requests(message: &Message) -> bool {
    matches!(message, Message::PrePrepare { .. } | Message::Body(_) | Message::Committed { .. } | Message::Request(_))
}

/// Whether a message holds a batch that no correct replica sends.
pub const fn has_invalid_batch(message: &VerifiedMessage) -> bool {
    matches!(message, VerifiedMessage::PrePrepare { body: Proposal::Invalid(_), .. } | VerifiedMessage::Body(Proposal::Invalid(_)))
}

/// Whether the core can make use of a message, as far as that is known before it is verified.
pub fn is_useful(message: &Message, shared: &Shared) -> bool {
    match message {
        Message::PrePrepare { header, .. } => header.view == shared.status().view,
        Message::Committed { certificate, .. } => certificate.sequence > shared.status().executed,
        Message::Body(body) => shared.requested_bodies.take(&batch_digest(body)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::requested_bodies::MAX_REQUESTED;
    use pbft_crypto::Digest;
    use pbft_message::{Blob, CommitCertificate, SequenceNumber, View};

    #[test]
    fn r19_a_body_is_of_use_once_for_each_question() {
        let (shared, body) = (Shared::new(4), Blob::from(&b"body"[..]));
        let useful = || is_useful(&Message::Body(body.clone()), &shared);
        assert!(!useful());
        shared.requested_bodies.insert(batch_digest(&body));
        shared.requested_bodies.insert(batch_digest(&body));
        assert!(useful() && !useful());
        shared.requested_bodies.insert(batch_digest(&body));
        (0..MAX_REQUESTED as u64).for_each(|other| shared.requested_bodies.insert(Digest::of("other", &[&other.to_le_bytes()])));
        assert!(!useful(), "the oldest question is forgotten");
        assert!(shared.requested_bodies.take(&Digest::of("other", &[&0_u64.to_le_bytes()])), "only the oldest request is evicted");
    }

    #[test]
    fn r19_a_committed_batch_is_of_use_until_it_is_executed() {
        let shared = Shared::new(4);
        shared.status().executed = SequenceNumber(7);
        let useful = |sequence| {
            let (view, sequence, digest) = (View(0), SequenceNumber(sequence), Digest::ZERO);
            let certificate = CommitCertificate { view, sequence, digest, commits: vec![] };
            is_useful(&Message::Committed { certificate, body: Blob::default() }, &shared)
        };
        assert_eq!([6, 7, 8].map(useful), [false, false, true]);
    }
}
