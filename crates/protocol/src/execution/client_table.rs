//! The replicated table of clients and their recent requests, which makes execution exactly-once (R8).

use super::client_chunk::{ClientTableError, decode_bucket, encode_bucket};
use super::client_entry::{Bucket, CLIENT_CHUNKS, Entry, Remembered, Requests, bucket_of};
use super::limits::MAX_CHUNK_BYTES;
use super::result_cache::{Cached, ResultCache};
use super::window::{RequestWindow, is_too_old};
use crate::service::{PolicySummary, ResultFilter, Snapshot};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{
    ClientEntry, ClientId, ClientRole, ClientStatus, Genesis, Parameters, RequestRefusal, RequestState, SequenceNumber, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// No clock reaches this timestamp. One stray request above it must not use up the client's remaining timestamps.
const MAX_PLAUSIBLE_TIMESTAMP: Timestamp = Timestamp(u64::MAX / 2);

/// The non-empty buckets by index. In most clusters nearly all buckets are empty.
type Buckets = BTreeMap<u32, Arc<Bucket>>;

/// The authorised clients, each with its W (`requests_in_flight`) highest executed timestamps (R8). The table is replicated state:
/// it contains no view or replica id, and equal histories give equal bytes.
///
/// It is copy-on-write: a snapshot shares all buckets and clients that have not changed since.
#[derive(Clone, Debug)]
pub(crate) struct ClientTable {
    requests_in_flight: usize,
    max_cached_bytes: usize,
    buckets: Buckets,
    cached: ResultCache,
    /// The owner of each transport key.
    by_transport_key: BTreeMap<PublicKey, ClientId>,
    /// The buckets changed since the last call of [`changed_chunks`](Self::changed_chunks).
    changed: BTreeSet<u32>,
}

/// The way in which execution treats an ordered request (R8).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision<'a> {
    /// The request is new. It runs if the client's role allows it, and is recorded either way.
    Execute,
    /// The request is a duplicate of this earlier one.
    Remembered(&'a Remembered),
    /// The request has no effect and is not recorded.
    Refused(RequestRefusal),
}

impl ClientTable {
    /// The initial table: the clients and operators of the genesis, with no executed requests.
    pub(crate) fn new(genesis: &Genesis) -> Self {
        let mut table = Self::from_buckets(genesis, Vec::new());
        for ClientEntry { signing_key, transport_key } in &genesis.clients {
            table.put(*signing_key, ClientStatus::Client { transport_key: *transport_key, role: ClientRole::Write });
        }
        for ClientEntry { signing_key, transport_key } in &genesis.operators {
            table.put(*signing_key, ClientStatus::Operator { transport_key: *transport_key });
        }
        table.changed.clear();
        table
    }

    /// Decodes a table from its chunks.
    pub(crate) fn restore(genesis: &Genesis, chunks: &[Vec<u8>]) -> Result<Self, ClientTableError> {
        if u32::try_from(chunks.len()) != Ok(CLIENT_CHUNKS) {
            return Err(ClientTableError::ChunkCount { found: chunks.len() });
        }
        let limit = genesis.parameters.requests_in_flight;
        let buckets: Result<_, _> = (0..).zip(chunks).map(|(chunk, bytes)| decode_bucket(chunk, bytes, limit)).collect();
        Ok(Self::from_buckets(genesis, buckets?))
    }

    fn from_buckets(genesis: &Genesis, buckets: Vec<Bucket>) -> Self {
        let mut cached = ResultCache::default();
        let clients = buckets.iter().flatten();
        for (client, timestamp, remembered) in
            clients.flat_map(|(client, entry)| entry.requests.iter().map(move |(timestamp, entry)| (*client, *timestamp, entry)))
        {
            if let Some(bytes) = remembered.cached_bytes() {
                cached.insert(remembered.position(), Cached { client, timestamp, bytes });
            }
        }
        Self {
            requests_in_flight: genesis.parameters.requests_in_flight,
            max_cached_bytes: max_cached_bytes(&genesis.parameters),
            by_transport_key: buckets
                .iter()
                .flatten()
                .filter_map(|(client, entry)| Some((entry.status.transport_key()?, *client)))
                .collect(),
            buckets: (0..)
                .zip(buckets)
                .filter(|(_, bucket)| !bucket.is_empty())
                .map(|(number, bucket)| (number, Arc::new(bucket)))
                .collect(),
            cached,
            changed: BTreeSet::new(),
        }
    }

    /// Sets the size of the result cache. It shrinks when the next request is recorded.
    pub(super) fn set_limits(&mut self, parameters: &Parameters) {
        self.max_cached_bytes = max_cached_bytes(parameters);
    }

    /// Divides the result cache among the policy's accounts.
    pub(super) fn follow_policy(&mut self, policy: Option<PolicySummary>) {
        self.cached.regroup(policy.unwrap_or_default().accounts);
    }

    /// The authorised client or operator that has this transport key.
    pub(super) fn with_transport_key(&self, key: PublicKey) -> Option<ClientId> {
        self.by_transport_key.get(&key).copied()
    }

    /// Decides whether a request is new, a duplicate, or refused.
    pub(crate) fn decide(&self, client: ClientId, timestamp: Timestamp, request: &Digest) -> Decision<'_> {
        let Some(requests) = self.requests(client) else { return Decision::Refused(RequestRefusal::UnknownClient) };
        match requests.get(&timestamp) {
            Some(remembered) if remembered.request == *request => Decision::Remembered(remembered),
            Some(_) => Decision::Refused(RequestRefusal::TimestampReused),
            None if self.is_too_old(requests, timestamp) => Decision::Refused(RequestRefusal::TooOld),
            None => Decision::Execute,
        }
    }

    /// Records a request for which [`decide`](Self::decide) returned [`Decision::Execute`], or the results of a queued one. It evicts
    /// the oldest results if the cache exceeds its limit. Does nothing for an unknown client.
    pub(crate) fn remember(&mut self, client: ClientId, timestamp: Timestamp, executed: Remembered) {
        let limit = self.requests_in_flight;
        let Some(requests) = self.requests_mut(client) else { return };
        let (position, bytes) = (executed.position(), executed.cached_bytes());
        requests.insert(timestamp, executed);
        let dropped = if requests.len() > limit { requests.pop_first() } else { None };
        if let Some(bytes) = bytes {
            self.cached.insert(position, Cached { client, timestamp, bytes });
        }
        if let Some((_, dropped)) = dropped {
            self.cached.remove(client, dropped.position());
        }
        while let Some(oldest) = self.cached.pop_excess(self.max_cached_bytes) {
            self.evict(&oldest);
        }
    }

    /// Evicts the results of every request that has a selected one.
    pub(super) fn evict_matching(&mut self, is_selected: &ResultFilter) {
        let mut selected = Vec::new();
        for (client, entry) in self.entries() {
            for remembered in entry.requests.values() {
                if remembered.results.as_ref().is_some_and(|results| results.each().any(is_selected)) {
                    selected.push((*client, remembered.position()));
                }
            }
        }
        for (client, position) in selected {
            if let Some(cached) = self.cached.remove(client, position) {
                self.evict(&cached);
            }
        }
    }

    fn evict(&mut self, oldest: &Cached) {
        if let Some(remembered) = self.requests_mut(oldest.client).and_then(|requests| requests.get_mut(&oldest.timestamp)) {
            remembered.results = None;
        }
    }

    /// The record of an executed request.
    pub(crate) fn remembered(&self, client: ClientId, timestamp: Timestamp) -> Option<&Remembered> {
        self.requests(client)?.get(&timestamp)
    }

    /// The status of a request.
    pub(crate) fn request_state(&self, client: ClientId, timestamp: Timestamp) -> RequestState {
        let Some(requests) = self.requests(client) else { return RequestState::UnknownClient };
        match requests.get(&timestamp) {
            Some(remembered) => {
                RequestState::Executed { sequence: remembered.sequence, request: remembered.request, outcome: remembered.outcome() }
            }
            None if self.is_too_old(requests, timestamp) => RequestState::TooOld,
            None => RequestState::NotExecuted,
        }
    }

    /// The timestamp above which a client should continue: its highest plausible one. Just above the lowest, the window would
    /// have no room for requests that are ordered out of turn.
    pub(crate) fn timestamp_floor(&self, client: ClientId) -> Timestamp {
        let floor = self
            .requests(client)
            .and_then(|requests| requests.range(..=MAX_PLAUSIBLE_TIMESTAMP).next_back().or_else(|| requests.first_key_value()));
        floor.map_or(Timestamp(0), |(timestamp, _)| *timestamp)
    }

    /// The executed timestamps of every authorised client.
    pub(crate) fn windows(&self) -> BTreeMap<ClientId, RequestWindow> {
        let window = |requests: &Requests| {
            let mut window = RequestWindow::new(self.requests_in_flight);
            requests.keys().for_each(|timestamp| _ = window.insert(*timestamp));
            window
        };
        (self.buckets.values().flat_map(|bucket| bucket.iter()))
            .filter(|(_, entry)| entry.is_authorised())
            .map(|(client, entry)| (*client, window(&entry.requests)))
            .collect()
    }

    /// An immutable snapshot of the table.
    pub(crate) fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(FrozenTable(self.buckets.clone()))
    }

    /// The chunks that changed since the last call, [`new`](Self::new) or [`restore`](Self::restore).
    pub(crate) fn changed_chunks(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.changed).into_iter().collect()
    }

    fn is_too_old(&self, requests: &Requests, timestamp: Timestamp) -> bool {
        let lowest = requests.first_key_value().map(|(lowest, _)| *lowest);
        is_too_old(timestamp, requests.len(), lowest, self.requests_in_flight)
    }

    /// The status of a client, or `None` if it was never added.
    pub(super) fn status(&self, client: ClientId) -> Option<ClientStatus> {
        self.entry(client).map(|entry| entry.status)
    }

    /// Whether this is the entry of a present or former replica (R25).
    pub(super) fn is_replica(&self, client: ClientId) -> bool {
        self.entry(client).is_some_and(|entry| entry.is_replica(client))
    }

    /// The timestamp of the client's request that was executed last.
    pub(super) fn last_executed(&self, client: ClientId) -> Option<Timestamp> {
        self.requests(client)?.iter().max_by_key(|(_, remembered)| remembered.position()).map(|(timestamp, _)| *timestamp)
    }

    /// The entries of all clients and operators, bucket by bucket.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&ClientId, &Entry)> {
        self.entries_after(None)
    }

    /// The entries that follow `after` in the order of [`entries`](Self::entries), or all of them.
    pub(super) fn entries_after(&self, after: Option<ClientId>) -> impl Iterator<Item = (&ClientId, &Entry)> {
        let first = after.map_or(0, bucket_of);
        let is_after = move |client: &ClientId| after.is_none_or(|after| bucket_of(*client) > first || *client > after);
        let entries = self.buckets.range(first..).flat_map(|(_, bucket)| bucket.iter());
        entries.filter(move |(client, entry)| is_after(client) && !entry.is_replica(**client))
    }

    /// Inserts or replaces a client's entry, with no executed requests.
    pub(super) fn put(&mut self, client: ClientId, status: ClientStatus) {
        self.index_transport_key(client, status);
        let bucket = self.buckets.entry(bucket_of(client)).or_default();
        Arc::make_mut(bucket).insert(client, Entry { status, requests: Arc::default() });
        self.changed.insert(bucket_of(client));
    }

    /// Changes the status of an existing client and keeps its requests.
    pub(super) fn set_status(&mut self, client: ClientId, status: ClientStatus) {
        self.index_transport_key(client, status);
        let bucket = self.buckets.get_mut(&bucket_of(client));
        if let Some(entry) = bucket.and_then(|bucket| Arc::make_mut(bucket).get_mut(&client)) {
            entry.status = status;
            self.changed.insert(bucket_of(client));
        }
    }

    /// Revokes a client and drops its requests, which is safe because none of them can ever run again.
    pub(super) fn revoke(&mut self, client: ClientId) {
        let positions: Vec<_> = self.requests(client).into_iter().flatten().map(|(_, remembered)| remembered.position()).collect();
        positions.into_iter().for_each(|position| _ = self.cached.remove(client, position));
        self.put(client, ClientStatus::Revoked);
    }

    /// Revokes a client, but keeps its requests without their results. None can then run a second time if it is readmitted.
    pub(super) fn suspend(&mut self, client: ClientId) {
        let Some(requests) = self.requests_mut(client) else { return };
        let mut positions = Vec::new();
        for remembered in requests.values_mut().filter(|remembered| remembered.cached_bytes().is_some()) {
            remembered.results = None;
            positions.push(remembered.position());
        }
        // Only its requests tell a suspended client from one that is revoked for good.
        if requests.is_empty() {
            requests.insert(
                Timestamp(0),
                Remembered { request: Digest::ZERO, sequence: SequenceNumber::GENESIS, index: 0, results: None },
            );
        }
        positions.into_iter().for_each(|position| _ = self.cached.remove(client, position));
        self.set_status(client, ClientStatus::Revoked);
    }

    pub(super) fn is_suspended(&self, client: ClientId) -> bool {
        self.entry(client).is_some_and(|entry| !entry.is_authorised() && !entry.requests.is_empty())
    }

    fn index_transport_key(&mut self, client: ClientId, next: ClientStatus) {
        if let Some(old) = self.status(client).and_then(|status| status.transport_key()) {
            self.by_transport_key.remove(&old);
        }
        self.by_transport_key.extend(next.transport_key().map(|key| (key, client)));
    }

    fn entry(&self, client: ClientId) -> Option<&Entry> {
        self.buckets.get(&bucket_of(client))?.get(&client)
    }

    fn requests(&self, client: ClientId) -> Option<&Requests> {
        self.entry(client).filter(|entry| entry.is_authorised()).map(|entry| &*entry.requests)
    }

    /// Mutable access to an authorised client's requests. Copies them first if a snapshot shares them.
    fn requests_mut(&mut self, client: ClientId) -> Option<&mut Requests> {
        self.requests(client)?;
        let bucket = self.buckets.get_mut(&bucket_of(client))?;
        self.changed.insert(bucket_of(client));
        Arc::make_mut(bucket).get_mut(&client).map(|entry| Arc::make_mut(&mut entry.requests))
    }
}

/// One bucket may hold all results, and must fit one chunk.
fn max_cached_bytes(parameters: &Parameters) -> usize {
    parameters.max_cached_result_bytes.min(usize::try_from(MAX_CHUNK_BYTES / 2).unwrap_or(usize::MAX))
}

struct FrozenTable(Buckets);

impl Snapshot for FrozenTable {
    fn chunk_count(&self) -> u32 {
        CLIENT_CHUNKS
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        self.0.get(&index).map(|bucket| encode_bucket(bucket)).unwrap_or_default()
    }
}

/// The status of a client or operator. Operators cannot touch the entries of replicas (R25).
pub fn client_status(table: &ClientTable, client: ClientId) -> Option<ClientStatus> {
    table.status(client).filter(|_| !table.is_replica(client))
}

/// Whether a client or operator uses this key, or used it to sign.
pub fn is_in_table(table: &ClientTable, key: PublicKey) -> bool {
    table.entries().any(|(client, entry)| client.0 == key || entry.status.transport_key() == Some(key))
}
