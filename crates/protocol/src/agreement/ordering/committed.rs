//! Passing committed batches to the executor in order (R7), and freeing them afterwards.

use crate::agreement::alarm::Alarm;
use crate::agreement::effects::Action;
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use crate::execution::Ordered;
use pbft_crypto::Digest;
use pbft_message::{Batch, CommitCertificate, NULL_DIGEST, SequenceNumber, Verified, View};
use std::collections::BTreeSet;

impl Replica {
    /// Handles a commit certificate, with or without its body, that a peer sent to help this replica catch up (R23).
    pub(crate) fn on_committed(
        &mut self,
        certificate: Verified<CommitCertificate>,
        body: Option<Verified<Batch>>,
    ) -> Result<(), Rejection> {
        let sequence = certificate.sequence;
        self.compare(&certificate.statements().collect::<Vec<_>>());
        if sequence <= self.ordering.frontier {
            return Err(Rejection::Stale);
        }
        // Accept (h, H], and also one window above the frontier, so that a replica below h can fill its gap.
        let near = sequence <= self.ordering.frontier.plus(self.genesis().parameters.log_window);
        if !near && !self.log.contains(sequence) {
            return Err(Rejection::OutsideWatermarks);
        }
        if let Some(batch) = body {
            self.store_body(batch, self.is_executed_next(sequence))?;
        }
        let digest = certificate.digest;
        self.learn_committed(certificate);
        self.body_arrived(digest);
        Ok(())
    }

    /// Journals a commit certificate and executes what it unblocks. Halts if it contradicts an earlier one.
    pub(super) fn learn_committed(&mut self, certificate: Verified<CommitCertificate>) {
        let (sequence, digest) = (certificate.sequence, certificate.digest);
        if sequence <= self.ordering.frontier && self.ordering.committed(sequence).is_none() {
            return;
        }
        if let Some(known) = self.ordering.committed_digest(sequence) {
            if known != digest {
                self.halt(Alarm::TooManyFaults(sequence));
            }
            return;
        }
        self.journal_body(&digest);
        self.output.record(Record::Committed((*certificate).clone()));
        self.ordering.insert(certificate, self.now.monotonic);
        self.measure_commit_latency(sequence);
        if !self.bodies.holds(&digest) {
            self.request_body(digest);
        }
        self.view_changes.outstanding.remove(&sequence);
        if self.view_changes.outstanding.is_empty() {
            self.timers.clear(Timer::Reproposed);
        }
        self.advance_frontier();
        self.dispatch();
    }

    /// Moves the frontier over consecutive committed batches whose bodies are held. Their requests stop being watched (R10).
    pub(crate) fn advance_frontier(&mut self) {
        loop {
            let next = self.ordering.frontier.next();
            let Some(digest) = self.ordering.committed_digest(next) else { return };
            if !self.bodies.holds(&digest) {
                return;
            }
            if let Some(batch) = self.bodies.get(&digest) {
                self.requests.ordered(batch, self.now.monotonic);
            }
            self.ordering.frontier = next;
        }
    }

    /// Marks the requests committed above an installed state as ordered: that state's client table does not include them.
    pub(crate) fn mark_ordered_above(&mut self, sequence: SequenceNumber) {
        let frontier = self.ordering.frontier;
        let above = self.ordering.committed_above(sequence).take_while(|(number, _)| *number <= frontier);
        let digests: Vec<Digest> = above.map(|(_, committed)| committed.certificate.digest).collect();
        for digest in digests {
            if let Some(batch) = self.bodies.get(&digest) {
                self.requests.ordered(batch, self.now.monotonic);
            }
        }
    }

    /// Starts a state transfer to the newest stable checkpoint (R14). Later batches are collected meanwhile, so that execution
    /// can resume from there however long the transfer takes.
    pub(crate) fn fetch_newest_state(&mut self) {
        let Some(stable) = self.checkpoints.stable.clone().filter(|stable| stable.sequence > self.ordering.executed_or_fetching())
        else {
            return;
        };
        self.ordering.transfer(stable.sequence);
        self.output.at_once(Action::TransferState(stable));
        self.advance_frontier();
    }

    /// Passes committed batches to the executor, up to the lag limit and up to H. Beyond H, the checkpoints signed above h would
    /// be unbounded (R19), and a peer that committed there has the certificate that moves H.
    pub(crate) fn dispatch(&mut self) {
        if self.ordering.transferring.is_some() || self.has_diverged() {
            return;
        }
        while self.ordering.dispatched < self.ordering.frontier.min(self.log.high())
            && self.ordering.dispatched.above(self.ordering.executed) < self.config.limits.execution_lag
        {
            let sequence = self.ordering.dispatched.next();
            let digest = self.ordering.committed_digest(sequence).filter(|digest| self.bodies.holds(digest));
            let Some(digest) = digest else { return };
            let body = self.bodies.get(&digest).cloned();
            self.ordering.dispatched = sequence;
            self.output.at_once(Action::Execute(Ordered { view: self.view, sequence, body }));
        }
    }

    /// Resumes everything that may have been waiting for this body.
    pub(crate) fn body_arrived(&mut self, digest: Digest) {
        // Nothing waits for the null request, and searching the log for each one would make padding quadratic.
        if digest == NULL_DIGEST {
            return;
        }
        let waiting: Vec<SequenceNumber> = self
            .log
            .slots()
            .filter(|(_, slot)| slot.header.as_ref().is_some_and(|header| !header.accepted && header.signed.digest == digest))
            .map(|(sequence, _)| sequence)
            .collect();
        for sequence in waiting {
            self.try_accept(sequence);
        }
        self.journal_committed_body(&digest);
        self.advance_frontier();
        self.dispatch();
        self.try_new_view();
    }

    /// Journals the body if its batch is committed but not executed: replay needs it.
    fn journal_committed_body(&mut self, digest: &Digest) {
        if self.ordering.committed_above(self.ordering.executed).any(|(_, committed)| committed.certificate.digest == *digest) {
            self.journal_body(digest);
        }
    }

    /// Frees the batches that no peer, view change or execution will need (R9, R11).
    pub(crate) fn collect_garbage(&mut self) {
        let served = self.log.low().minus(self.genesis().parameters.log_window);
        self.ordering.prune_through(served);
        self.ordering.prune_out_of_reach(self.log.low(), self.genesis().parameters.log_window);
        self.retain_needed_bodies();
        // Under memory pressure, keep fewer batches for lagging peers. If the batches collected during a state transfer take
        // too much memory, fetch a newer state instead.
        if self.ordering.transferring.is_some() && self.bodies.bytes() > self.config.limits.body_bytes / 2 {
            self.fetch_newest_state();
        }
        self.evict_settled(self.config.limits.settled_bytes(), self.log.low());
    }

    /// Drops the certificates without a body that an installed state covers: they cannot be served to peers (R23).
    pub(crate) fn prune_skipped(&mut self, installed: SequenceNumber) {
        let bodies = &self.bodies;
        self.ordering.committed.retain(|sequence, committed| *sequence > installed || bodies.holds(&committed.certificate.digest));
        self.retain_needed_bodies();
    }

    /// Evicts executed batches at or below `settled`, oldest first, until all bodies take at most `bytes`.
    pub(super) fn evict_settled(&mut self, bytes: usize, settled: SequenceNumber) {
        let mut excess = self.bodies.bytes().saturating_sub(bytes);
        let mut last = None;
        for (sequence, committed) in self.ordering.committed_above(SequenceNumber::GENESIS) {
            if excess == 0 || sequence > settled || sequence > self.ordering.executed_or_fetching() {
                break;
            }
            excess = excess.saturating_sub(self.bodies.size(&committed.certificate.digest));
            last = Some(sequence);
        }
        if let Some(last) = last {
            self.ordering.prune_through(last);
            self.retain_needed_bodies();
        }
    }

    /// Evicts the bodies that were only proposed, in a view that this replica has left. Any replica that prepared one keeps it.
    pub(super) fn evict_abandoned(&mut self) {
        let needed = self.needed_bodies(self.view);
        self.bodies.retain(&needed);
    }

    fn retain_needed_bodies(&mut self) {
        let needed = self.needed_bodies(View(0));
        self.bodies.retain(&needed);
    }

    /// The digests that certificates, view-changes, new-views, or proposals from view `since` onwards refer to.
    fn needed_bodies(&self, since: View) -> BTreeSet<Digest> {
        let slots = self.log.slots().flat_map(|(_, slot)| {
            let header = slot.header.as_ref().filter(|header| header.signed.view >= since).map(|header| header.signed.digest);
            let prepared = slot.prepared.as_ref().map(|certificate| certificate.digest);
            header.into_iter().chain(prepared)
        });
        let committed = self.ordering.committed_above(SequenceNumber::GENESIS).map(|(_, committed)| committed.certificate.digest);
        let proposed = self.view_changes.cited_digests(self.log.low());
        slots.chain(committed).chain(proposed).collect()
    }
}
