//! Rebuilding a replica from its journal, so that it keeps every promise made before the restart (R15).

use super::state::{Recovery, Repair};
use crate::Now;
use crate::agreement::config::Config;
use crate::agreement::effects::{Action, Output};
use crate::agreement::ordering::log::Header;
use crate::agreement::reason::Reason;
use crate::agreement::record::{Checked, VerifiedRecord};
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use crate::execution::RequestWindow;
use pbft_crypto::Digest;
use pbft_message::{ClientId, Prepare, SequenceNumber, Signed, Signer, Verified};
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
        let mut replica = Self::empty(config, signer, now);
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
            Checked::Opened(view) => self.view_changes.opened = Some(view),
            Checked::Body(batch) => self.bodies.hold(batch, true),
            Checked::PrePrepare(signed) => {
                let next = signed.sequence.next();
                let accepted = self.bodies.holds(&signed.digest);
                if let Some(slot) = self.log.slot_mut(signed.sequence) {
                    slot.header = Some(Header { signed, accepted });
                }
                self.proposer.next_sequence = self.proposer.next_sequence.max(next);
            }
            Checked::Prepare(prepare) => self.replay_prepare(prepare),
            Checked::Prepared(certificate) => {
                if let Some(slot) = self.log.slot_mut(certificate.sequence) {
                    slot.prepared = Some(certificate);
                }
            }
            Checked::Commit(commit) => {
                if let Some(slot) = self.log.slot_mut(commit.sequence) {
                    slot.commits.insert(commit.replica, commit.clone());
                    slot.own_commit = Some(commit);
                }
            }
            Checked::Committed(certificate) => {
                if certificate.sequence > self.ordering.executed {
                    self.ordering.insert(certificate, self.context.now.monotonic);
                    self.dispatcher().advance_frontier();
                }
            }
            Checked::Checkpoint(checkpoint) => _ = self.checkpoints.own.insert(checkpoint.sequence, checkpoint),
            Checked::Stable(certificate) => self.advance_stable(certificate),
            Checked::ViewChange(change) => {
                self.context.view = change.view;
                self.context.active = false;
                self.view_changes.received.insert(self.context.id(), change.clone());
                self.view_changes.own = Some(change);
            }
            Checked::NewView(new_view) => {
                if new_view.replica == self.context.id() {
                    self.view_changes.opened = Some(new_view.view);
                }
                self.install_new_view(&new_view);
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

    fn replay_prepare(&mut self, prepare: Verified<Signed<Prepare>>) {
        let id = self.context.id();
        let Some(slot) = self.log.slot_mut(prepare.sequence) else { return };
        slot.own_prepare = Some(prepare.clone());
        let Some(header) = slot.accepted().filter(|header| header.view == prepare.view).map(|header| header.signature()) else {
            return;
        };
        slot.prepares.insert(id, (prepare, header));
    }

    /// After replay, executes the committed batches and asks peers for the rest.
    fn resume(&mut self) {
        let now = self.context.now.monotonic;
        let own: Vec<SequenceNumber> = self.checkpoints.own.keys().copied().collect();
        for sequence in own {
            self.own_checkpoint_durable(sequence);
        }
        if let Some(stable) = self.checkpoints.stable.clone() {
            self.output.at_once(Action::Stable(stable));
        }
        self.dispatcher().advance_frontier();
        self.dispatcher().dispatch();
        let committed = self.ordering.committed_above(self.ordering.frontier);
        let mut missing: Vec<(SequenceNumber, Digest)> = committed.map(|(at, entry)| (at, entry.certificate.digest)).collect();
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
        if !self.context.active {
            self.timers.set(Timer::Resend, now);
        } else if self.context.is_primary() && self.view_changes.opened == Some(self.context.view) {
            // Proposals may have been sent before they were durable, so the primary must leave this view (R15).
            self.view_changer().leave_view(Reason::Restarted);
        } else {
            self.start();
            self.accuser().suspect_if_proven_faulty();
        }
        self.act_on_view_changes();
        // Do this in any view: a full log may be waiting for this replica's checkpoint (R9).
        self.catch_up_on_votes();
    }
}
