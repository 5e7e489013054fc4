//! A bounded list of clients' queries that cannot be answered yet (R19).

use std::collections::VecDeque;
use std::time::Duration;

/// Items with their askers, oldest first. At a limit, a new item displaces the oldest.
#[derive(Debug)]
pub(crate) struct WaitingList<A, T> {
    /// Each item with its time of arrival.
    items: VecDeque<(Duration, A, T)>,
    max_items: usize,
    max_per_asker: usize,
    max_wait: Duration,
}

impl<A, T> WaitingList<A, T> {
    pub const fn new(max_items: usize, max_per_asker: usize, max_wait: Duration) -> Self {
        Self { items: VecDeque::new(), max_items, max_per_asker, max_wait }
    }
}

impl<A: Copy + PartialEq, T> WaitingList<A, T> {
    pub fn push(&mut self, now: Duration, asker: A, item: T) {
        let is_own = |(_, other, _): &(Duration, A, T)| *other == asker;
        if self.items.iter().filter(|item| is_own(item)).count() >= self.max_per_asker {
            self.items.iter().position(is_own).and_then(|oldest| self.items.remove(oldest));
        } else if self.items.len() >= self.max_items {
            self.items.pop_front();
        }
        self.items.push_back((now, asker, item));
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.items.iter().map(|(.., item)| item)
    }

    /// Drops the expired items, and those for which `keep` returns `false`.
    pub fn retain(&mut self, now: Duration, mut keep: impl FnMut(A, &mut T) -> bool) {
        self.items.retain_mut(|(since, asker, item)| keep(*asker, item) && now.saturating_sub(*since) < self.max_wait);
    }

    /// Drops the expired items, and takes the oldest that is ready.
    pub fn take_first(&mut self, now: Duration, is_ready: impl Fn(&T) -> bool) -> Option<(A, T)> {
        while self.items.pop_front_if(|(since, ..)| now.saturating_sub(*since) >= self.max_wait).is_some() {}
        let (_, asker, item) = self.items.remove(self.items.iter().position(|(.., item)| is_ready(item))?)?;
        Some((asker, item))
    }
}
