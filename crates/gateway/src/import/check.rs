//! Checks, before a copy writes anything, that the destination will take its keys and protect them as the source did.
//!
//! One client cannot write under a guard, but it can add keys to an append-only range, where nobody can then change them alone.
//! A guard is therefore append-only while its keys are copied, and the operators close it afterwards.
//!
//! A copy gets no right to write under a guard, because one account could then fill a guarded range alone.

use super::remedies;
use crate::protection::{GuardedRange, Protection};
use pbft_kv::{Error, Store};
use pbft_message::Blob;
use pbft_services::kv::{Denial, Entry, Guard, Interval, KeySet, Login, ROOT, SecretId};
use std::collections::{BTreeMap, BTreeSet};

/// The check that `pbft import` and `pbft snapshot load` share. Pass it all entries, and then [conclude](Self::conclude).
pub struct CopyCheck {
    store: Store,
    source: Protection,
    destination: Protection,
    /// The keys that the copy covers.
    keys: Interval,
    drop_protection: bool,
    found: Findings,
}

/// The facts that the check has collected from the inspected entries. A guard is named by its first key.
#[derive(Default)]
struct Findings {
    loses_login: bool,
    becomes_public: bool,
    /// The first sealed value that neither store has in a sealed range.
    stray_sealed: Option<(Blob, SecretId)>,
    /// The source's guards that have keys.
    source_guards: BTreeSet<Blob>,
    meets_guard: bool,
    /// The destination's guards that do not admit the keys that they lack.
    closed_guards: BTreeSet<Blob>,
    /// The first guarded key that has another value in the destination.
    conflict: Option<Blob>,
}

/// The reason why a copy may not begin, or is not finished.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The destination lacks some protection. It holds the steps that add it.
    #[error(
        "this cluster would protect the keys less than their source did, so nothing was copied. First {}. \
         To copy the keys without that protection, give --drop-protection",
        .0.join("; ")
    )]
    Unprotected(Vec<String>),
    /// The destination's guards admit no new keys. It holds the commands that make them append-only.
    #[error(
        "a guard of this cluster admits no new keys, so nothing was copied. Make it append-only until the keys are there: {}",
        .0.join("; ")
    )]
    GuardClosed(Vec<String>),
    /// A guarded key has another value in the destination. It holds the escaped key.
    #[error(
        "the guarded key \"{0}\" has another value in this cluster, so nothing was copied: give it the source's value with \
         pbft joint propose"
    )]
    GuardedValue(String),
    /// All keys are copied, but some guards still admit new ones. It holds the commands that close them.
    #[error(
        "all keys were copied, but one writer can still add keys under a guard, which the source did not allow. To finish, {}",
        .0.join("; ")
    )]
    GuardOpen(Vec<String>),
}

/// The login with which a client copies keys into an account that asks for one. A key without a user may act for any of them.
pub async fn login_for_copy(store: &Store) -> Result<Option<Login>, Error> {
    let needs_login = store.rights().await?.readable == Err(Denial::NoLogin);
    Ok(needs_login.then(|| Login { user: ROOT.to_owned(), generation: None }))
}

impl CopyCheck {
    /// Begins to check a copy of `keys` into `store`. With `drop_protection`, it checks only that the store will take them.
    pub async fn new(store: &Store, source: Protection, keys: Interval, drop_protection: bool) -> Result<Self, Error> {
        let destination = Protection::read(store).await?;
        Ok(Self { store: store.as_stored(), source, destination, keys, drop_protection, found: Findings::default() })
    }

    /// Inspects some of the source's entries, which must ascend by key.
    pub async fn inspect(&mut self, entries: &[Entry]) -> Result<(), Error> {
        let held = self.compare_guarded(entries).await?;
        for entry in entries {
            self.inspect_access(&entry.key);
            self.inspect_value(entry);
            self.inspect_guards(&entry.key, held.get(&entry.key).copied());
        }
        Ok(())
    }

    fn inspect_access(&mut self, key: &[u8]) {
        let (source, destination) = (&self.source, &self.destination);
        if source.with_login.contains(key) && destination.without_login.contains(key) {
            // Accounts with and without passwords may have shared the key already.
            let was_shared_alike = source.without_login.contains(key) && destination.with_login.contains(key);
            if !was_shared_alike {
                self.found.loses_login = true;
                return;
            }
        }
        let mut rights = source.public.iter().zip(&destination.public);
        self.found.becomes_public |= rights.any(|(before, after)| after.contains(key) && !before.contains(key));
    }

    fn inspect_value(&mut self, Entry { key, value, .. }: &Entry) {
        let Some(secret) = SecretId::of_value(value) else { return };
        if self.source.sealed.around(key).is_none() && self.destination.sealed.around(key).is_none() {
            self.found.stray_sealed.get_or_insert_with(|| (key.clone(), secret));
        }
    }

    /// `is_same` is `None` if the destination lacks the key.
    fn inspect_guards(&mut self, key: &Blob, is_same: Option<bool>) {
        if let Some(range) = self.source.guard_around(key) {
            self.found.source_guards.insert(range.guard.keys.start.clone());
        }
        let Some(range) = self.destination.guard_around(key) else { return };
        self.found.meets_guard = true;
        match is_same {
            None if !range.is_append_only => _ = self.found.closed_guards.insert(range.guard.keys.start.clone()),
            Some(false) => _ = self.found.conflict.get_or_insert_with(|| key.clone()),
            _ => {}
        }
    }

    /// Says whether the copy of the inspected entries may begin.
    pub fn conclude(&self) -> Result<(), CopyError> {
        let steps = self.missing_protection();
        if !steps.is_empty() && !self.drop_protection {
            return Err(CopyError::Unprotected(steps));
        }
        if let Some(key) = &self.found.conflict {
            return Err(CopyError::GuardedValue(key.escape_ascii().to_string()));
        }
        let closed = self.destination.guards.iter().filter(|range| self.found.closed_guards.contains(&range.guard.keys.start));
        let steps: Vec<String> = closed.map(|range| remedies::guard(&range.guard, true)).collect();
        if steps.is_empty() { Ok(()) } else { Err(CopyError::GuardClosed(steps)) }
    }

    /// The steps that give the destination the protection that it lacks.
    fn missing_protection(&self) -> Vec<String> {
        let mut steps = Vec::new();
        for GuardedRange { guard, is_append_only } in &self.source.guards {
            if !self.is_guarded_like(guard, |_| true) {
                let has_keys = self.found.source_guards.contains(&guard.keys.start);
                steps.push(remedies::guard(guard, *is_append_only || has_keys));
            }
        }
        let sealed: KeySet = self.destination.sealed.all().iter().map(|range| range.keys.clone()).collect();
        let unsealed = self.source.sealed.all().iter().filter(|range| !self.is_within(&range.keys, &sealed));
        steps.extend(unsealed.map(remedies::seal));
        steps.extend(self.found.stray_sealed.iter().map(|(key, secret)| remedies::seal_around(key, *secret)));
        steps.extend(self.found.loses_login.then(|| remedies::ENABLE_LOGINS.to_owned()));
        steps.extend(self.found.becomes_public.then(|| remedies::CLOSE_DEFAULT.to_owned()));
        steps
    }

    /// Says, after the copy, whether the operators must still close a guard.
    pub fn finish(&self) -> Result<(), CopyError> {
        let is_open =
            |range: &&GuardedRange| !range.is_append_only && !self.is_guarded_like(&range.guard, |own| !own.is_append_only);
        let steps: Vec<String> =
            self.source.guards.iter().filter(is_open).map(|range| remedies::guard(&range.guard, false)).collect();
        if steps.is_empty() || self.drop_protection { Ok(()) } else { Err(CopyError::GuardOpen(steps)) }
    }

    /// Whether the copied keys of a source's guard need as many approvals here, of no other accounts, under guards that `count`.
    fn is_guarded_like(&self, wanted: &Guard, counts: fn(&GuardedRange) -> bool) -> bool {
        let is_as_strict = |own: &Guard| {
            own.threshold >= remedies::reachable_threshold(wanted) && own.accounts.iter().all(|name| wanted.accounts.contains(name))
        };
        let strict = self.destination.guards.iter().filter(|range| counts(range) && is_as_strict(&range.guard));
        self.is_within(&wanted.keys, &strict.map(|range| range.guard.keys.clone()).collect())
    }

    /// Whether `protected` holds all keys of a range that the copy covers.
    fn is_within(&self, range: &Interval, protected: &KeySet) -> bool {
        !KeySet::from_iter([range.clone()]).without(protected).overlaps(&self.keys)
    }

    /// Whether a guard of the source keeps this key beyond the end of its lease.
    pub(super) fn was_guarded(&self, key: &[u8]) -> bool {
        self.source.guard_around(key).is_some()
    }

    /// Whether any inspected key had a guard in the source.
    pub(super) fn has_guarded_keys(&self) -> bool {
        !self.found.source_guards.is_empty()
    }

    pub(super) fn will_be_guarded(&self, key: &[u8]) -> bool {
        self.destination.guard_around(key).is_some()
    }

    /// Whether any inspected key has a guard in the destination.
    pub(super) const fn meets_guard(&self) -> bool {
        self.found.meets_guard
    }

    /// Removes the entries that the destination holds under a guard already, and would refuse. Returns their number.
    pub async fn remove_copied(&self, entries: &mut Vec<Entry>) -> Result<u64, Error> {
        let held = self.compare_guarded(entries).await?;
        Ok(entries.extract_if(.., |entry| held.get(&entry.key) == Some(&true)).count() as u64)
    }

    /// For each of the entries that the destination holds under a guard, whether it has the same value there.
    async fn compare_guarded(&self, entries: &[Entry]) -> Result<BTreeMap<Blob, bool>, Error> {
        let guard_of = |entry: &Entry| self.destination.guard_around(&entry.key).map(|range| &range.guard.keys.start);
        let mut held = BTreeMap::new();
        for run in entries.chunk_by(|one, next| guard_of(one) == guard_of(next)) {
            let Some((first, last)) = run.first().zip(run.last()).filter(|(first, _)| guard_of(first).is_some()) else { continue };
            let keys = Interval { start: first.key.clone(), end: Some([&*last.key, &[0]].concat().into()) };
            let mut scan = self.store.scan(keys, 0);
            while let Some(page) = scan.next().await? {
                for stored in page {
                    let position = run.binary_search_by(|entry| entry.key.cmp(&stored.key)).ok();
                    let Some(wanted) = position.and_then(|position| run.get(position)) else { continue };
                    let mut both = [stored, wanted.clone()];
                    self.store.open_where_possible(&mut both);
                    let [stored, wanted] = both;
                    held.insert(stored.key, stored.value == wanted.value);
                }
            }
        }
        Ok(held)
    }
}
