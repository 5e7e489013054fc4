//! Ends the leases that are due, or gives them a grace if their holders may have been unable to renew them (R25).

use super::clock::{MAX_GRACE, OVERDUE, SECOND};
use super::table::Lease;
use crate::kv::LeaseId;
use crate::kv::access::AccountId;
use crate::kv::formats::store_2::MAX_EXPIRED_PER_REPORT;
use crate::kv::state::State;
use crate::kv::table::LeaseSize;
use crate::kv::work::{Debtor, MAX_WORK, price};

/// Holders renew a lease about this many times within its time to live.
const RENEWALS_PER_TTL: u64 = 3;
/// The work per microsecond that even a slow replica does in a large deletion.
const SLOWEST_WORK_RATE: u64 = 4;

/// The time since the last clock report.
#[derive(Clone, Copy)]
struct Gap {
    /// The certified clock after that report.
    start: u64,
    now: u64,
}

impl State {
    /// Expires the leases that are due at the certified `clock`, each in its own revision.
    pub(in crate::kv) fn advance_clock(&mut self, clock: u64, time: u64) {
        let now = clock.max(time);
        let gap = Gap { start: self.clock.certified, now };
        // A smaller step could be a faulty replica's doing alone.
        self.clock.doubted.take_if(|doubted| doubted.abs_diff(clock) > SECOND);
        self.clock.certified = clock;
        self.survey_if_ahead_of(clock);
        let mut expired = 0_usize;
        while let Some((id, lease)) =
            self.leases.earliest(|account| self.may_expire(account, expired)).filter(|(_, lease)| lease.deadline <= clock)
        {
            let size = self.entries.lease_size(id);
            let ends = !self.deserves_grace(lease, gap);
            let deleted = if ends { size } else { LeaseSize::default() };
            if self.rules().has_debts {
                self.debts.add(Debtor::Expiry(lease.account), price(deleted.ending(self.rules())));
            }
            expired = expired.saturating_add(size.keys).saturating_add(1);
            if ends {
                self.end_lease(id, lease, None);
            } else {
                let deadline = now.saturating_add(lease.ttl.min(MAX_GRACE).saturating_mul(SECOND));
                self.leases.put(id, Lease { deadline, had_grace: true, ..lease });
            }
        }
        if self.rules().has_prompt_leases {
            self.judge_backlog(gap);
        }
    }

    /// Excuses the leases that fall due while a large deletion of this much work may be running.
    pub(in crate::kv) fn excuse_pause(&mut self, work: u64, time: u64) {
        if work > MAX_WORK {
            // An earlier deletion may still be running. The bound forgets a time that a wrong clock has set.
            let now = time.max(self.clock.certified);
            let start = self.paused_until.clamp(now, now.saturating_add(MAX_GRACE * SECOND));
            self.paused_until = start.saturating_add(work / SLOWEST_WORK_RATE);
        }
    }

    /// Decides now about the due leases that the limit on work has left over. By their turn they would look overdue.
    fn judge_backlog(&mut self, gap: Gap) {
        let due = self.leases.due_between(gap.start, self.clock.certified);
        let ending: Vec<LeaseId> = due.filter(|(_, lease)| !self.deserves_grace(*lease, gap)).map(|(id, _)| id).collect();
        for id in ending {
            self.leases.deny_grace(id);
        }
    }

    fn deserves_grace(&self, lease: Lease, gap: Gap) -> bool {
        let is_overdue = gap.now > lease.deadline.saturating_add(OVERDUE);
        // Ending other leases takes time too. A holder that has missed only its last chance to renew had earlier ones.
        let renewal_interval = lease.ttl.min(MAX_GRACE).saturating_mul(SECOND) / RENEWALS_PER_TTL;
        let is_gap_short = gap.start < lease.deadline && gap.now.saturating_sub(gap.start) <= renewal_interval;
        let may_be_outage = is_overdue && !(self.rules().has_prompt_leases && is_gap_short);
        !lease.had_grace && (may_be_outage || lease.deadline < self.paused_until)
    }

    /// Whether the limits on work let another of an account's leases expire, after `expired` leases and keys for this report.
    fn may_expire(&self, account: AccountId, expired: usize) -> bool {
        if self.rules().has_debts { !self.debts.is_high(Debtor::Expiry(account)) } else { expired < MAX_EXPIRED_PER_REPORT }
    }
}
