//! Rebuilding a replica from its journal, so that it keeps every promise made before the restart (R15).

use crate::Now;
use crate::agreement::config::Config;
use crate::agreement::effects::{Action, Output};
use crate::agreement::reason::Reason;
use crate::agreement::record::{Checked, VerifiedRecord};
use crate::agreement::replica::Replica;
use crate::agreement::rules::voter::Voter;
use crate::agreement::timers::Timer;
use crate::agreement::voting::{Recovery, Repair};
use crate::execution::RequestWindow;
use pbft_crypto::Digest;
use pbft_message::{ClientId, SequenceNumber, Signer};
use std::collections::{BTreeMap, BTreeSet};

impl Replica {
    /// Creates a replica from its journal's records and the executor's restored state.
    ///
    /// Earlier votes are repeated, never changed, and a pending view-change is resent with the same bytes. A primary that may
    /// have proposed leaves its view first. Voting resumes once a quorum, including this replica, has reported its earlier
    /// votes (R16). The records must be those of the epoch in `config`.
    pub fn recover(
        config: Config,
        signer: Signer,
        now: Now,
        restored: (SequenceNumber, BTreeMap<ClientId, RequestWindow>),
        records: impl IntoIterator<Item = VerifiedRecord>,
    ) -> Self {
        let voter = Voter::new(signer, config.authenticator.chain());
        let mut replica = Self::empty(config, voter, now);
        let (sequence, windows) = restored;
        replica.ordering.installed(sequence);
        replica.requests.restore(windows, now.monotonic);
        records.into_iter().for_each(|record| replica.replay(record.0));
        // Collect garbage only after replay: a later record may need a body that nothing else refers to, or close an old gap.
        replica.dispatcher().advance_frontier();
        replica.collect_garbage();
        // The output of replay was journaled and sent before the restart. Peers that lack it will ask.
        replica.output = Output::default();
        let recovery = Recovery { asked: now.wall, answered: BTreeSet::new() };
        replica.context.voting.recovery = (!replica.context.voting.learner).then_some(recovery);
        // Finish a repair whose state became durable before its `Repaired` record did.
        replica.repair_installed(sequence);
        replica.repair_durable(sequence);
        replica.resume();
        replica
    }

    fn replay(&mut self, record: Checked) {
        match record {
            Checked::Opened(_)
            | Checked::PrePrepare(_)
            | Checked::Prepare(_)
            | Checked::Prepared(_)
            | Checked::Commit(_)
            | Checked::Checkpoint(_)
            | Checked::Withdrawn(_)
            | Checked::ViewChange(_) => self.rules().replay(record),
            Checked::Body(batch) => self.bodies.hold(batch, true),
            Checked::Committed(ref certificate) => {
                if certificate.sequence > self.ordering.executed {
                    self.times.record_commit(certificate.sequence, self.context.now.monotonic);
                    self.rules().replay(record);
                    self.dispatcher().advance_frontier();
                }
            }
            Checked::Stable(certificate) => self.rules().advance_watermarks(certificate),
            Checked::NewView(new_view) => {
                let dropped = self.rules().replay_new_view(&new_view);
                self.forget_earlier_view(&new_view, dropped);
            }
            Checked::Halted(alarm) => (self.context.voting.halted, self.context.voting.repair) = (Some(alarm), Repair::None),
            Checked::Repair => self.context.voting.repair = Repair::Asked,
            Checked::Repaired => (self.context.voting.halted, self.context.voting.repair) = (None, Repair::None),
            Checked::Learner => self.context.voting.learner = true,
            // A compaction point that was never adopted repeats earlier records.
            Checked::Evidence(evidence) if self.evidence.contains(&evidence) => {}
            Checked::Evidence(evidence) => self.evidence.push(evidence),
            Checked::HandOff | Checked::FastPath => {}
            Checked::PastEvidence(epoch, evidence) => {
                self.epochs.keep_evidence(self.context.config.authenticator.chain(), epoch, evidence)
            }
        }
    }

    /// After replay, executes the committed batches and asks peers for the rest.
    fn resume(&mut self) {
        let now = self.context.now.monotonic;
        let own: Vec<SequenceNumber> = self.checkpoints.own().keys().copied().collect();
        for sequence in own {
            self.own_checkpoint_durable(sequence);
        }
        if let Some(stable) = self.checkpoints.stable().cloned() {
            self.output.at_once(Action::Stable(stable));
        }
        self.dispatcher().advance_frontier();
        self.dispatch();
        let committed = self.ordering.committed_above(self.ordering.frontier);
        let mut missing: Vec<(SequenceNumber, Digest)> = committed.map(|entry| (entry.sequence, entry.digest)).collect();
        missing.retain(|(_, digest)| !self.bodies.holds(digest));
        for (sequence, digest) in missing {
            self.downloader().request_body(sequence, digest);
        }
        self.timers.set(Timer::Status, now);
        if !self.context.is_recovering() {
            self.resume_voting();
        }
    }

    /// Resumes participation, once this replica is known to remember all its votes.
    pub(super) fn resume_voting(&mut self) {
        let now = self.context.now.monotonic;
        // Restart the request timers: the primary is not to blame for the time that this replica was not listening.
        self.requests.requeue(now);
        self.start();
        if !self.context.is_active() {
            self.timers.set(Timer::Resend, now);
        } else if self.context.is_primary() && self.context.voter.has_opened_view() {
            // Proposals may have been sent before they were durable, so the primary must leave this view (R15).
            self.resign(Reason::Restarted);
        }
        self.try_new_view();
        // Do this in any view: a full log may be waiting for this replica's checkpoint (R9).
        self.catch_up_on_votes();
    }
}
