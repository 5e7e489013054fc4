//! The store's snapshot layout.
//!
//! Chunk 0 is a header, and one chunk follows for each bucket. Version 2 extends the header, and appends the chunks of the leases
//! and then those of the history. Version 3 extends the header again, and appends the chunks of access control and then
//! those of its map. Its buckets are empty once their entries have moved there. Version 4 extends the header once more, and
//! lets the history add chunks, which moves those after it. Version 5 adds the length of the register to the header, and its rows
//! to the map. Version 6 adds the version, the purged ranges and the recent use of the executor to the header.

use super::access::{ACCESS_CHUNKS, Access, AccessChunks};
use super::header::{Version3, WholeHeader};
use super::history::{FrozenHistory, History, RING_SLOTS};
use super::leases::{LEASE_CHUNKS, LeaseBuckets, Leases};
use super::state::{FIRST_REVISION, State};
use super::table::{Bucket, BucketTable, CowBuckets, MapTable, Storage};
use super::version::StoreVersion;
use pbft_chunkmap::{Chunk, FrozenMap};
use pbft_protocol::service::{RestoreError, Snapshot, read_chunk};
use std::cmp::Ordering;
use std::sync::Arc;

/// The index of a bucket's chunk.
pub(super) fn chunk_of(bucket: u32) -> u32 {
    bucket.saturating_add(1)
}

/// The index of the first chunk of each part.
#[derive(Clone, Copy)]
struct Layout {
    leases: u32,
    history: u32,
    access: u32,
    map: u32,
}

impl Layout {
    fn new(buckets: u32, history_slots: u32) -> Self {
        let leases = chunk_of(buckets);
        let history = leases.saturating_add(LEASE_CHUNKS);
        let access = history.saturating_add(history_slots);
        Self { leases, history, access, map: access.saturating_add(ACCESS_CHUNKS) }
    }

    fn of(state: &State) -> Self {
        Self::new(state.entries.buckets.buckets().count(), state.history.slot_count())
    }
}

/// A snapshot of the store. It shares each chunk's contents with the live store until they change.
pub(super) struct FrozenStore {
    version: StoreVersion,
    layout: Layout,
    header: WholeHeader,
    buckets: CowBuckets,
    leases: LeaseBuckets,
    history: FrozenHistory,
    access: AccessChunks,
    map: Option<FrozenMap>,
}

impl FrozenStore {
    pub(super) fn of(state: &State) -> Self {
        Self {
            version: state.version,
            layout: Layout::of(state),
            header: WholeHeader::of(state),
            buckets: state.entries.buckets.buckets().clone(),
            leases: state.leases.buckets().clone(),
            history: state.history.freeze(),
            access: state.access.chunks().clone(),
            map: state.entries.map.as_ref().and_then(MapTable::freeze),
        }
    }
}

impl Snapshot for FrozenStore {
    fn chunk_count(&self) -> u32 {
        match &self.map {
            Some(map) => self.layout.map.saturating_add(map.chunk_count()),
            None if self.version >= StoreVersion::V2 => self.layout.access,
            None => self.layout.leases,
        }
    }

    fn stored_chunk(&self, index: u32) -> Option<Chunk> {
        match index.checked_sub(self.layout.map) {
            Some(in_map) => Some(self.map.as_ref()?.chunk(in_map)),
            None => self.history.stored_chunk(index.checked_sub(self.layout.history)?),
        }
    }

    /// A stored chunk that cannot be read is returned empty, and so does not match its digest.
    fn chunk(&self, index: u32) -> Vec<u8> {
        if let Some(stored) = self.stored_chunk(index) {
            return read_chunk(index, stored).unwrap_or_default();
        }
        let Some(bucket) = index.checked_sub(1) else { return self.header.encode(self.version) };
        if let Some(number) = index.checked_sub(self.layout.access) {
            if self.version >= StoreVersion::V3 { self.access.chunk(number) } else { Vec::new() }
        } else if let Some(slot) = index.checked_sub(self.layout.history) {
            self.history.chunk(slot)
        } else if let Some(number) = index.checked_sub(self.layout.leases) {
            self.leases.chunk(number)
        } else {
            self.buckets.get(bucket).map(Bucket::encode).unwrap_or_default()
        }
    }
}

/// The chunks that may have changed since the last call, in ascending order.
pub(super) fn take_changed_chunks(state: &mut State) -> Vec<u32> {
    // The header of version 2 is changed by many commands that make no revision.
    let header = (std::mem::take(&mut state.is_revised) || state.version >= StoreVersion::V2).then_some(0);
    let mut changed: Vec<u32> =
        header.into_iter().chain(std::mem::take(&mut state.entries.buckets.changed).into_iter().map(chunk_of)).collect();
    let layout = Layout::of(state);
    if state.version >= StoreVersion::V2 {
        changed.extend(state.leases.changed_buckets().into_iter().map(|index| index.saturating_add(layout.leases)));
        changed.extend(state.history.changed_slots().into_iter().map(|slot| slot.saturating_add(layout.history)));
    }
    if state.version >= StoreVersion::V3 {
        changed.extend(state.access.changed_chunks().into_iter().map(|index| index.saturating_add(layout.access)));
    }
    changed.extend(state.entries.map.iter_mut().flat_map(MapTable::changed_chunks).map(|index| index.saturating_add(layout.map)));
    if state.history.take_growth() {
        changed.retain(|index| *index < layout.history);
        changed.extend(layout.history..FrozenStore::of(state).chunk_count());
    }
    changed
}

/// The first version whose snapshots have this many chunks.
fn version_with(chunks: usize, buckets: u32) -> Option<StoreVersion> {
    match chunks.cmp(&(Layout::new(buckets, RING_SLOTS).access as usize)) {
        Ordering::Less => (chunks == chunk_of(buckets) as usize).then_some(StoreVersion::V1),
        Ordering::Equal => Some(StoreVersion::V2),
        Ordering::Greater => Some(StoreVersion::V3),
    }
}

/// Decodes a snapshot of any version. Each chunk is dropped once decoded, so that the whole state is never in memory twice. Most
/// chunks of the map are not read.
pub(super) fn restore(mut chunks: Vec<Chunk>, count: u32, storage: &Storage) -> Result<State, RestoreError> {
    let refuse = |chunk: u32, reason: String| RestoreError { chunk, reason };
    let Some(version) = version_with(chunks.len(), count) else {
        return Err(refuse(0, format!("there are {} chunks; this store has a header and {count} buckets", chunks.len())));
    };
    let header = read_chunk(0, chunks.first().cloned().ok_or_else(|| refuse(0, "it is missing".to_owned()))?)?;
    let version = if version == StoreVersion::V3 { WholeHeader::version_from_3_on(&header) } else { version };
    let decoded = WholeHeader::decode(&header, version);
    let WholeHeader { base: header, version_2, version_3, version_4, version_5, version_6, version_7 } =
        decoded.map_err(|error| refuse(0, format!("the header has a {error}")))?;
    let layout = Layout::new(count, version_4.as_ref().map_or(RING_SLOTS, |added| added.history.slots));
    if version_4.is_some() && chunks.len() <= layout.access as usize {
        return Err(refuse(0, "the header gives the history more chunks than there are".to_owned()));
    }
    let map_chunks = chunks.split_off(chunks.len().min(layout.map as usize));
    let access_chunks = chunks.split_off(chunks.len().min(layout.access as usize));
    let history_chunks = chunks.split_off(chunks.len().min(layout.history as usize));
    let mut chunks = (0..).zip(chunks).skip(1).map(|(index, chunk)| read_chunk(index, chunk));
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
    state.register_entries = version_5.register_entries;
    if version >= StoreVersion::V2 {
        let leases = Leases::restore(chunks.collect::<Result<_, _>>()?);
        state.leases = leases.map_err(|reason| refuse(layout.leases, reason))?;
        state.paused_until = version_4.as_ref().map_or(0, |added| added.paused_until);
        let catalogue = version_4.map(|added| added.history);
        let history =
            History::restore(version_2.history, catalogue, &history_chunks, version.rules().is_on_disk, storage.is_programs);
        state.history = history.map_err(|reason| refuse(layout.history, reason))?;
        state.history.purged = version_6.purged;
        state.spare = version_6.spare;
        state.withdrawals = version_7.withdrawals;
        state.entries.buckets.stop_hashing_keys(version_2.open_bucket);
        state.clock = version_2.clock;
    }
    if version >= StoreVersion::V3 {
        let access =
            (layout.access..).zip(access_chunks).map(|(index, chunk)| read_chunk(index, chunk)).collect::<Result<_, _>>()?;
        state.access = Access::restore(access).map_err(|error| refuse(layout.access, format!("the accounts have a {error}")))?;
        let map = MapTable::open(storage, &map_chunks, in_map).map_err(|error| refuse(layout.map, error.to_string()))?;
        state.entries.map = Some(map);
        let Version3 { debts, correction, account_bytes, is_importing, entry_bytes } = version_3;
        state = State { debts, correction, account_bytes, is_importing, entry_bytes, ..state };
    }
    if version.rules().has_zones {
        state.entries.start_separating();
    }
    Ok(state)
}
