//! A bounded list of clients' queries that cannot be answered yet (R19).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// In a full list, an asker with this many items displaces no other asker of its account.
const SHARE_OF_FULL_LIST: usize = 32;

/// Those who share a turn: all askers of an account, or one asker if there is no policy (R28).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Party<A> {
    Asker(A),
    Account(u8),
}

impl<A> Party<A> {
    pub fn of(asker: A, account: Option<u8>) -> Self {
        account.map_or(Self::Asker(asker), Self::Account)
    }
}

#[derive(Debug)]
struct Entry<A, T> {
    arrival: Duration,
    asker: A,
    account: Option<u8>,
    item: T,
}

/// Items with their askers, oldest first unless they are sorted. In a full list, a new item displaces the oldest of the
/// account that has the most (R28), or of its own asker if that exceeds its share.
#[derive(Debug)]
pub(crate) struct WaitingList<A, T> {
    entries: VecDeque<Entry<A, T>>,
    max_items: usize,
    max_per_asker: usize,
    max_wait: Duration,
}

impl<A, T> WaitingList<A, T> {
    pub const fn new(max_items: usize, max_per_asker: usize, max_wait: Duration) -> Self {
        Self { entries: VecDeque::new(), max_items, max_per_asker, max_wait }
    }
}

impl<A: Copy + PartialEq, T> WaitingList<A, T> {
    pub fn push(&mut self, now: Duration, asker: A, account: Option<u8>, item: T) {
        let own = self.entries.iter().filter(|entry| entry.asker == asker).count();
        if own >= self.max_per_asker {
            self.displace(|entry| entry.asker == asker);
        } else if self.entries.len() >= self.max_items {
            let largest = self.largest_account();
            let exceeds_share = account == largest && own >= SHARE_OF_FULL_LIST;
            self.displace(|entry| if exceeds_share { entry.asker == asker } else { entry.account == largest });
        }
        self.entries.push_back(Entry { arrival: now, asker, account, item });
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().map(|entry| &entry.item)
    }

    /// Drops the expired items, and those for which `keep` returns `false`.
    pub fn retain(&mut self, now: Duration, mut keep: impl FnMut(A, &mut T) -> bool) {
        self.entries.retain_mut(|entry| keep(entry.asker, &mut entry.item) && now.saturating_sub(entry.arrival) < self.max_wait);
    }

    /// Drops the expired items, and takes the oldest that is ready.
    pub fn take_first(&mut self, now: Duration, is_ready: impl Fn(&T) -> bool) -> Option<(A, T)> {
        while self.entries.pop_front_if(|entry| now.saturating_sub(entry.arrival) >= self.max_wait).is_some() {}
        self.remove_oldest(|entry| is_ready(&entry.item)).map(|entry| (entry.asker, entry.item))
    }

    /// Changes the order in which the items are visited.
    pub fn sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.entries.make_contiguous().sort_by_key(|entry| key(&entry.item));
    }

    fn displace(&mut self, is_candidate: impl Fn(&Entry<A, T>) -> bool) {
        let oldest = self.entries.iter().filter(|entry| is_candidate(entry)).map(|entry| entry.arrival).min();
        self.remove_oldest(|entry| is_candidate(entry) && Some(entry.arrival) == oldest);
    }

    fn remove_oldest(&mut self, is_wanted: impl Fn(&Entry<A, T>) -> bool) -> Option<Entry<A, T>> {
        self.entries.remove(self.entries.iter().position(is_wanted)?)
    }

    fn largest_account(&self) -> Option<u8> {
        let mut counts: BTreeMap<Option<u8>, usize> = BTreeMap::new();
        for entry in &self.entries {
            let count = counts.entry(entry.account).or_default();
            *count = count.saturating_add(1);
        }
        counts.into_iter().max_by_key(|(_, count)| *count)?.0
    }
}
