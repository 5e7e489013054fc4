//! [`Queue`], the layout of the keys of a lock or an election.

use pbft_services::kv::{KeyRange, LeaseId, Range, Sort, SortField, Ticket};

/// The contenders for one name, in the layout that etcd's clients use.
///
/// Each contender creates the key `NAME/<lease id in hex>` under its lease. The key with the lowest create revision holds the lock,
/// and every other contender waits for the deletion of the key before its own.
#[derive(Clone, Debug)]
pub struct Queue(KeyRange);

impl Queue {
    /// The queue of a lock or an election.
    pub fn new(name: &[u8]) -> Self {
        Self(KeyRange::prefix([name, b"/"].concat()))
    }

    /// The keys of all contenders.
    pub fn keys(&self) -> KeyRange {
        self.0.clone()
    }

    /// The key of the contender with this lease.
    pub fn key_of(&self, lease: LeaseId) -> Vec<u8> {
        [&*self.0.start, format!("{lease:x}").as_bytes()].concat()
    }

    /// The read of the holder's entry.
    pub fn first(&self) -> Range {
        Range { limit: 1, sort: Some(Sort { field: SortField::CreateRevision, descending: false }), ..Range::new(self.keys()) }
    }

    /// The read of the key that is directly before the one that `create_revision` created.
    pub fn predecessor(&self, create_revision: u64) -> Range {
        Ticket::predecessor(self.keys(), create_revision)
    }
}
