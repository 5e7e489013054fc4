//! Collecting view-changes (R10, R11).

use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use pbft_message::{Signed, Verified, View, ViewChange};

impl Replica {
    pub(crate) fn own_view_change_durable(&mut self, view: View) {
        if self.rules().view_change_durable(view) {
            self.try_new_view();
        }
    }

    pub(crate) fn on_view_change(&mut self, change: Verified<Signed<ViewChange>>) -> Result<(), Rejection> {
        let (sender, view) = (change.replica, change.view);
        if self.view_changes.received().get(&sender) == Some(&change) {
            return Err(Rejection::Duplicate);
        }
        self.accuser().compare_view_change(&change);
        if let Some(replaced) = self.rules().record_view_change(change)? {
            self.equivocation_cache.insert(replaced);
        }
        self.pacemaker.on_view_change(&self.context, sender, view);
        self.try_new_view();
        Ok(())
    }
}
