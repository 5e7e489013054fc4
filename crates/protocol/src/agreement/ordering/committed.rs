//! The steps that follow a commit or the arrival of a body, and freeing batches afterwards (R7, R9).

use crate::agreement::alarm::Alarm;
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use pbft_crypto::Digest;
use pbft_message::{Batch, CommitCertificate, Evidence, NULL_DIGEST, Proposal, SequenceNumber, Statement, Verified};

impl Replica {
    /// Handles a commit certificate, with or without its body, that a peer sent to help this replica catch up (R23).
    pub(crate) fn on_committed(
        &mut self,
        certificate: Verified<CommitCertificate>,
        body: Option<Verified<Batch>>,
    ) -> Result<(), Rejection> {
        let sequence = certificate.sequence;
        let votes: Vec<Statement> = certificate.votes(self.context.genesis()).collect();
        self.accuser().compare(&votes);
        if sequence <= self.ordering.frontier {
            return Err(Rejection::Stale);
        }
        // Accept (h, H], and also one window above the frontier, so that a replica below h can fill its gap.
        let near = sequence <= self.ordering.frontier.plus(self.context.genesis().parameters.log_window);
        if !near && !self.log.contains(sequence) {
            return Err(Rejection::OutsideWatermarks);
        }
        if let Some(batch) = body {
            let is_next = self.ordering.is_executed_next(sequence);
            self.body_memory().store_body(batch, is_next)?;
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
        self.fast_path.mark_journal(&self.context, &mut self.output);
        if let Some(slot) = self.log.slot(sequence) {
            self.fast_path.record(&self.context, slot, &certificate);
            self.monitor.record_commit_latency(&self.context, slot);
        }
        self.bodies.journal(&digest, &mut self.output);
        self.output.record(Record::Committed((*certificate).clone()));
        self.ordering.insert(certificate, self.context.now.monotonic);
        if !self.bodies.holds(&digest) {
            self.downloader().request_body(sequence, digest);
        }
        self.dispatcher().advance_frontier();
        self.dispatcher().dispatch();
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
        self.dispatcher().advance_frontier();
        self.dispatcher().dispatch();
        self.try_new_view();
    }

    /// Journals the body if its batch is committed but not executed: replay needs it.
    fn journal_committed_body(&mut self, digest: &Digest) {
        if self.ordering.committed_above(self.ordering.executed).any(|(_, committed)| committed.certificate.digest == *digest) {
            self.bodies.journal(digest, &mut self.output);
        }
    }

    /// Frees the batches that no peer, view change or execution will need (R9, R11).
    pub(crate) fn collect_garbage(&mut self) {
        let served = self.log.low().minus(self.context.genesis().parameters.log_window);
        self.ordering.prune_through(served);
        self.ordering.prune_out_of_reach(self.log.low(), self.context.genesis().parameters.log_window);
        self.body_memory().retain_needed_bodies();
        // Under memory pressure, keep fewer batches for lagging peers. If the batches collected during a state transfer take
        // too much memory, fetch a newer state instead.
        if self.ordering.transferring.is_some() && self.bodies.bytes() > self.context.config.limits.body_bytes / 2 {
            self.dispatcher().fetch_newest_state();
        }
        self.body_memory().evict_settled();
    }

    pub(crate) fn on_body(&mut self, body: Proposal) -> Result<(), Rejection> {
        let digest = body.digest();
        if !self.bodies.wanted.contains_key(&digest) {
            return Err(Rejection::Unsolicited);
        }
        match body {
            Proposal::Null => Err(Rejection::Unsolicited),
            Proposal::Valid(batch) => {
                let next = self.ordering.executed_or_fetching().next();
                let proposed = self.log.slot(next).and_then(|slot| slot.header.as_ref()).map(|header| header.signed.digest);
                let is_next = self.ordering.committed_digest(next).or(proposed) == Some(digest);
                self.body_memory().store_body(batch, is_next)?;
                self.body_arrived(digest);
                Ok(())
            }
            Proposal::Invalid(invalid) => {
                let proposed = self.log.slots().filter_map(|(_, slot)| slot.header.as_ref());
                let header = proposed.map(|header| &header.signed).find(|header| header.digest == digest).cloned();
                if let Some(header) = header {
                    self.accuser().accuse(Evidence::InvalidBatch(header.into_inner(), invalid.body().clone()));
                }
                Err(Rejection::InvalidBatch)
            }
        }
    }
}
