//! Retention of checkpointed states and their stable certificates (R9).

use super::frozen::FrozenState;
use pbft_message::{Parameters, SequenceNumber, StableCertificate};
use std::collections::{BTreeMap, BTreeSet};

/// Frozen states and stable certificates, by sequence number.
///
/// A state can be served once it has a matching certificate. Either may arrive first, because agreement and execution advance
/// independently. The two newest servable states and the pinned ones are kept, plus a bounded number of newer, unmatched entries.
pub(super) struct Checkpoints {
    frozen: BTreeMap<SequenceNumber, FrozenState>,
    certificates: BTreeMap<SequenceNumber, StableCertificate>,
    pinned: BTreeSet<SequenceNumber>,
    max_pending: usize,
}

impl Checkpoints {
    pub(super) fn new(parameters: &Parameters) -> Self {
        let max_pending = max_pending(parameters);
        Self { frozen: BTreeMap::new(), certificates: BTreeMap::new(), pinned: BTreeSet::new(), max_pending }
    }

    pub(super) fn set_limits(&mut self, parameters: &Parameters) {
        self.max_pending = max_pending(parameters);
    }

    pub(super) fn insert(&mut self, frozen: FrozenState) {
        self.frozen.insert(frozen.state.sequence, frozen);
        self.prune();
    }

    pub(super) fn stable(&mut self, certificate: StableCertificate) {
        self.certificates.insert(certificate.sequence, certificate);
        self.prune();
    }

    /// Replaces the set of servable states that are exempt from pruning.
    pub(super) fn pin(&mut self, pinned: BTreeSet<SequenceNumber>) {
        self.pinned = pinned;
        self.prune();
    }

    /// Drops the servable states other than the newest and the pinned ones.
    pub(super) fn release_older(&mut self) {
        let servable = self.servable().rev().skip(1).map(|(frozen, _)| frozen.state.sequence);
        for sequence in servable.filter(|sequence| !self.pinned.contains(sequence)).collect::<Vec<_>>() {
            self.frozen.remove(&sequence);
            self.certificates.remove(&sequence);
        }
    }

    /// The states that match their certificates, in ascending order.
    pub(super) fn servable(&self) -> impl DoubleEndedIterator<Item = (&FrozenState, &StableCertificate)> {
        self.certificates.values().filter_map(|certificate| {
            let frozen = self.frozen.get(&certificate.sequence)?;
            (frozen.state.digest() == certificate.digest).then_some((frozen, certificate))
        })
    }

    pub(super) fn get(&self, sequence: SequenceNumber) -> Option<(&FrozenState, &StableCertificate)> {
        self.servable().find(|(frozen, _)| frozen.state.sequence == sequence)
    }

    /// The state at `sequence` and its certificate, if their digests differ.
    pub(super) fn diverged(&self, sequence: SequenceNumber) -> Option<(&FrozenState, &StableCertificate)> {
        let (frozen, certificate) = (self.frozen.get(&sequence)?, self.certificates.get(&sequence)?);
        (frozen.state.digest() != certificate.digest).then_some((frozen, certificate))
    }

    fn prune(&mut self) {
        let servable: Vec<_> = self.servable().map(|(frozen, _)| frozen.state.sequence).collect();
        let last = servable.last().copied();
        let newest = servable.iter().rev().take(2);
        let kept: BTreeSet<_> = newest.chain(servable.iter().filter(|sequence| self.pinned.contains(sequence))).copied().collect();
        let keep = |sequence: &SequenceNumber| kept.contains(sequence) || last.is_none_or(|last| *sequence > last);
        self.frozen.retain(|sequence, _| keep(sequence));
        self.certificates.retain(|sequence, _| keep(sequence));
        let limit = self.max_pending.saturating_add(kept.len());
        evict_oldest(&mut self.frozen, limit, &kept);
        evict_oldest(&mut self.certificates, limit, &kept);
    }
}

fn max_pending(parameters: &Parameters) -> usize {
    let in_window = parameters.log_window.checked_div(parameters.checkpoint_interval).unwrap_or(0);
    usize::try_from(in_window.saturating_add(2)).unwrap_or(usize::MAX)
}

/// Evicts the oldest entries until at most `limit` remain, but never a servable one.
fn evict_oldest<T>(map: &mut BTreeMap<SequenceNumber, T>, limit: usize, servable: &BTreeSet<SequenceNumber>) {
    while map.len() > limit {
        let Some(oldest) = map.keys().find(|sequence| !servable.contains(sequence)).copied() else { return };
        map.remove(&oldest);
    }
}
