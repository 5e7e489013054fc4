//! The store's snapshot layout.
//!
//! Chunk 0 is a header, and one chunk follows for each bucket. Version 2 extends the header, and appends the chunks of the leases
//! and then those of the history. Version 3 extends the header again, and appends the chunks of access control and then
//! those of its map. Its buckets are empty once their entries have moved there. Version 4 adds a tag to the header.

use super::access::{ACCESS_CHUNKS, Access, AccessChunks};
use super::header::{Version3, WholeHeader};
use super::history::{HISTORY_CHUNKS, History, Log};
use super::leases::{LEASE_CHUNKS, LeaseBuckets, Leases};
use super::state::{FIRST_REVISION, State};
use super::table::{Bucket, BucketTable, CowBuckets, MapTable, Storage};
use super::version::StoreVersion;
use pbft_chunkmap::{Chunk, FrozenMap};
use pbft_protocol::service::{RestoreError, Snapshot, read_chunk};
use std::cmp::Ordering;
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

/// A snapshot of the store. It shares each chunk's contents with the live store until they change.
pub(super) struct FrozenStore {
    version: StoreVersion,
    header: WholeHeader,
    buckets: CowBuckets,
    leases: LeaseBuckets,
    history: Log,
    access: AccessChunks,
    map: Option<FrozenMap>,
}

impl FrozenStore {
    pub(super) fn of(state: &State) -> Self {
        Self {
            version: state.version,
            header: WholeHeader::of(state),
            buckets: state.entries.buckets.buckets().clone(),
            leases: state.leases.buckets().clone(),
            history: state.history.log().clone(),
            access: state.access.chunks().clone(),
            map: state.entries.map.as_ref().and_then(MapTable::freeze),
        }
    }
}

impl Snapshot for FrozenStore {
    fn chunk_count(&self) -> u32 {
        let added = if self.version >= StoreVersion::V2 { ADDED_CHUNKS } else { 0 };
        let in_version_3 = self.map.as_ref().map_or(0, |map| map.chunk_count().saturating_add(ACCESS_CHUNKS));
        chunk_of(self.buckets.count()).saturating_add(added).saturating_add(in_version_3)
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        let map = self.map.as_ref()?;
        match index.checked_sub(first_map_chunk(self.buckets.count())) {
            Some(in_map) => Some(map.chunk(in_map)),
            None if index >= first_access_chunk(self.buckets.count()) => None,
            None => self.history.stored_chunk(index.checked_sub(chunk_of(self.buckets.count()).saturating_add(LEASE_CHUNKS))?),
        }
    }

    /// A stored chunk that cannot be read is returned empty, and so does not match its digest.
    fn chunk(&self, index: u32) -> Vec<u8> {
        if let Some(stored) = self.stored_chunk(index) {
            return read_chunk(index, stored).unwrap_or_default();
        }
        let Some(bucket) = index.checked_sub(1) else { return self.header.encode(self.version) };
        match bucket.checked_sub(self.buckets.count()) {
            None => self.buckets.get(bucket).map(Bucket::encode).unwrap_or_default(),
            Some(added @ ..LEASE_CHUNKS) => self.leases.chunk(added),
            Some(added @ ..ADDED_CHUNKS) => self.history.chunk(added.saturating_sub(LEASE_CHUNKS)),
            Some(added) if self.version >= StoreVersion::V3 => self.access.chunk(added.saturating_sub(ADDED_CHUNKS)),
            Some(_) => Vec::new(),
        }
    }
}

/// The chunks that may have changed since the last call, in ascending order.
pub(super) fn take_changed_chunks(state: &mut State) -> Vec<u32> {
    // The header of version 2 is changed by many commands that make no revision.
    let header = (std::mem::take(&mut state.is_revised) || state.version >= StoreVersion::V2).then_some(0);
    let mut changed: Vec<u32> =
        header.into_iter().chain(std::mem::take(&mut state.entries.buckets.changed).into_iter().map(chunk_of)).collect();
    if state.version >= StoreVersion::V2 {
        let first = chunk_of(state.entries.buckets.buckets().count());
        let slots = state.history.changed_slots().into_iter().map(|slot| slot.saturating_add(LEASE_CHUNKS));
        changed.extend(state.leases.changed_buckets().into_iter().chain(slots).map(|added| added.saturating_add(first)));
    }
    if state.version >= StoreVersion::V3 {
        let first = first_access_chunk(state.entries.buckets.buckets().count());
        changed.extend(state.access.changed_chunks().into_iter().map(|index| index.saturating_add(first)));
    }
    let first = first_map_chunk(state.entries.buckets.buckets().count());
    changed.extend(state.entries.map.iter_mut().flat_map(MapTable::changed_chunks).map(|index| index.saturating_add(first)));
    changed
}

/// The first version whose snapshots have this many chunks.
fn version_with(chunks: usize, buckets: u32) -> Option<StoreVersion> {
    match chunks.cmp(&(first_access_chunk(buckets) as usize)) {
        Ordering::Less => (chunks == chunk_of(buckets) as usize).then_some(StoreVersion::V1),
        Ordering::Equal => Some(StoreVersion::V2),
        Ordering::Greater => Some(StoreVersion::V3),
    }
}

/// Decodes a snapshot of any version. Each chunk is dropped once decoded, so that the whole state is never in memory twice. Most
/// chunks of the map are not read.
pub(super) fn restore(mut chunks: Vec<Chunk>, count: u32, storage: &Storage) -> Result<State, RestoreError> {
    let refuse = |chunk: u32, reason: String| RestoreError { chunk, reason };
    let (first_added, first_of_access, first_of_map) = (chunk_of(count), first_access_chunk(count), first_map_chunk(count));
    let Some(version) = version_with(chunks.len(), count) else {
        return Err(refuse(0, format!("there are {} chunks; this store has a header and {count} buckets", chunks.len())));
    };
    let map_chunks = chunks.split_off(chunks.len().min(first_of_map as usize));
    let access_chunks = chunks.split_off(chunks.len().min(first_of_access as usize));
    let history_chunks = chunks.split_off(chunks.len().min(first_added.saturating_add(LEASE_CHUNKS) as usize));
    let mut chunks = (0..).zip(chunks).map(|(index, chunk)| read_chunk(index, chunk));
    let header = chunks.next().ok_or_else(|| refuse(0, "it is missing".to_owned()))??;
    let is_tagged = version == StoreVersion::V3 && WholeHeader::decode(&header, StoreVersion::V4).is_ok();
    let version = if is_tagged { StoreVersion::V4 } else { version };
    let decoded = WholeHeader::decode(&header, version);
    let WholeHeader { base: header, version_2, version_3 } =
        decoded.map_err(|error| refuse(0, format!("the header has a {error}")))?;
    if header.revision < FIRST_REVISION {
        return Err(refuse(0, format!("the revision is below {FIRST_REVISION}")));
    }
    let buckets = (0..count).zip(&mut chunks).map(|(number, bytes)| {
        let bucket = Bucket::decode(&bytes?, (version == StoreVersion::V1).then_some((number, count)), header.revision);
        bucket.map(Arc::new).map_err(|reason| refuse(chunk_of(number), reason))
    });
    let entries = BucketTable::new(CowBuckets::of(&buckets.collect::<Result<Vec<_>, _>>()?));
    let Some(in_map) = header.keys.checked_sub(entries.len() as u64).filter(|rest| *rest == 0 || version.rules().is_on_disk) else {
        return Err(refuse(0, format!("the header counts {} keys, but the buckets hold {}", header.keys, entries.len())));
    };
    let mut state = State::new(header.revision, entries);
    state.version = version;
    if version >= StoreVersion::V2 {
        let leases = Leases::restore(chunks.collect::<Result<_, _>>()?);
        state.leases = leases.map_err(|reason| refuse(first_added, reason))?;
        let history = History::restore(version_2.history, history_chunks, version.rules().is_on_disk);
        state.history = history.map_err(|reason| refuse(first_added.saturating_add(LEASE_CHUNKS), reason))?;
        state.entries.buckets.stop_hashing_keys(version_2.open_bucket);
        state.clock = version_2.clock;
    }
    if version >= StoreVersion::V3 {
        let access =
            (first_of_access..).zip(access_chunks).map(|(index, chunk)| read_chunk(index, chunk)).collect::<Result<_, _>>()?;
        state.access = Access::restore(access).map_err(|error| refuse(first_of_access, format!("the accounts have a {error}")))?;
        let map = MapTable::open(storage, &map_chunks, in_map).map_err(|error| refuse(first_of_map, error.to_string()))?;
        state.entries.map = Some(map);
        let Version3 { debts, correction, account_bytes, is_importing, entry_bytes } = version_3;
        state = State { debts, correction, account_bytes, is_importing, entry_bytes, ..state };
    }
    Ok(state)
}
