//! Hand-offs, and the chain of them that leads from the genesis to the current configuration.

use super::change::{Amendment, Change, SignedChange};
use super::configuration::Configuration;
use super::error::ChainError;
use crate::{
    Checkpoint, CheckpointState, Epoch, Genesis, Invalid, Request, RequestRefusal, SequenceNumber, Signed, StableCertificate,
    Verified, View, codec,
};
use pbft_crypto::{Digest, PublicKey, SignedDigest, verify_all};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// Hand-offs are sent in pages of about this size.
const PAGE_BYTES: usize = 256 << 10;

/// Proof that an epoch has ended: k operators signed the change, and a quorum of the epoch certified its last state (R22).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOff {
    /// The change.
    pub change: SignedChange,
    /// The view in which the next epoch starts.
    pub first_view: View,
    /// The last state of the epoch.
    pub state: CheckpointState,
    /// The certificate of that state.
    pub certificate: StableCertificate,
}

impl HandOff {
    /// The value of [`CheckpointState::configuration`] in the last state of an epoch.
    pub fn configuration_digest(change: &Change, first_view: View) -> Digest {
        Digest::of("pbft end of epoch", &[change.digest().as_bytes(), &first_view.0.to_le_bytes()])
    }

    /// The epoch that ended.
    pub const fn epoch(&self) -> Epoch {
        self.change.change.epoch
    }

    /// The last sequence number of that epoch.
    pub const fn end(&self) -> SequenceNumber {
        self.state.sequence
    }

    fn is_certified_in(&self, configuration: &Configuration) -> bool {
        let Self { change, first_view, state, certificate } = self;
        state.epoch == configuration.epoch()
            && state.configuration == Self::configuration_digest(&change.change, *first_view)
            && (certificate.sequence, certificate.digest) == (state.sequence, state.digest())
            && checkpoint_claims(configuration, certificate).is_ok_and(|claims| verify_all(&claims).is_ok())
    }
}

/// The signatures that make a certificate valid in this configuration.
fn checkpoint_claims(configuration: &Configuration, certificate: &StableCertificate) -> Result<Vec<SignedDigest>, Invalid> {
    let StableCertificate { sequence, digest, ref checkpoints } = *certificate;
    if checkpoints.len() != configuration.amended().quorum() || !checkpoints.is_sorted_by(|first, second| first.0 < second.0) {
        return Err(Invalid::BadCertificate);
    }
    let claim = |&(replica, signature)| {
        let key = configuration.amended().replica(replica).ok_or(Invalid::UnknownReplica)?.signing_key;
        Ok(SignedDigest { key, digest: configuration.domain().body_digest(&Checkpoint { sequence, digest, replica }), signature })
    };
    checkpoints.iter().map(claim).collect()
}

/// A genesis and the verified hand-offs that follow it. Cheap to clone.
#[derive(Clone)]
pub struct Chain {
    head: Arc<Configuration>,
    hand_offs: Arc<[HandOff]>,
}

impl Chain {
    /// The chain in epoch 0.
    pub fn new(genesis: Arc<Genesis>) -> Self {
        Self { head: Arc::new(Configuration::of_genesis(genesis)), hand_offs: Arc::new([]) }
    }

    /// The newest configuration.
    pub const fn head(&self) -> &Arc<Configuration> {
        &self.head
    }

    /// The newest epoch.
    pub fn epoch(&self) -> Epoch {
        self.head.epoch()
    }

    /// Checks that a request is within the limits of the newest epoch or of an earlier one. One that only an earlier epoch allows
    /// cannot be ordered now, but it may have been executed then (R2). The refusal names the newest limit.
    pub fn check_request(&self, request: &Signed<Request>) -> Result<(), RequestRefusal> {
        let check = |configuration: &Configuration| configuration.amended().parameters.check_request(request);
        let was_allowed = || self.head.history().any(|configuration| check(configuration).is_ok());
        check(&self.head).or_else(|refusal| if was_allowed() { Ok(()) } else { Err(refusal) })
    }

    /// The cluster id.
    pub fn cluster_id(&self) -> Digest {
        self.head.domain().cluster
    }

    /// All hand-offs, oldest first.
    pub fn hand_offs(&self) -> &[HandOff] {
        &self.hand_offs
    }

    /// The hand-offs that lead on from `epoch`.
    pub fn since(&self, epoch: Epoch) -> &[HandOff] {
        usize::try_from(epoch.0).ok().and_then(|known| self.hand_offs.get(known..)).unwrap_or_default()
    }

    /// As many of the hand-offs that lead on from `epoch` as one message should carry.
    pub fn page(&self, epoch: Epoch) -> Vec<HandOff> {
        let mut bytes = 0_usize;
        let fits = |hand_off: &&HandOff| {
            let has_room = bytes < PAGE_BYTES;
            bytes = bytes.saturating_add(codec::encoded_size(hand_off));
            has_room
        };
        self.since(epoch).iter().take_while(fits).cloned().collect()
    }

    /// The last sequence number before the newest epoch.
    pub fn start(&self) -> SequenceNumber {
        self.hand_offs.last().map_or(SequenceNumber::GENESIS, HandOff::end)
    }

    /// The view in which the newest epoch starts.
    pub fn first_view(&self) -> View {
        self.hand_offs.last().map_or(View(0), |hand_off| hand_off.first_view)
    }

    /// The certificate of the state in which the newest epoch starts, or `None` in epoch 0.
    pub fn start_certificate(&self) -> Option<Verified<StableCertificate>> {
        self.hand_offs.last().map(|hand_off| Verified::new(hand_off.certificate.clone()))
    }

    /// The signatures that a certificate at or below [`start`](Self::start) must have: those of the previous epoch.
    pub(crate) fn start_claims(&self, certificate: &StableCertificate) -> Result<Vec<SignedDigest>, Invalid> {
        let is_start = |last: &HandOff| (last.end(), last.certificate.digest) == (certificate.sequence, certificate.digest);
        let previous = self.head.previous().filter(|_| self.hand_offs.last().is_some_and(is_start));
        checkpoint_claims(previous.ok_or(Invalid::BadCertificate)?, certificate)
    }

    /// The part of the chain that ends in `epoch`, or `None` if the chain is shorter.
    pub fn up_to(&self, epoch: Epoch) -> Option<Self> {
        let hand_offs = self.hand_offs.get(..usize::try_from(epoch.0).ok()?)?.into();
        let mut head = &self.head;
        while head.epoch() > epoch {
            head = head.previous()?;
        }
        Some(Self { head: head.clone(), hand_offs })
    }

    /// The part of the chain whose newest epoch orders the batch after `sequence`.
    #[must_use]
    pub fn after(&self, sequence: SequenceNumber) -> Self {
        let ended = self.hand_offs.partition_point(|hand_off| hand_off.end() <= sequence);
        self.up_to(Epoch(ended as u64)).unwrap_or_else(|| self.clone())
    }

    /// The signing key `key`, followed by those that have replaced it, oldest first.
    pub fn lineage(&self, key: PublicKey) -> Vec<PublicKey> {
        let mut configurations: Vec<&Configuration> = self.head.history().collect();
        let mut lineage = vec![key];
        for hand_off in self.hand_offs() {
            let Some(configuration) = configurations.pop() else { break };
            if let Amendment::ReplaceReplica { replica, keys, .. } = &hand_off.change.change.amendment
                && configuration.amended().replica(*replica).map(|old| &old.signing_key) == lineage.last()
            {
                lineage.push(keys.signing_key);
            }
        }
        lineage
    }

    /// The oldest epoch whose receipts the retired keys cannot forge: it and each later one have at most f replicas that are no
    /// longer members. Pass it to [`Receipt::verify`](crate::Receipt::verify).
    pub fn oldest_trusted_epoch(&self) -> Epoch {
        let is_trusted = |configuration: &&Configuration| {
            let members = configuration.amended();
            let retired = members.replicas.iter().filter(|replica| self.head.replica_with(replica.signing_key).is_none());
            retired.count() <= members.max_faulty()
        };
        self.head.history().take_while(is_trusted).last().map_or(self.epoch(), Configuration::epoch)
    }

    /// Verifies and appends consecutive hand-offs. Those that the chain already has are only compared.
    pub fn extend(&self, hand_offs: &[HandOff]) -> Result<Self, ChainError> {
        let (mut head, mut added) = (self.head.clone(), Vec::new());
        for hand_off in hand_offs {
            let epoch = hand_off.epoch();
            if epoch > head.epoch() {
                return Err(ChainError::Missing(head.epoch()));
            }
            if epoch < head.epoch() {
                let known = head.history().find(|known| known.epoch().0.checked_sub(1) == Some(epoch.0));
                if known.is_none_or(|known| known.digest() != hand_off.change.change.digest()) {
                    return Err(ChainError::Conflict(epoch));
                }
                continue;
            }
            let next = head.apply_signed(&hand_off.change).map_err(|error| ChainError::Change(epoch, error))?;
            if !hand_off.is_certified_in(&head) {
                return Err(ChainError::Uncertified(epoch));
            }
            head = Arc::new(next);
            added.push(hand_off.clone());
        }
        let hand_offs =
            if added.is_empty() { self.hand_offs.clone() } else { self.hand_offs.iter().cloned().chain(added).collect() };
        Ok(Self { head, hand_offs })
    }
}

/// Chains are equal if they lead to the same configuration. Their certificates may have different signers.
impl PartialEq for Chain {
    fn eq(&self, other: &Self) -> bool {
        self.head == other.head
    }
}

impl Eq for Chain {}

impl fmt::Debug for Chain {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Chain").field(&self.head).finish()
    }
}
