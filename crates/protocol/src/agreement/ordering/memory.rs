//! The limit on the memory that batch bodies take (R19).

use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::rejection::Rejection;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::fast_path::ReportedVote;
use crate::agreement::rules::log::Log;
use crate::agreement::rules::view_change::ViewChanges;
use pbft_crypto::Digest;
use pbft_message::{Batch, NULL_DIGEST, PrePrepare, SequenceNumber, Verified, View, ViewChange};
use std::collections::BTreeSet;

/// Stores bodies within the memory limit, and evicts those that are no longer needed.
pub(crate) struct BodyMemory<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub view_changes: &'a ViewChanges,
    pub bodies: &'a mut Bodies,
    pub ordering: &'a mut Ordering,
}

impl BodyMemory<'_> {
    /// Stores a body if it fits the memory limit (R19). `is_next` marks the next batch to execute, without which nothing is freed.
    pub fn store_body(&mut self, batch: Verified<Batch>, is_next: bool) -> Result<(), Rejection> {
        if !self.free_space_for(&batch) && !self.may_exceed_limit(batch.digest(), is_next) {
            return Err(Rejection::LogFull);
        }
        self.bodies.hold(batch, false);
        Ok(())
    }

    /// Whether to store a body that does not fit. The next batch may exceed the limit once; a checkpoint or a view change then
    /// frees memory. Nothing frees it for the batches that a view change carries over, so those are never refused.
    fn may_exceed_limit(&self, digest: Digest, is_next: bool) -> bool {
        let is_cited = || self.cited_digests().any(|cited| cited == digest);
        // Candidates may add up to more than one view can prepare (R32).
        let mut reproposals = self.view_changes.current().into_iter().flat_map(|new_view| &new_view.pre_prepares);
        if self.context.has_fast_path() && reproposals.any(|header| header.digest == digest && self.log.contains(header.sequence)) {
            return true;
        }
        let builds_new_view = !self.context.is_active() && self.context.is_primary();
        (is_next && self.bodies.bytes() <= self.context.config.limits.body_bytes) || ((is_next || builds_new_view) && is_cited())
    }

    /// Whether to store a proposal despite the memory limit: without the next batch to execute, nothing is ever freed. The
    /// exception ends at half of the limit, which a correct primary never exceeds between checkpoints.
    pub fn must_store(&self, sequence: SequenceNumber) -> bool {
        self.ordering.is_executed_next(sequence) && !is_log_memory_full(self.context, self.log, self.bodies)
    }

    /// Returns whether the batch fits, after evicting settled batches and abandoned proposals if needed. Settled batches are kept
    /// only for lagging peers, and a replica that is catching up reaches no checkpoint that would free them.
    fn free_space_for(&mut self, batch: &Verified<Batch>) -> bool {
        let fits =
            |memory: &Self| memory.bodies.bytes().saturating_add(batch.bytes().len()) <= memory.context.config.limits.body_bytes;
        if self.bodies.holds(&batch.digest()) || fits(self) {
            return true;
        }
        self.evict_settled();
        if !fits(self) {
            self.evict_abandoned();
        }
        fits(self)
    }

    /// Whether a backup may accept this new proposal: it takes no more above h than a correct primary proposes. Over half of the
    /// correct replicas accept each prepared batch, so all that a view prepares then fits into the next primary (R19).
    pub fn has_log_memory_for(&self, header: &PrePrepare) -> bool {
        let max = (self.context.config.limits.body_bytes / 2).saturating_add(self.context.parameters().max_batch_bytes);
        let is_exempt = header.digest == NULL_DIGEST || header.sequence <= self.view_changes.reproposed_through();
        is_exempt
            || self.bodies.bytes() <= max
            || proposed_bytes(self.log, self.bodies).saturating_add(self.bodies.size(&header.digest)) <= max
    }

    /// Drops the certificates without a body that an installed state covers: they cannot be served to peers (R23).
    pub fn prune_skipped(&mut self, installed: SequenceNumber) {
        let bodies = &self.bodies;
        self.ordering.retain(|certificate| certificate.sequence > installed || bodies.holds(&certificate.digest));
        self.retain_needed_bodies();
    }

    /// Evicts executed batches at or below h, oldest first, until all bodies fit into the share of settled batches.
    pub fn evict_settled(&mut self) {
        let (bytes, settled) = (self.context.config.limits.settled_bytes(), self.log.low());
        let mut excess = self.bodies.bytes().saturating_sub(bytes);
        let mut last = None;
        for certificate in self.ordering.committed_above(SequenceNumber::GENESIS) {
            let sequence = certificate.sequence;
            if excess == 0 || sequence > settled || sequence > self.ordering.executed_or_fetching() {
                break;
            }
            excess = excess.saturating_sub(self.bodies.size(&certificate.digest));
            last = Some(sequence);
        }
        if let Some(last) = last {
            self.ordering.prune_through(last);
            self.retain_needed_bodies();
        }
    }

    /// Evicts the bodies that were only proposed, in a view that this replica has left. Any replica that reports one keeps it.
    fn evict_abandoned(&mut self) {
        let needed = self.needed_bodies(self.context.view());
        self.bodies.retain(&needed);
    }

    pub fn retain_needed_bodies(&mut self) {
        let needed = self.needed_bodies(View(0));
        self.bodies.retain(&needed);
    }

    /// The digests that certificates, own votes (R32), view-changes, new-views, or proposals from view `since` onwards refer to.
    fn needed_bodies(&self, since: View) -> BTreeSet<Digest> {
        let reports_votes = self.context.has_fast_path();
        let slots = self.log.slots().flat_map(|(_, slot)| {
            let header = slot.header.as_ref().filter(|header| header.signed.view >= since).map(|header| header.signed.digest);
            let prepared = slot.prepared.as_ref().map(|certificate| certificate.digest);
            let voted = slot.own_prepare.as_ref().filter(|_| reports_votes).map(|prepare| prepare.digest);
            header.into_iter().chain(prepared).chain(voted)
        });
        let committed = self.ordering.committed_above(SequenceNumber::GENESIS).map(|certificate| certificate.digest);
        let reported = reported_digests(self.view_changes, self.log.low());
        slots.chain(committed).chain(self.cited_digests()).chain(reported).collect()
    }

    /// The digests above h that the held view-changes and new-views refer to. Reported votes count only once they form a candidate,
    /// because a faulty replica can report any digest (R32).
    fn cited_digests(&self) -> impl Iterator<Item = Digest> {
        let low = self.log.low();
        let changes = || self.view_changes.received().values().map(|change| &***change);
        let new_views = self.view_changes.built().into_iter().chain(self.view_changes.current());

        let prepared = changes().flat_map(ViewChange::certificates).map(|certificate| (certificate.sequence, certificate.digest));
        let candidates = ReportedVote::candidates(changes(), self.context.members(), low).map(|vote| (vote.sequence, vote.digest));
        let proposed = new_views.flat_map(|new_view| &new_view.pre_prepares).map(|header| (header.sequence, header.digest));
        let fetched = self.bodies.fetched_candidates.iter().map(|(sequence, digest)| (*sequence, *digest));
        let cited = prepared.chain(candidates).chain(proposed).chain(fetched);
        cited.filter(move |(sequence, _)| *sequence > low).map(|(_, digest)| digest)
    }
}

/// The digests above h of the votes that this replica's pending view-change reports, whose bodies it must serve (R32). The log may
/// lack such a vote after a restart: replay applies this replica's own new-view, even if the replica abandoned that view before the
/// new-view was durable.
pub(crate) fn reported_digests(view_changes: &ViewChanges, low: SequenceNumber) -> impl Iterator<Item = Digest> {
    let votes = view_changes.own().into_iter().flat_map(|change| ReportedVote::all_in(change));
    votes.filter(move |vote| vote.sequence > low).map(|vote| vote.digest)
}

/// Whether the proposals above h take half of the memory limit. The rest is headroom for backups, whose h may be lower.
pub(crate) fn is_log_memory_full(context: &Context, log: &Log, bodies: &Bodies) -> bool {
    proposed_bytes(log, bodies) >= context.config.limits.body_bytes / 2
}

pub(super) fn proposed_bytes(log: &Log, bodies: &Bodies) -> usize {
    let digests = log.slots().filter_map(|(_, slot)| slot.accepted()).map(|header| header.digest);
    digests.fold(0, |sum: usize, digest| sum.saturating_add(bodies.size(&digest)))
}
