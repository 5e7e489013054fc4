//! The steps that follow a commit or the arrival of a body, and freeing batches afterwards (R7, R9).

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
        let votes: Vec<Statement> = certificate.votes(self.context.members()).collect();
        self.accuser().compare(&votes);
        if sequence <= self.ordering.frontier {
            return Err(Rejection::Stale);
        }
        // Accept (h, H], and also one window above the frontier, so that a replica below h can fill its gap.
        let near = sequence <= self.ordering.frontier.plus(self.context.parameters().log_window);
        if !near && !self.log.contains(sequence) {
            return Err(Rejection::OutsideWatermarks);
        }
        if let Some(batch) = body {
            let is_next = self.ordering.is_executed_next(sequence);
            self.body_memory().store_body(batch, is_next)?;
        }
        let digest = certificate.digest;
        if self.rules().record_committed(certificate) {
            self.after_commit(sequence);
        }
        self.body_arrived(digest);
        Ok(())
    }

    /// Notes a new commit, and executes what it unblocks.
    pub(super) fn after_commit(&mut self, sequence: SequenceNumber) {
        let Some(certificate) = self.ordering.committed(sequence) else { return };
        let digest = certificate.digest;
        if let Some(tally) = self.waiting_votes.tally(&self.log, sequence) {
            let times = self.times.of(sequence);
            self.fast_path.record(&self.context, tally, times, certificate);
            if tally.slot.accepted().is_some_and(|header| header.view == self.context.view()) {
                // On the fast path, a distant backup gets the proposal and all votes together (R31).
                let latency = self.context.now.monotonic.saturating_sub(times.accepted_at);
                self.times.record_latency(latency.max(self.context.local_delays.round_trip));
            }
        }
        self.times.record_commit(sequence, self.context.now.monotonic);
        if !self.bodies.holds(&digest) {
            self.downloader().request_body(sequence, digest);
        }
        self.dispatcher().advance_frontier();
        self.dispatch();
    }

    /// Resumes everything that may have been waiting for this body.
    pub(crate) fn body_arrived(&mut self, digest: Digest) {
        // Nothing waits for the null request, and searching the log for each one would make padding quadratic.
        if digest == NULL_DIGEST {
            return;
        }
        let parked = self.log.slots().filter_map(|(_, slot)| slot.parked());
        let waiting: Vec<SequenceNumber> = parked.filter(|header| header.digest == digest).map(|header| header.sequence).collect();
        for sequence in waiting {
            self.try_accept(sequence);
        }
        self.journal_committed_body(&digest);
        self.dispatcher().advance_frontier();
        self.dispatch();
        self.try_new_view();
    }

    /// Journals the body if its batch is committed but not executed: replay needs it.
    fn journal_committed_body(&mut self, digest: &Digest) {
        if self.ordering.committed_above(self.ordering.executed).any(|certificate| certificate.digest == *digest) {
            self.bodies.journal(digest, &mut self.output);
        }
    }

    /// Frees the batches that no peer, view change or execution will need (R9, R11).
    pub(crate) fn collect_garbage(&mut self) {
        let served = self.log.low().minus(self.context.parameters().log_window);
        self.ordering.prune_through(served);
        self.ordering.prune_out_of_reach(self.log.low(), self.context.parameters().log_window);
        self.body_memory().retain_needed_bodies();
        // Under memory pressure, keep fewer batches for lagging peers. If the batches collected during a state transfer take
        // too much memory, fetch a newer state instead.
        if self.ordering.transferring.is_some() && self.bodies.bytes() > self.context.config.limits.body_bytes / 2 {
            self.dispatcher().fetch_newest_state();
        }
        self.body_memory().evict_settled();
        self.times.prune(self.log.low(), &self.ordering);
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
