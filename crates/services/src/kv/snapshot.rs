//! The store's snapshot layout.
//!
//! Chunk 0 is a header, and one chunk follows for each bucket. Version 2 extends the header, and appends the chunks of the leases
//! and then those of the history. Version 3 extends the header again.

use super::bucket::Bucket;
use super::cow_buckets::CowBuckets;
use super::history::{Extent, HISTORY_CHUNKS, History, Log};
use super::leases::{LEASE_CHUNKS, LeaseBuckets, LeaseClock, Leases};
use super::state::{FIRST_REVISION, State, Version3};
use super::table::Table;
use pbft_message::codec;
use pbft_protocol::service::{RestoreError, Snapshot};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The number of chunks that version 2 adds.
const ADDED_CHUNKS: u32 = LEASE_CHUNKS + HISTORY_CHUNKS;

/// The index of a bucket's chunk.
pub(super) fn chunk_of(bucket: u32) -> u32 {
    bucket.saturating_add(1)
}

/// The contents of chunk 0 in version 1, and its start in version 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    /// The store's revision.
    pub(super) revision: u64,
    /// The number of keys.
    pub(super) keys: u64,
}

/// The rest of chunk 0 in version 2.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Extension {
    open_bucket: u32,
    history: Extent,
    clock: LeaseClock,
}

/// A snapshot of the store. It shares each chunk's contents with the live store until they change.
pub(super) struct FrozenStore {
    header: Header,
    buckets: CowBuckets,
    version_2: Option<(Extension, LeaseBuckets, Log)>,
    version_3: Option<Version3>,
}

impl FrozenStore {
    pub(super) fn of(state: &State) -> Self {
        Self {
            header: Header { revision: state.revision, keys: state.entries.len() as u64 },
            buckets: state.entries.buckets().clone(),
            version_2: state.entries.open.map(|open_bucket| {
                let extension = Extension { open_bucket, history: state.history.extent(), clock: state.clock };
                (extension, state.leases.buckets().clone(), state.history.log().clone())
            }),
            version_3: state.version_3.clone(),
        }
    }
}

impl Snapshot for FrozenStore {
    fn chunk_count(&self) -> u32 {
        chunk_of(self.buckets.count()).saturating_add(if self.version_2.is_some() { ADDED_CHUNKS } else { 0 })
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        match (index.checked_sub(1), index.checked_sub(chunk_of(self.buckets.count())), &self.version_2) {
            (None, _, None) => codec::encode(&self.header),
            (None, _, Some((extension, ..))) => match &self.version_3 {
                None => codec::encode(&(self.header, extension)),
                Some(version_3) => codec::encode(&(self.header, extension, version_3)),
            },
            (_, Some(added @ ..LEASE_CHUNKS), Some((_, leases, _))) => leases.chunk(added),
            (_, Some(added @ ..ADDED_CHUNKS), Some((_, _, log))) => log.chunk(added.saturating_sub(LEASE_CHUNKS)),
            (Some(bucket), ..) => self.buckets.get(bucket).map(Bucket::encode).unwrap_or_default(),
        }
    }
}

/// The chunks that may have changed since the last call, in ascending order.
pub(super) fn take_changed_chunks(state: &mut State) -> Vec<u32> {
    // The header of version 2 is changed by many commands that make no revision.
    let header = (std::mem::take(&mut state.is_revised) || state.has_commands()).then_some(0);
    let mut changed: Vec<u32> =
        header.into_iter().chain(std::mem::take(&mut state.entries.changed).into_iter().map(chunk_of)).collect();
    if state.has_commands() {
        let first = chunk_of(state.entries.buckets().count());
        let slots = state.history.changed_slots().into_iter().map(|slot| slot.saturating_add(LEASE_CHUNKS));
        changed.extend(state.leases.changed_buckets().into_iter().chain(slots).map(|added| added.saturating_add(first)));
    }
    changed
}

/// Decodes a snapshot of any version. Each chunk is dropped once decoded, so that the whole state is never in memory twice.
pub(super) fn restore(mut chunks: Vec<Vec<u8>>, count: u32) -> Result<State, RestoreError> {
    let refuse = |chunk: u32, reason: String| RestoreError { chunk, reason };
    let first_added = chunk_of(count);
    let has_commands = chunks.len() == first_added.saturating_add(ADDED_CHUNKS) as usize;
    if !has_commands && chunks.len() != first_added as usize {
        return Err(refuse(0, format!("there are {} chunks; this store has a header and {count} buckets", chunks.len())));
    }
    let mut leases = chunks.split_off(first_added as usize);
    let mut chunks = chunks.into_iter();
    let header = chunks.next().ok_or_else(|| refuse(0, "it is missing".to_owned()))?;
    let decoded: Result<(Header, Option<Extension>, Option<Version3>), _> = if has_commands {
        let version_2 = codec::decode(&header).map(|(header, extension)| (header, Some(extension), None));
        version_2.or_else(|_| codec::decode(&header).map(|(header, extension, added)| (header, Some(extension), Some(added))))
    } else {
        codec::decode(&header).map(|header| (header, None, None))
    };
    let (header, extension, version_3) = decoded.map_err(|error| refuse(0, format!("the header has a {error}")))?;
    if header.revision < FIRST_REVISION {
        return Err(refuse(0, format!("the revision is below {FIRST_REVISION}")));
    }
    let buckets = (0..count).zip(chunks).map(|(number, bytes)| {
        let bucket = Bucket::decode(&bytes, (!has_commands).then_some((number, count)), header.revision);
        bucket.map(Arc::new).map_err(|reason| refuse(chunk_of(number), reason))
    });
    let entries = Table::new(CowBuckets::of(&buckets.collect::<Result<Vec<_>, _>>()?));
    if entries.len() as u64 != header.keys {
        return Err(refuse(0, format!("the header counts {} keys, but the buckets hold {}", header.keys, entries.len())));
    }
    let mut state = State::new(header.revision, entries);
    if let Some(Extension { open_bucket, history, clock }) = extension {
        let history = History::restore(history, leases.split_off(LEASE_CHUNKS as usize));
        state.history = history.map_err(|reason| refuse(first_added.saturating_add(LEASE_CHUNKS), reason))?;
        state.leases = Leases::restore(leases).map_err(|reason| refuse(first_added, reason))?;
        state.entries.iter().for_each(|entry| state.leases.move_key(entry.key(), 0, entry.view().lease));
        (state.entries.open, state.clock, state.version_3) = (Some(open_bucket), clock, version_3);
    }
    Ok(state)
}
