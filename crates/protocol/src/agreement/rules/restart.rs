//! Restarting: the journal's records restore the promises that the replica made before it stopped (R15).

use super::Rules;
use super::log::Header;
use super::new_view::Dropped;
use crate::agreement::record::Checked;
use pbft_invariant::invariant;
use pbft_message::{NewView, Signed, Verified, View};

impl Rules<'_> {
    /// Repeats the change that a step made when it wrote this record. Nothing is signed.
    ///
    /// Relies on *durable first*: no vote has left that the journal lacks. R16 covers a disk that loses records. The
    /// records are input, so nothing about them is asserted.
    pub fn replay(&mut self, record: Checked) {
        invariant!(self.voting.recovery.is_none(), "replay ends before the replica asks its peers for its votes (R16)");
        match record {
            Checked::Opened(view) => self.replay_opening(view),
            Checked::PrePrepare(signed) => {
                self.voter.next_sequence = self.voter.next_sequence.max(signed.sequence.next());
                let accepted = self.bodies.holds(&signed.digest);
                let Some(slot) = self.log.slot_mut(signed.sequence) else { return };
                slot.header = Some(Header { signed, accepted });
            }
            Checked::Prepare(prepare) => {
                let (view, sequence) = (prepare.view, prepare.sequence);
                let Some(slot) = self.log.slot_mut(sequence) else { return };
                slot.own_prepare = Some(prepare);
                self.count_own_prepare(view, sequence);
            }
            Checked::Prepared(certificate) => {
                let Some(slot) = self.log.slot_mut(certificate.sequence) else { return };
                slot.prepared = Some(certificate);
            }
            Checked::Commit(commit) => {
                let Some(slot) = self.log.slot_mut(commit.sequence) else { return };
                slot.commits.insert(commit.replica, commit.clone());
                slot.own_commit = Some(commit);
            }
            Checked::Committed(certificate) => _ = self.ordering.committed.insert(certificate.sequence, certificate),
            Checked::Checkpoint(checkpoint) => _ = self.checkpoints.own.insert(checkpoint.sequence, checkpoint),
            Checked::Withdrawn(sequence) => self.checkpoints.withdraw(sequence),
            Checked::ViewChange(change) => {
                self.voter.view = change.view;
                self.voter.is_active = false;
                self.view_changes.received.insert(self.voter.id(), change.clone());
                self.view_changes.own = Some(change);
            }
            _ => {}
        }
    }

    /// Enters the view of a journaled new-view again.
    pub fn replay_new_view(&mut self, new_view: &Verified<Signed<NewView>>) -> Dropped {
        invariant!(self.voting.recovery.is_none(), "replay ends before the replica asks its peers for its votes (R16)");
        if new_view.replica == self.voter.id() {
            self.replay_opening(new_view.view);
        }
        self.enter_view(new_view)
    }

    /// Keeps *one proposal*: a pre-prepare leaves before it is durable, so a restarted primary proposes nothing more in its view.
    fn replay_opening(&mut self, view: View) {
        self.voter.opened = Some(view);
        self.voter.interrupted = Some(view);
    }
}
