//! Granting, renewing and expiring leases (R25).
//!
//! A faulty primary controls the agreed time within wide limits. A deadline is therefore counted from the latest of the agreed
//! time, the certified clock and the renewer's own clock, and only the certified clock can reach it. From version 3 on, the
//! primary's clock takes the place of the agreed time, which never goes back, and `correction` repairs deadlines that wrong clocks set.

mod clock;
mod correction;
mod table;

pub(super) use clock::{ClockCorrection, LeaseClock};
pub(super) use table::{LEASE_CHUNKS, LeaseBuckets, Leases};

use super::access::{AccountId, MAX_LEASES, Writer};
use super::changes::Change;
use super::refusal::Refusal;
use super::state::{LEASE_BYTES, State};
use super::table::LeaseSize;
use super::work::{Debtor, MAX_EXPIRED_PER_REPORT, MAX_WORK, Work, price};
use super::{LeaseId, LeaseInfo, StoreError};
use clock::{MAX_CLOCK_LEAD, MAX_GRACE, OVERDUE, SECOND};
use pbft_crypto::Digest;
use table::Lease;

const MIN_TTL: u64 = 2;
const MAX_TTL: u64 = 9_000_000_000;
/// The most keys of one lease, which bounds the work of its expiry.
const MAX_LEASE_KEYS: usize = 100_000;

impl State {
    pub(super) fn grant(
        &mut self,
        account: AccountId,
        (id, ttl): (LeaseId, u64),
        sent: u64,
        time: u64,
    ) -> Result<LeaseInfo, StoreError> {
        if ttl > MAX_TTL {
            return Err(StoreError::TtlTooLarge);
        }
        // Guarded keys outlive their lease, and must not pass to a new one.
        if self.leases.get(id).is_some() || (id != 0 && self.access.has_accounts() && self.entries.lease_size(id).keys > 0) {
            return Err(StoreError::LeaseExists);
        }
        if self.leases.len() as u64 >= MAX_LEASES {
            return Err(Refusal::Leases.above(MAX_LEASES).into());
        }
        self.check_account_leases(account)?;
        self.check_quota(LEASE_BYTES)?;
        let start = self.start_of_ttl(sent, time)?;
        let id = if id == 0 { self.choose_id(time) } else { id };
        Ok(self.start_lease(account, id, ttl.max(MIN_TTL), start))
    }

    pub(super) fn renew(&mut self, id: LeaseId, sent: u64, time: u64) -> Result<LeaseInfo, StoreError> {
        let Lease { ttl, account, .. } = self.leases.get(id).ok_or(StoreError::LeaseNotFound)?;
        let start = self.start_of_ttl(sent, time)?;
        Ok(self.start_lease(account, id, ttl, start))
    }

    /// A stamp that is too far ahead is refused and not clamped: under a primary that holds the agreed time back, a clamped
    /// deadline would come before the one that the holder relies on.
    fn start_of_ttl(&mut self, sent: u64, time: u64) -> Result<u64, StoreError> {
        let now = time.max(self.clock.certified);
        if sent > now.saturating_add(MAX_CLOCK_LEAD) {
            self.clock.doubted.get_or_insert(self.clock.certified);
            return Err(StoreError::ClockAhead);
        }
        self.note_renewal(sent);
        Ok(now.max(sent))
    }

    fn start_lease(&mut self, account: AccountId, id: LeaseId, ttl: u64, start: u64) -> LeaseInfo {
        // Renewals may be ordered out of turn, and a late old one must not shorten the lease.
        let earlier = self.leases.get(id).filter(|lease| !lease.had_grace).map_or(0, |lease| lease.deadline);
        let deadline = start.saturating_add(ttl.saturating_mul(SECOND)).max(earlier);
        self.leases.put(id, Lease { ttl, deadline, had_grace: false, account, needs_check: false });
        LeaseInfo { id, granted_ttl: ttl, ttl, keys: Vec::new() }
    }

    /// An unused id that is positive as a signed number, as etcd's clients expect.
    fn choose_id(&mut self, time: u64) -> LeaseId {
        loop {
            self.clock.chosen_ids = self.clock.chosen_ids.wrapping_add(1);
            let digest = Digest::of("pbft kv lease", &[&time.to_le_bytes(), &self.clock.chosen_ids.to_le_bytes()]);
            let id = digest.as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes) / 2);
            if id != 0 && self.leases.get(id).is_none() {
                return id;
            }
        }
    }

    pub(super) fn revoke(&mut self, id: LeaseId, writer: Option<&Writer>) -> Result<(), StoreError> {
        self.end_lease(id, self.leases.get(id).ok_or(StoreError::LeaseNotFound)?, writer);
        Ok(())
    }

    /// Removes a lease with its joint write or its keys, apart from those that have been guarded since (R29). A key that the
    /// account may no longer write goes too, or the locks of an expelled account would never be released.
    fn end_lease(&mut self, id: LeaseId, lease: Lease, writer: Option<&Writer>) {
        self.leases.remove(id);
        if self.access.proposal(lease.account, id).is_some() {
            self.access.change(lease.account, |data| _ = data.proposals.remove(&id));
        }
        let mut keys = self.entries.lease_keys(id, &Work::new(u64::MAX));
        keys.retain(|key| !self.access.is_guarded(key));
        self.commit(keys.into_iter().map(|key| Change { key, entry: None }).collect(), writer);
    }

    /// Whether the limits on work let another of an account's leases expire, after `expired` leases and keys for this report.
    fn may_expire(&self, account: AccountId, expired: usize) -> bool {
        if self.rules().has_debts { !self.debts.is_high(Debtor::Expiry(account)) } else { expired < MAX_EXPIRED_PER_REPORT }
    }

    /// Checks that a lease may grow to this size. Its expiry cannot be refused, so the work of that is limited in advance.
    pub(super) fn check_lease_size(&self, size: LeaseSize) -> Result<(), StoreError> {
        Refusal::LeaseKeys.check(size.keys, MAX_LEASE_KEYS)?;
        if self.rules().has_debts && price(size.ending()) >= MAX_WORK {
            return Err(Refusal::LeaseWork.above(MAX_WORK).into());
        }
        Ok(())
    }

    /// Describes a lease, without its keys.
    pub(super) fn time_to_live(&self, id: LeaseId, time: u64) -> Result<LeaseInfo, StoreError> {
        let Lease { ttl, deadline, .. } = self.leases.get(id).ok_or(StoreError::LeaseNotFound)?;
        let left = deadline.saturating_sub(time.max(self.clock.certified)) / SECOND;
        Ok(LeaseInfo { id, granted_ttl: ttl, ttl: left.min(ttl), keys: Vec::new() })
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        if self.clock.doubted.is_some() || self.is_surveying() || self.entries.needs_maintenance() {
            Some(0)
        } else {
            self.leases.earliest(|_| true).map(|(_, lease)| lease.deadline)
        }
    }

    /// Expires the leases that are due at the certified `clock`, each in its own revision.
    pub(super) fn advance_clock(&mut self, clock: u64, time: u64) {
        // A smaller step could be a faulty replica's doing alone.
        self.clock.doubted.take_if(|doubted| doubted.abs_diff(clock) > SECOND);
        self.clock.certified = clock;
        self.survey_if_ahead_of(clock);
        let (now, mut expired) = (clock.max(time), 0_usize);
        while let Some((id, lease)) =
            self.leases.earliest(|account| self.may_expire(account, expired)).filter(|(_, lease)| lease.deadline <= clock)
        {
            let size = self.entries.lease_size(id);
            let ends = lease.had_grace || now <= lease.deadline.saturating_add(OVERDUE);
            let deleted = if ends { size } else { LeaseSize::default() };
            if self.rules().has_debts {
                self.debts.add(Debtor::Expiry(lease.account), price(deleted.ending()));
            }
            expired = expired.saturating_add(size.keys).saturating_add(1);
            if ends {
                self.end_lease(id, lease, None);
            } else {
                // The holder may have been unable to renew.
                let deadline = now.saturating_add(lease.ttl.min(MAX_GRACE).saturating_mul(SECOND));
                self.leases.put(id, Lease { deadline, had_grace: true, ..lease });
            }
        }
    }
}
