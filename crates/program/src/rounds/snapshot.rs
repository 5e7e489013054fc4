//! The chunks of a program's state in format 2.
//!
//! | chunk | contents |
//! |---|---|
//! | 0 | the format and a number n, as 4 little-endian bytes each, and then the encoded [`State`] |
//! | 1 to n | during the migration, the chunks of format 1 |
//! | the rest | the chunks of the store |

use super::Executor;
use super::state::{FORMAT, State};
use crate::format_1;
use pbft_chunkmap::Chunk;
use pbft_message::codec;
use pbft_protocol::service::{OnDisk, RestoreError, Service, Snapshot, read_chunk};
use std::sync::Arc;

struct Frozen {
    state: State,
    old: Option<Arc<dyn Snapshot>>,
    store: Arc<dyn Snapshot>,
}

impl Frozen {
    fn old_chunks(&self) -> u32 {
        self.old.as_ref().map_or(0, |old| old.chunk_count())
    }

    /// The snapshot that has a chunk other than the first, and the chunk's index in it.
    fn locate(&self, index: u32) -> Option<(&dyn Snapshot, u32)> {
        let index = index.checked_sub(1)?;
        match index.checked_sub(self.old_chunks()) {
            Some(index) => Some((&*self.store, index)),
            None => Some((self.old.as_deref()?, index)),
        }
    }
}

impl Snapshot for Frozen {
    fn chunk_count(&self) -> u32 {
        self.old_chunks().saturating_add(self.store.chunk_count()).saturating_add(1)
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        match self.locate(index) {
            Some((snapshot, index)) => snapshot.chunk(index),
            None => codec::encode(&(FORMAT, self.old_chunks(), &self.state)),
        }
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        let (snapshot, index) = self.locate(index)?;
        snapshot.stored_chunk(index)
    }
}

impl Executor {
    pub fn snapshot(&self) -> Arc<dyn Snapshot> {
        let old = self.old.as_ref().map(format_1::State::snapshot);
        Arc::new(Frozen { state: self.state.clone(), old, store: self.store.snapshot() })
    }

    pub fn changed_chunks(&mut self) -> Vec<u32> {
        let of_store = self.store.changed_chunks();
        if std::mem::take(&mut self.has_moved_chunks) {
            return (0..self.snapshot().chunk_count()).collect();
        }
        let start = self.old.as_ref().map_or(0, |old| old.snapshot().chunk_count()).saturating_add(1);
        std::iter::once(0).chain(of_store.into_iter().map(|index| index.saturating_add(start))).collect()
    }

    /// Replaces the state. `empty` becomes the state of format 1, if the chunks have one.
    pub fn restore(&mut self, mut chunks: Vec<Chunk>, mut empty: format_1::State) -> Result<(), RestoreError> {
        let refuse = |reason: String| RestoreError { chunk: 0, reason };
        let header = read_chunk(0, chunks.first().cloned().ok_or_else(|| refuse("it is missing".to_owned()))?)?;
        let (_format, old_chunks, state): (u32, u32, State) = codec::decode(&header).map_err(|error| refuse(error.to_string()))?;
        let store_chunks = chunks.split_off((old_chunks as usize).saturating_add(1).min(chunks.len()));
        self.old = match chunks.get(1..) {
            None | Some([]) => None,
            Some(old) => {
                empty.restore(old)?;
                Some(empty)
            }
        };
        self.store.restore_stored(store_chunks)?;
        self.state = state;
        self.failure = None;
        self.has_moved_chunks = false;
        self.recent.forget_rounds();
        Ok(())
    }
}
