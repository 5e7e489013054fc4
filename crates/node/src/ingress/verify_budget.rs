//! Limits the verification work that a peer can waste (R19).

use crate::shared::core_status::CoreStatus;
use crate::shared::requested_bodies::RequestedBodies;
use pbft_message::{Genesis, Message, Proposal, ReplicaId, VerifiedMessage, View, batch_digest};
use pbft_protocol::Bucket;
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum burst allowance per peer, in bytes.
const MIN_BURST_BYTES: usize = 20 << 20;

/// Per-peer budget for verifying stale or unsolicited batches (R19).
///
/// A batch can hold tens of thousands of signatures, so a few of them delay all votes. Useful batches are not limited; the others
/// are limited to 1 MB/s after a burst.
#[derive(Debug)]
pub struct VerifyBudget {
    burst: Duration,
    buckets: BTreeMap<ReplicaId, Bucket>,
    view: View,
}

impl VerifyBudget {
    /// `in_flight` is the number of bytes that a correct primary may have in flight when its view ends.
    pub fn new(in_flight: usize) -> Self {
        Self { burst: time(in_flight.max(MIN_BURST_BYTES)), buckets: BTreeMap::new(), view: View(0) }
    }

    /// Renews the budgets of both primaries of a view change. The old one's last proposals come late and the new one's first may
    /// come early, at every rotation. A liar gains no more than it can waste in its turn anyway.
    pub fn follow_view(&mut self, view: View, members: &Genesis) {
        if view != self.view {
            self.buckets.remove(&members.primary(self.view));
            self.buckets.remove(&members.primary(view));
            self.view = view;
        }
    }

    /// Takes `bytes` from the peer's budget. While the peer is in debt this fails even for zero bytes, so useful messages are
    /// dropped too.
    pub fn admits(&mut self, from: ReplicaId, bytes: usize, now: Duration) -> bool {
        self.buckets.entry(from).or_default().take(time(bytes), self.burst, now).is_ok()
    }

    /// Charges the penalty for an invalid message, which forced its whole group to be verified again one signature at a time.
    pub fn charge(&mut self, from: ReplicaId, bytes: usize, now: Duration) {
        let cost = bytes.saturating_mul(4).saturating_add(1 << 20);
        self.buckets.entry(from).or_default().charge(time(cost), now);
    }
}

/// Converts bytes to bucket time, at one microsecond per byte.
fn time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64)
}

/// Returns whether a message carries client requests, and so may be large and expensive to verify.
pub const fn has_requests(message: &Message) -> bool {
    matches!(message, Message::PrePrepare { .. } | Message::Body(_) | Message::Committed { .. } | Message::Request(_))
}

/// Returns whether a message carries a batch that no correct replica would send.
pub const fn has_invalid_batch(message: &VerifiedMessage) -> bool {
    matches!(message, VerifiedMessage::PrePrepare { body: Proposal::Invalid(_), .. } | VerifiedMessage::Body(Proposal::Invalid(_)))
}

/// Returns whether the core can use a message, as far as is known before verification. A body uses up its outstanding request.
pub fn is_useful(message: &Message, status: &CoreStatus, requested_bodies: &RequestedBodies) -> bool {
    match message {
        Message::PrePrepare { header, .. } => header.view == status.current().view,
        Message::Committed { certificate, .. } => certificate.sequence > status.current().executed,
        Message::Body(body) => requested_bodies.take(&batch_digest(body)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::core_status::ReplicaStatus;
    use crate::shared::publisher::Publisher;
    use crate::shared::requested_bodies::MAX_REQUESTED;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::{Blob, CommitCertificate, ReplicaEntry, SequenceNumber};
    use pbft_samples::first_genesis;

    #[test]
    fn r19_a_view_change_renews_the_budgets_of_its_two_primaries_only() {
        let key = SecretKey::from_seed(&[1; 32]).public();
        let members = first_genesis("test", vec![ReplicaEntry { signing_key: key, transport_key: key }; 4]);
        let mut budget = VerifyBudget::new(0);
        let mut spend_all_in = |view| {
            budget.follow_view(View(view), &members);
            [0, 1, 2, 3].map(|peer| budget.admits(ReplicaId(peer), MIN_BURST_BYTES, Duration::ZERO))
        };
        assert_eq!(spend_all_in(0), [true; 4]);
        assert_eq!(spend_all_in(0), [false; 4]);
        assert_eq!(spend_all_in(2), [true, false, true, false]);
    }

    #[test]
    fn r19_body_is_useful_once_per_request() {
        let requested_bodies = RequestedBodies::default();
        let body = Blob::from(&b"body"[..]);
        let useful = || is_useful(&Message::Body(body.clone()), &CoreStatus::default(), &requested_bodies);
        assert!(!useful());
        requested_bodies.insert(batch_digest(&body));
        requested_bodies.insert(batch_digest(&body));
        assert!(useful() && !useful());
        requested_bodies.insert(batch_digest(&body));
        (0..MAX_REQUESTED as u64).for_each(|other| requested_bodies.insert(Digest::of("other", &[&other.to_le_bytes()])));
        assert!(!useful(), "the oldest request is evicted");
        assert!(requested_bodies.take(&Digest::of("other", &[&0_u64.to_le_bytes()])), "only the oldest request is evicted");
    }

    #[test]
    fn r19_committed_batch_is_useful_until_executed() {
        let status = Publisher::<CoreStatus>::default();
        status.set_current(ReplicaStatus { executed: SequenceNumber(7), ..ReplicaStatus::default() });
        let useful = |sequence| {
            let (view, sequence, digest) = (View(0), SequenceNumber(sequence), Digest::ZERO);
            let certificate = CommitCertificate { view, sequence, digest, commits: vec![] };
            is_useful(&Message::Committed { certificate, body: Blob::default() }, &status, &RequestedBodies::default())
        };
        assert_eq!([6, 7, 8].map(useful), [false, false, true]);
    }
}
