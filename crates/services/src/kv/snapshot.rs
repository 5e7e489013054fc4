//! The store's snapshot layout.
//!
//! Chunk 0 is a header, and one chunk follows for each bucket. Version 2 extends the header, and appends the chunks of the leases
//! and then those of the history. Version 3 extends the header again, and appends the chunks of access control and then
//! those of its map. Its buckets are empty once their entries have moved there.

use super::access::{ACCESS_CHUNKS, Access, AccessChunks};
use super::history::{Extent, HISTORY_CHUNKS, History, Log};
use super::leases::{LEASE_CHUNKS, LeaseBuckets, LeaseClock, Leases};
use super::state::{FIRST_REVISION, State, Version3};
use super::table::{Bucket, BucketTable, CowBuckets, MapTable, Storage};
use pbft_chunkmap::{Chunk, FrozenMap};
use pbft_message::codec;
use pbft_protocol::service::{RestoreError, Snapshot, read_chunk};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The number of chunks that version 2 adds.
const ADDED_CHUNKS: u32 = LEASE_CHUNKS + HISTORY_CHUNKS;

/// The index of a bucket's chunk.
pub(super) fn chunk_of(bucket: u32) -> u32 {
    bucket.saturating_add(1)
}

/// The index of the first chunk that version 3 adds to a store with this many buckets.
fn first_access_chunk(buckets: u32) -> u32 {
    chunk_of(buckets).saturating_add(ADDED_CHUNKS)
}

fn first_map_chunk(buckets: u32) -> u32 {
    first_access_chunk(buckets).saturating_add(ACCESS_CHUNKS)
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
    /// The end of the header, with the bytes that the entries count towards the quota.
    version_3: Option<(Version3, u64)>,
    access: AccessChunks,
    map: Option<FrozenMap>,
}

impl FrozenStore {
    pub(super) fn of(state: &State) -> Self {
        Self {
            header: Header { revision: state.revision, keys: state.entries.len() },
            buckets: state.entries.buckets.buckets().clone(),
            version_2: state.entries.buckets.open.map(|open_bucket| {
                let extension = Extension { open_bucket, history: state.history.extent(), clock: state.clock };
                (extension, state.leases.buckets().clone(), state.history.log().clone())
            }),
            version_3: state.version_3.clone().map(|version_3| (version_3, state.entry_bytes)),
            access: state.access.chunks().clone(),
            map: state.entries.map.as_ref().and_then(MapTable::freeze),
        }
    }
}

impl Snapshot for FrozenStore {
    fn chunk_count(&self) -> u32 {
        let added = if self.version_2.is_some() { ADDED_CHUNKS } else { 0 };
        let in_version_3 = self.map.as_ref().map_or(0, |map| map.chunk_count().saturating_add(ACCESS_CHUNKS));
        chunk_of(self.buckets.count()).saturating_add(added).saturating_add(in_version_3)
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        let (map, (.., history)) = self.map.as_ref().zip(self.version_2.as_ref())?;
        match index.checked_sub(first_map_chunk(self.buckets.count())) {
            Some(in_map) => Some(map.chunk(in_map)),
            None if index >= first_access_chunk(self.buckets.count()) => None,
            None => history.stored_chunk(index.checked_sub(chunk_of(self.buckets.count()).saturating_add(LEASE_CHUNKS))?),
        }
    }

    /// A stored chunk that cannot be read is returned empty, and so does not match its digest.
    fn chunk(&self, index: u32) -> Vec<u8> {
        if let Some(stored) = self.stored_chunk(index) {
            return read_chunk(index, stored).unwrap_or_default();
        }
        match (index.checked_sub(1), index.checked_sub(chunk_of(self.buckets.count())), &self.version_2) {
            (None, _, None) => codec::encode(&self.header),
            (None, _, Some((extension, ..))) => match &self.version_3 {
                None => codec::encode(&(self.header, extension)),
                Some(version_3) => codec::encode(&(self.header, extension, version_3)),
            },
            (_, Some(added @ ..LEASE_CHUNKS), Some((_, leases, _))) => leases.chunk(added),
            (_, Some(added @ ..ADDED_CHUNKS), Some((_, _, log))) => log.chunk(added.saturating_sub(LEASE_CHUNKS)),
            (_, Some(added), _) if self.version_3.is_some() => self.access.chunk(added.saturating_sub(ADDED_CHUNKS)),
            (Some(bucket), ..) => self.buckets.get(bucket).map(Bucket::encode).unwrap_or_default(),
        }
    }
}

/// The chunks that may have changed since the last call, in ascending order.
pub(super) fn take_changed_chunks(state: &mut State) -> Vec<u32> {
    // The header of version 2 is changed by many commands that make no revision.
    let header = (std::mem::take(&mut state.is_revised) || state.has_commands()).then_some(0);
    let mut changed: Vec<u32> =
        header.into_iter().chain(std::mem::take(&mut state.entries.buckets.changed).into_iter().map(chunk_of)).collect();
    if state.has_commands() {
        let first = chunk_of(state.entries.buckets.buckets().count());
        let slots = state.history.changed_slots().into_iter().map(|slot| slot.saturating_add(LEASE_CHUNKS));
        changed.extend(state.leases.changed_buckets().into_iter().chain(slots).map(|added| added.saturating_add(first)));
    }
    if state.version_3.is_some() {
        let first = first_access_chunk(state.entries.buckets.buckets().count());
        changed.extend(state.access.changed_chunks().into_iter().map(|index| index.saturating_add(first)));
    }
    let first = first_map_chunk(state.entries.buckets.buckets().count());
    changed.extend(state.entries.map.iter_mut().flat_map(MapTable::changed_chunks).map(|index| index.saturating_add(first)));
    changed
}

/// The contents of chunk 0, with the parts that later versions add.
type WholeHeader = (Header, Option<Extension>, Option<(Version3, u64)>);

fn decode_header(bytes: &[u8], has_commands: bool, has_map: bool) -> Result<WholeHeader, codec::DecodeError> {
    match (has_commands, has_map) {
        (false, _) => codec::decode(bytes).map(|header| (header, None, None)),
        (true, false) => codec::decode(bytes).map(|(header, extension)| (header, Some(extension), None)),
        (true, true) => codec::decode(bytes).map(|(header, extension, added)| (header, Some(extension), Some(added))),
    }
}

/// Decodes a snapshot of any version. Each chunk is dropped once decoded, so that the whole state is never in memory twice. Most
/// chunks of the map are not read.
pub(super) fn restore(mut chunks: Vec<Chunk>, count: u32, storage: &Storage) -> Result<State, RestoreError> {
    let refuse = |chunk: u32, reason: String| RestoreError { chunk, reason };
    let (first_added, first_of_access, first_of_map) = (chunk_of(count), first_access_chunk(count), first_map_chunk(count));
    let has_commands = chunks.len() >= first_of_access as usize;
    if !has_commands && chunks.len() != first_added as usize {
        return Err(refuse(0, format!("there are {} chunks; this store has a header and {count} buckets", chunks.len())));
    }
    let map_chunks = chunks.split_off(chunks.len().min(first_of_map as usize));
    let access_chunks = chunks.split_off(chunks.len().min(first_of_access as usize));
    let history_chunks = chunks.split_off(chunks.len().min(first_added.saturating_add(LEASE_CHUNKS) as usize));
    let mut chunks = (0..).zip(chunks).map(|(index, chunk)| read_chunk(index, chunk));
    let header = chunks.next().ok_or_else(|| refuse(0, "it is missing".to_owned()))??;
    let decoded = decode_header(&header, has_commands, !access_chunks.is_empty());
    let (header, extension, version_3) = decoded.map_err(|error| refuse(0, format!("the header has a {error}")))?;
    if header.revision < FIRST_REVISION {
        return Err(refuse(0, format!("the revision is below {FIRST_REVISION}")));
    }
    let buckets = (0..count).zip(&mut chunks).map(|(number, bytes)| {
        let bucket = Bucket::decode(&bytes?, (!has_commands).then_some((number, count)), header.revision);
        bucket.map(Arc::new).map_err(|reason| refuse(chunk_of(number), reason))
    });
    let entries = BucketTable::new(CowBuckets::of(&buckets.collect::<Result<Vec<_>, _>>()?));
    let Some(in_map) = header.keys.checked_sub(entries.len() as u64).filter(|rest| *rest == 0 || version_3.is_some()) else {
        return Err(refuse(0, format!("the header counts {} keys, but the buckets hold {}", header.keys, entries.len())));
    };
    let mut state = State::new(header.revision, entries);
    if let Some(Extension { open_bucket, history, clock }) = extension {
        let leases = Leases::restore(chunks.collect::<Result<_, _>>()?);
        state.leases = leases.map_err(|reason| refuse(first_added, reason))?;
        let history = History::restore(history, history_chunks, version_3.is_some());
        state.history = history.map_err(|reason| refuse(first_added.saturating_add(LEASE_CHUNKS), reason))?;
        (state.entries.buckets.open, state.clock) = (Some(open_bucket), clock);
    }
    if let Some((version_3, entry_bytes)) = version_3 {
        let access =
            (first_of_access..).zip(access_chunks).map(|(index, chunk)| read_chunk(index, chunk)).collect::<Result<_, _>>()?;
        state.access = Access::restore(access).map_err(|error| refuse(first_of_access, format!("the accounts have a {error}")))?;
        let map = MapTable::open(storage, &map_chunks, in_map).map_err(|error| refuse(first_of_map, error.to_string()))?;
        (state.entries.map, state.version_3, state.entry_bytes) = (Some(map), Some(version_3), entry_bytes);
    }
    Ok(state)
}
