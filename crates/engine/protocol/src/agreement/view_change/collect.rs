//! Collecting view-changes, and taking the steps that they call for (R10, R11).

use super::suspicion::Suspicion;
use crate::Now;
use crate::agreement::reason::Reason;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{Signed, Verified, View, ViewChange};

impl Replica {
    /// Prepares for shutdown: a primary leaves its view now, so that the backups need not wait for a timeout (R10).
    /// Returns false while the others still need this replica, because a view change is in progress.
    pub fn hand_over(&mut self, now: Now) -> bool {
        self.context.now = now;
        if self.context.is_active_primary() {
            self.view_changer().leave_view(Reason::HandedOver);
        }
        self.context.is_active() || !self.context.is_voting()
    }

    pub(crate) fn own_view_change_durable(&mut self, view: View) {
        if self.rules().view_change_durable(view) {
            self.after_view_change();
        }
    }

    pub(crate) fn on_view_change(&mut self, change: Verified<Signed<ViewChange>>) -> Result<(), Rejection> {
        let sender = change.replica;
        if self.view_changes.received().get(&sender) == Some(&change) {
            return Err(Rejection::Duplicate);
        }
        self.accuser().compare_view_change(&change);
        if let Some(replaced) = self.rules().record_view_change(change)? {
            self.equivocation_cache.insert(replaced);
        }
        if self.view_changer().has_primary_left() {
            self.view_changer().suspect(Suspicion::Proven(Reason::PrimaryLeft));
        }
        self.act_on_view_changes();
        Ok(())
    }

    /// Takes every step that the held view-changes call for. A retransmitted one is ignored as a duplicate, so this must also run
    /// when the replica resumes voting.
    pub(crate) fn act_on_view_changes(&mut self) {
        self.view_changer().count_suspicion();
        self.view_changer().join_higher_view();
        self.after_view_change();
    }

    /// Starts the new-view timer once a quorum has asked for this view (R10). Replicas in a higher view count too: they will
    /// never ask for this one, so waiting for them would never end.
    fn after_view_change(&mut self) {
        if self.context.is_active() {
            return;
        }
        let wanted = self.view_changes.received().values().filter(|change| change.view >= self.context.view()).count();
        if wanted >= self.context.members().quorum() {
            self.timers.set_if_idle(Timer::NewView, self.context.now.monotonic.saturating_add(self.context.timeout()));
        }
        self.try_new_view();
    }
}
