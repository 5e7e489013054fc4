//! One watcher's events for about one response. It refers to the revisions that all watchers share, and copies no event.

use crate::limits::WATCH_RESPONSE_BYTES;
use pbft_services::kv::{Event, Revision};
use std::ops::Range;
use std::sync::Arc;

/// The events of a watcher's keys in whole revisions.
pub struct Batch {
    pub parts: Vec<Part>,
    /// The first revision that the batch does not cover.
    pub end: u64,
    /// The memory of the revisions that it keeps alive, with the events of other keys.
    bytes: usize,
}

/// Consecutive events of one revision.
pub struct Part {
    pub revision: Arc<Revision>,
    pub indexes: Range<usize>,
}

impl Batch {
    pub const fn empty(end: u64) -> Self {
        Self { parts: Vec::new(), end, bytes: 0 }
    }

    /// Adds the next event, whose revision takes `bytes`. If that revision does not fit, the batch ends before it.
    pub fn add(&mut self, revision: &Arc<Revision>, bytes: usize, index: usize) {
        if revision.revision >= self.end {
            return;
        }
        let indexes = index..index.saturating_add(1);
        match self.parts.last_mut() {
            Some(last) if Arc::ptr_eq(&last.revision, revision) => {
                if last.indexes.end == index {
                    last.indexes.end = indexes.end;
                    return;
                }
            }
            Some(_) if self.bytes.saturating_add(bytes) > WATCH_RESPONSE_BYTES => {
                self.end = revision.revision;
                return;
            }
            _ => self.bytes = self.bytes.saturating_add(bytes),
        }
        self.parts.push(Part { revision: revision.clone(), indexes });
    }

    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.parts.iter().flat_map(Part::events)
    }
}

impl Part {
    pub fn whole(revision: Revision) -> Self {
        Self { indexes: 0..revision.events.len(), revision: Arc::new(revision) }
    }

    pub fn events(&self) -> &[Event] {
        self.revision.events.get(self.indexes.clone()).unwrap_or_default()
    }
}
