//! Leaving a view: a replica stops voting, and reports every batch that may have committed with its help (R11).
//!
//! Leaving is always safe. The timers only decide when it is useful (R10).

pub(super) mod state;

pub(crate) use state::ViewChanges;

use super::Rules;
use super::fast_path::ReportedVote;
use crate::agreement::effects::{Action, Deferred};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use pbft_invariant::invariant;
use pbft_message::{Message, PreparedCertificate, Signed, Statement, Verified, View, ViewChange};

impl Rules<'_> {
    /// Stops voting in all views below `target`, and sends VIEW-CHANGE for it. Returns whether it did.
    ///
    /// Keeps *no way back*, so the report stays complete. Relies on *certificates stay*.
    pub fn send_view_change(&mut self, target: View) -> bool {
        if !self.is_voting() || target <= self.voter.view {
            return false;
        }
        invariant!(self.is_low_watermark_certified(), "a VIEW-CHANGE carries the certificate of h (R11)");
        invariant!(
            self.log.slots().all(|(_, slot)| slot.backs_own_commit()),
            "the certificate behind each COMMIT is still held (R11)"
        );
        self.voter.view = target;
        self.voter.is_active = false;
        self.view_changes.built = None;

        let certificates = self.log.slots().filter_map(|(_, slot)| slot.prepared.as_deref().cloned());
        let votes = self.votes_to_report().into_iter().map(ReportedVote::into_entry);
        let mut prepared: Vec<PreparedCertificate> = certificates.chain(votes).collect();
        prepared.sort_by_key(PreparedCertificate::sort_key);
        invariant!(prepared.iter().all(|entry| entry.view < target), "a VIEW-CHANGE reports only earlier views (R11)");
        invariant!(
            prepared.is_sorted_by(|one, next| one.sort_key() < next.sort_key()),
            "a VIEW-CHANGE repeats no certificate or vote (R11)"
        );
        let stable = self.checkpoints.stable().map(|stable| (**stable).clone());
        let change = self.voter.signer.sign(ViewChange { view: target, stable, prepared, replica: self.voter.id() });
        self.view_changes.own = Some(change.clone());

        let change = change.into_inner();
        self.output.record(Record::ViewChange(change.clone()));
        self.output.await_durable(Deferred::ViewChange(target));
        self.output.after(Action::Broadcast(Message::ViewChange(change)));
        true
    }

    /// Counts this replica's own VIEW-CHANGE, now that it is durable. Returns false if the replica has moved on.
    pub fn view_change_durable(&mut self, view: View) -> bool {
        invariant!(view <= self.voter.view, "a replica never returns to a view that it has left (R11)");
        let Some(own) = &self.view_changes.own else { return false };
        if own.view != view || view != self.voter.view {
            return false;
        }
        invariant!(!self.voter.is_active, "entering a view has dropped the VIEW-CHANGE for it (R13)");
        self.view_changes.received.insert(own.replica, own.clone());
        true
    }

    /// Keeps another replica's VIEW-CHANGE. Returns the sender's one for a lower view, if this one replaces it.
    /// `Verified` says that all its certificates are valid.
    pub fn record_view_change(&mut self, change: Verified<Signed<ViewChange>>) -> Result<Option<Statement>, Rejection> {
        invariant!(change.replica != self.voter.id(), "a replica's own VIEW-CHANGE counts only through its journal (R15)");
        if let Some(known) = self.view_changes.received.get(&change.replica) {
            if known.view > change.view {
                return Err(Rejection::Stale);
            }
            if known.view == change.view {
                return Err(if ***known == **change { Rejection::Duplicate } else { Rejection::ConflictingVote });
            }
        }
        let replaced = self.view_changes.received.insert(change.replica, change);
        Ok(replaced.map(|change| Statement::ViewChange(Box::new(change.into_inner()))))
    }
}
