//! Reads the store's keys and leases as of one revision, without needing that revision to stay readable.
//!
//! The scan reads each page at the current revision, and keeps the entries that are older than its start. Meanwhile a feed records
//! every change from that start on. Together they are a log like etcd's, whose last record of each key is its final state.
//! Sealed values stay sealed.
//!
//! The history has a budget, so a pinned revision could not stay readable for a slow client.

use crate::api::{Api, key_value};
use crate::database::Record;
use crate::errors::{EtcdError, gateway_error, to_status};
use crate::limits::MAX_CONCURRENT_LEASE_COMMANDS;
use crate::mutex::lock;
use crate::protection::Protection;
use crate::proto::KeyValue;
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_kv::{Error, Store, Update};
use pbft_services::kv::{Denial, Entry, Event, Interval, KeyRange, KeySet, LeaseId, StoreError};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use tokio::sync::{mpsc, watch};
use tonic::{Code, Status};

/// The seconds given to a lease of another account, whose time to live the caller may not learn.
const FOREIGN_TTL: u64 = 60;
/// The seconds given to a lease that was granted and has ended while the snapshot was taken.
const ENDED_TTL: u64 = 2;

/// The revision of the records, and their leases.
pub struct Captured {
    pub revision: u64,
    /// The granted time to live of each lease.
    pub leases: BTreeMap<LeaseId, u64>,
}

struct Capture<'a> {
    store: Store,
    readable: &'a KeySet,
    protection: &'a Protection,
    records: mpsc::Sender<Vec<Record>>,
    /// The leases of the recorded entries that have not been looked up yet.
    unknown_leases: Mutex<BTreeSet<LeaseId>>,
}

/// Sends the records of the `readable` keys to `records`, in no particular order.
pub async fn capture(
    api: &Api,
    readable: &KeySet,
    protection: &Protection,
    records: mpsc::Sender<Vec<Record>>,
) -> Result<Captured, Status> {
    let status = api.store_status().await?;
    // If it is kept, the change that made the current revision is recorded too, because `etcdutl` reports the last record's.
    let start = status.revision.saturating_add((status.compacted >= status.revision || status.revision == 1).into());
    let capture = Capture { store: api.store().as_stored(), readable, protection, records, unknown_leases: Mutex::default() };
    let (end, known_end) = watch::channel(None);
    let read = async {
        capture.scan(start).await?;
        let leases = capture.list_leases().await?;
        // A lease that was not found has ended by this revision.
        let revision = api.store_status().await?.revision;
        end.send_replace(Some(revision));
        Ok(leases)
    };
    let (listed, revision) = tokio::try_join!(read, capture.follow(start, known_end))?;
    lock(&capture.unknown_leases).retain(|id| !listed.contains_key(id));
    let later = capture.look_up_leases().await?.into_iter().map(|(id, ttl)| (id, Some(ttl.unwrap_or(ENDED_TTL))));
    Ok(Captured { revision, leases: listed.into_iter().chain(later).filter_map(|(id, ttl)| Some((id, ttl?))).collect() })
}

impl Capture<'_> {
    async fn scan(&self, start: u64) -> Result<(), Status> {
        for keys in self.readable.intervals() {
            let mut scan = self.store.scan(keys.clone(), 0);
            while let Some(entries) = scan.next().await.map_err(to_status)? {
                self.send(entries.into_iter().filter(|entry| entry.mod_revision < start).map(|entry| self.put(entry)).collect())
                    .await?;
            }
        }
        Ok(())
    }

    /// Records the changes from `start` until at least the revision that `end` comes to hold. Returns the last revision.
    async fn follow(&self, start: u64, mut end: watch::Receiver<Option<u64>>) -> Result<u64, Status> {
        let mut feed = self.store.feed(start);
        let ranges: Vec<KeyRange> = self.readable.intervals().iter().cloned().map(Interval::into_range).collect();
        loop {
            let next = feed.position();
            let update = tokio::select! {
                biased;
                () = async { drop(end.wait_for(|end| end.is_some_and(|end| end < next)).await) } => return Ok(next.saturating_sub(1)),
                update = feed.advance_within(&ranges) => update,
            };
            match update {
                Ok(Update::Revisions(revisions)) => {
                    let events = revisions.into_iter().flat_map(|revision| revision.events);
                    self.send(events.filter(|event| self.readable.contains(&event.key)).map(|event| self.change(event)).collect())
                        .await?;
                }
                Ok(Update::Rights(rights)) => {
                    let [_, now] = rights.readable.map_err(EtcdError::from)?;
                    if !self.readable.intervals().iter().all(|keys| now.covers(keys)) {
                        return Err(EtcdError::PermissionDenied.into());
                    }
                }
                Err(Error::Store(StoreError::Compacted { .. })) => {
                    return Err(gateway_error(
                        Code::Aborted,
                        "changes were compacted before the snapshot could record them: repeat it",
                    ));
                }
                Err(error) => return Err(to_status(error)),
            }
        }
    }

    fn put(&self, mut entry: Entry) -> Record {
        // A guarded key outlives its lease, but etcd would delete it.
        if self.protection.guard_around(&entry.key).is_some() {
            entry.lease = 0;
        }
        lock(&self.unknown_leases).extend(Some(entry.lease).filter(|id| *id != 0));
        Record { revision: entry.mod_revision, is_deletion: false, entry: key_value(entry).encode_to_vec() }
    }

    fn change(&self, Event { revision, key, entry, .. }: Event) -> Record {
        let deletion =
            || Record { revision, is_deletion: true, entry: KeyValue { key: key.0, ..KeyValue::default() }.encode_to_vec() };
        entry.map_or_else(deletion, |entry| self.put(entry))
    }

    async fn send(&self, records: Vec<Record>) -> Result<(), Status> {
        self.records.send(records).await.map_err(|_| EtcdError::Stopped.into())
    }

    /// Looks up the leases of the recorded entries, and the account's other leases if the caller may list them.
    async fn list_leases(&self) -> Result<BTreeMap<LeaseId, Option<u64>>, Status> {
        match self.store.leases().await {
            Ok((ids, _)) => lock(&self.unknown_leases).extend(ids),
            Err(Error::Store(StoreError::Denied(_))) => {}
            Err(error) => return Err(to_status(error)),
        }
        self.look_up_leases().await
    }

    /// The granted time to live of each unknown lease, or `None` if it has ended.
    async fn look_up_leases(&self) -> Result<BTreeMap<LeaseId, Option<u64>>, Status> {
        let ids = std::mem::take(&mut *lock(&self.unknown_leases));
        let look_up = |id: LeaseId| async move {
            match self.store.ordered_time_to_live(id).await {
                Ok(lease) => Ok((id, Some(lease.granted_ttl))),
                Err(Error::Store(StoreError::LeaseNotFound)) => Ok((id, None)),
                Err(Error::Store(StoreError::Denied(Denial::Lease))) => Ok((id, Some(FOREIGN_TTL))),
                Err(error) => Err(to_status(error)),
            }
        };
        stream::iter(ids).map(look_up).buffered(MAX_CONCURRENT_LEASE_COMMANDS).try_collect().await
    }
}
