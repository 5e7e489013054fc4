//! Reads the entries of a lost cluster's store in the order of their keys.

use super::outcome::LoadError;
use crate::protection::Protection;
use pbft_message::ServiceParameters;
use pbft_protocol::service::{OnDisk, Service};
use pbft_services::kv::{Entry, KeyValueStore, RangeResult};

/// A lost cluster's store.
pub struct LostStore {
    store: KeyValueStore,
}

/// Consecutive entries of a lost store.
pub struct Page {
    /// The entries that do not expire.
    pub lasting: Vec<Entry>,
    /// The entries that would have ended with their lease.
    pub leased: Vec<Entry>,
    /// The start of the next page, if there is one.
    pub next: Option<Vec<u8>>,
}

impl LostStore {
    /// Takes the state of `lost`, which has these `limits`.
    pub fn new(lost: KeyValueStore, limits: &ServiceParameters) -> Result<Self, LoadError> {
        let state = lost.snapshot();
        drop(lost);
        let chunks = (0..state.chunk_count()).map(|index| state.handle(index)).collect();
        drop(state);
        // A page continues after a key by appending a byte to it.
        let max_key_bytes = limits.max_key_bytes.saturating_add(1);
        let mut store = KeyValueStore::new(&ServiceParameters { max_key_bytes, ..limits.clone() });
        store.restore_stored(chunks)?;
        Ok(Self { store })
    }

    pub fn has_permanent_records(&self) -> bool {
        self.store.has_permanent_records()
    }

    pub fn protection(&self) -> Protection {
        let (policy, needs_login) = self.store.policy_and_logins();
        Protection::new(policy, &needs_login)
    }

    /// Reads one page of entries from `start`.
    pub fn page(&mut self, start: &[u8]) -> Result<Page, LoadError> {
        // The lost cluster's limits guarantee that at least one entry fits.
        let RangeResult { entries, more, .. } = self.store.page(start).ok_or(LoadError::Unreadable)?;
        let next = entries.last().filter(|_| more).map(|last| [&last.key[..], &[0]].concat());
        let (leased, lasting) = entries.into_iter().partition(|entry| self.store.will_expire(entry));
        Ok(Page { lasting, leased, next })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::Blob;
    use pbft_services::kv::Operation;

    #[test]
    fn keys_of_maximum_length_are_read_page_by_page() {
        let limits = ServiceParameters { max_key_bytes: 2, max_range_entries: 1, ..ServiceParameters::default() };
        let mut store = KeyValueStore::new(&limits);
        for key in ["aa", "bb", "cc"] {
            store.apply(&Operation::put(key, "value"), limits.max_result_bytes);
        }
        let mut lost = LostStore::new(store, &limits).unwrap();
        let mut keys = Vec::new();
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            let page = lost.page(&start).unwrap();
            keys.extend(page.lasting.into_iter().map(|entry| entry.key));
            next = page.next;
        }
        assert_eq!(keys, ["aa", "bb", "cc"].map(|key| Blob::from(key.as_bytes())));
    }
}
