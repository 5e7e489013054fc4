//! Granting, renewing and expiring leases (R25).
//!
//! A faulty primary controls the agreed time within wide limits. A deadline is therefore counted from the latest of the agreed
//! time, the certified clock and the renewer's own clock, and only the certified clock can reach it. From version 3 on, the
//! primary's clock takes the place of the agreed time, which never goes back, and `correction` repairs deadlines that wrong clocks set.

mod clock;
mod correction;
mod expiry;
mod table;

pub(super) use clock::{ClockCorrection, LeaseClock};
pub(super) use table::{LEASE_CHUNKS, LeaseBuckets, Leases};

use super::access::{AccountId, MAX_LEASES, Writer};
use super::changes::Change;
use super::refusal::Refusal;
use super::state::{LEASE_BYTES, State};
use super::table::LeaseSize;
use super::work::{MAX_WORK, Work, price};
use super::{LeaseId, LeaseInfo, StoreError};
use clock::{MAX_CLOCK_LEAD, SECOND};
use pbft_crypto::Digest;
use table::Lease;

/// The shortest time to live of a lease, in seconds.
pub const MIN_TTL: u64 = 2;
const MAX_TTL: u64 = 9_000_000_000;
/// The most keys of one lease, which bounds the work of its expiry.
const MAX_LEASE_KEYS: usize = 100_000;
/// The most bytes in those keys, if the lease's account may compact. Other leases are bounded by the work of one command.
const MAX_LEASE_KEY_BYTES: usize = 32 << 20;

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
        if self.rules().has_prompt_leases
            && let Some(map) = &mut self.entries.map
        {
            map.begin_ending(id);
        }
        self.commit_for(lease.account, keys.into_iter().map(|key| Change { key, entry: None }).collect(), writer);
        if let Some(map) = &mut self.entries.map {
            map.finish_ending();
        }
    }

    /// Checks that a lease may grow to this size. Its expiry cannot be refused, so the work of that is limited in advance.
    pub(super) fn check_lease_size(&self, id: LeaseId, size: LeaseSize) -> Result<(), StoreError> {
        Refusal::LeaseKeys.check(size.keys, MAX_LEASE_KEYS)?;
        let is_trusted =
            || self.rules().has_large_deletions && self.leases.get(id).is_some_and(|lease| self.access.may_compact(lease.account));
        let is_costly = self.rules().has_debts && price(size.ending(self.rules())) >= MAX_WORK;
        if is_costly && (size.key_bytes > MAX_LEASE_KEY_BYTES || !is_trusted()) {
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
}
