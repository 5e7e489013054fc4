//! Declining to lead: a replica that would be a slow primary passes the office on (R10).

use super::willingness::Willingness;
use crate::agreement::reason::Reason;
use crate::agreement::replica::Replica;

/// A primary that stays for this many timeouts has kept the office.
const KEPT_TIMEOUTS: u32 = 4;

impl Replica {
    /// Makes this replica resign whenever it becomes the primary, provided that the others can order requests without it.
    #[doc(hidden)]
    pub const fn decline_to_lead(&mut self) {
        self.context.willingness = Willingness::Declines;
    }

    pub(crate) fn decline_if_due(&mut self) {
        if !self.context.active || !self.context.is_voting() {
            return;
        }
        match self.context.willingness {
            Willingness::Declines if self.context.is_primary() && self.may_resign() => {
                self.context.willingness = Willingness::HasResigned;
                self.view_changer().leave_view(Reason::HandedOver);
            }
            Willingness::HasResigned if self.has_other_kept_office() => self.context.willingness.forget_resignation(),
            _ => {}
        }
    }

    fn may_resign(&self) -> bool {
        let statuses = self.peers.values().filter_map(|peer| peer.status.as_ref());
        let voters = statuses.filter(|status| status.view == self.context.view && status.active && status.votes);
        voters.count() >= self.context.genesis().quorum() && self.monitor.has_served_first_round(&self.requests)
    }

    fn has_other_kept_office(&self) -> bool {
        let age = self.monitor.view_age(self.context.now.monotonic);
        !self.context.is_primary() && age >= self.context.timeout().saturating_mul(KEPT_TIMEOUTS)
    }
}
