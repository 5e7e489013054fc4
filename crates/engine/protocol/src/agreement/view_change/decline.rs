//! Declining to lead: a replica that would be a slow primary passes the office on (R10).

use super::hold::Hold;
use crate::agreement::reason::Reason;
use crate::agreement::replica::Replica;

impl Replica {
    /// Makes this replica resign whenever it becomes the primary, provided that the others can order requests without it.
    #[doc(hidden)]
    pub fn decline_to_lead(&mut self) {
        self.context.resigns_after = Some(Hold::default());
    }

    pub(crate) fn decline_if_due(&mut self) {
        let Some(mut hold) = self.context.resigns_after else { return };
        if !self.context.is_active() || !self.context.is_voting() {
            return;
        }
        let base_timeout = self.context.config.timing.base_timeout;
        let view_age = self.monitor.view_age(self.context.now.monotonic);
        hold.reset_after_long_view(view_age, base_timeout);
        if self.context.is_primary() && view_age >= hold.length(base_timeout) && self.may_resign() {
            // Otherwise the views would spin if all replicas decline, or keep returning to a liar if all correct ones do.
            hold.lengthen();
            self.view_changer().leave_view(Reason::HandedOver);
        }
        self.context.resigns_after = Some(hold);
    }

    fn may_resign(&self) -> bool {
        let statuses = self.peers.values().filter_map(|peer| peer.status.as_ref());
        let voters = statuses.filter(|status| status.view == self.context.view() && status.active && status.votes);
        voters.count() >= self.context.members().quorum() && self.monitor.has_served_first_round(&self.requests)
    }
}
