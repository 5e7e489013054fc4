//! Finds out whether the accounts have room for resealing a range, before anything is written (R38).
//!
//! From store version 6 on, each account pays only for the overhead of its own plain values. In version 5, every rewritten value moves
//! to the account that reseals it.

use crate::scan_waves::ScanWaves;
use crate::{Error, Shortfall, Store};
use futures_util::future::try_join_all;
use pbft_services::kv::{AccountUsage, DEFAULT_ACCOUNT, Entry, PolicyReport, SEALING_OVERHEAD, SealedFormat, SealedRange};
use std::collections::BTreeMap;

/// Resealing leaves an account its quota divided by this, or half of its free space if that is less.
const RESERVE_DIVISOR: u64 = 10;

/// The bytes by which resealing raises the usage of each account, by its name.
type Growth = BTreeMap<String, u64>;

impl Store {
    /// Fails if resealing a range would leave an account too little of its quota.
    pub(super) async fn check_room(&self, range: &SealedRange) -> Result<(), Error> {
        let report = self.policy().await?;
        let moves_values = !self.keeps_payers();
        let own = report.policy.accounts.iter().find(|account| account.keys.iter().any(|key| key.client == self.client().id()));
        let resealer = moves_values.then(|| own.map_or(DEFAULT_ACCOUNT, |account| &account.name));

        // Looking the authors up costs a request for each key, and is not needed if the worst case fits.
        let worst = self.worst_growth(range, moves_values).await?;
        let may_pay = |name: &str, usage: &AccountUsage| resealer.map_or(usage.used_bytes > 0, |resealer| resealer == name);
        if accounts(&report).all(|(name, usage)| !may_pay(name, usage) || worst <= room(usage)) {
            return Ok(());
        }
        let growth = self.exact_growth(range, resealer).await?;
        for (name, usage) in accounts(&report) {
            if let Some(&needed_bytes) = growth.get(name).filter(|bytes| **bytes > room(usage)) {
                return Err(Shortfall { account: name.to_owned(), needed_bytes, usage: *usage, moves_values }.into());
            }
        }
        Ok(())
    }

    /// The most that one account may have to pay.
    async fn worst_growth(&self, range: &SealedRange, moves_values: bool) -> Result<u64, Error> {
        let mut bytes = 0_u64;
        let mut scan = self.as_stored().scan(range.keys.clone(), 0);
        while let Some(entries) = scan.next().await? {
            let outdated = entries.iter().filter(|entry| range.is_outdated(&entry.value, self.sealed_format()));
            bytes = outdated.map(|entry| cost(entry, moves_values)).fold(bytes, u64::saturating_add);
        }
        Ok(bytes)
    }

    /// `resealer` is the account to which the values move, if they do.
    async fn exact_growth(&self, range: &SealedRange, resealer: Option<&str>) -> Result<Growth, Error> {
        let mut growth = Growth::new();
        let grows = |entry: &Entry| range.is_outdated(&entry.value, self.sealed_format()) && cost(entry, resealer.is_some()) > 0;
        let mut waves = ScanWaves::new(self.client(), self.as_stored().scan(range.keys.clone(), 0));
        while let Some(wave) = waves.next(grows).await? {
            let authors = try_join_all(wave.iter().map(|entry| self.author_of(entry))).await?;
            for (entry, author) in wave.iter().zip(authors) {
                let payer = resealer.unwrap_or(&author);
                let bytes = growth.entry(payer.to_owned()).or_default();
                *bytes = bytes.saturating_add(cost(entry, payer != author));
            }
        }
        Ok(growth)
    }

    /// The account that wrote an entry. It also pays for the entry, unless that was resealed under version 6, and so cannot grow again.
    async fn author_of(&self, entry: &Entry) -> Result<String, Error> {
        let versions = self.as_stored().history(&entry.key, entry.mod_revision).await?.versions;
        let author = versions.into_iter().next().and_then(|version| version.author);
        Ok(author.map_or_else(|| DEFAULT_ACCOUNT.to_owned(), |author| author.account))
    }
}

fn accounts(report: &PolicyReport) -> impl Iterator<Item = (&str, &AccountUsage)> {
    report.policy.accounts.iter().map(|account| account.name.as_str()).zip(&report.usage)
}

/// The bytes that resealing may add to an account.
fn room(usage: &AccountUsage) -> u64 {
    let free = usage.quota_bytes.saturating_sub(usage.used_bytes);
    free.saturating_sub((free / 2).min(usage.quota_bytes / RESERVE_DIVISOR))
}

/// The bytes that resealing an outdated entry adds to the account that pays for it afterwards.
fn cost(entry: &Entry, changes_account: bool) -> u64 {
    let overhead = if SealedFormat::of_value(&entry.value).is_some() { 0 } else { SEALING_OVERHEAD as u64 };
    overhead.saturating_add(if changes_account { entry.quota_bytes() } else { 0 })
}
