//! Serves one watch stream: creates and cancels its watchers, and sends their events and progress.

use super::batch::{Batch, Part};
use super::hub::{Hub, Subscription};
use super::registry::{Interest, Obstacle};
use super::state::Progress;
use super::watcher::Watcher;
use crate::api::{Api, WatchStart, key_range, outlast_outage, signed};
use crate::errors::{EtcdError, to_status};
use crate::limits::{MAX_SHARED_CREATIONS, SMALL_MESSAGE_BYTES};
use crate::metrics::GaugeGuard;
use crate::proto::watch_request::RequestUnion;
use crate::proto::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::transport::{Encoding, Inbound, Outbound};
use pbft_kv::{Error, has_sealed_value};
use pbft_services::kv::{Denial, Event, KeyRange, RangeEnd, Revision, Rights};
use prost::Message;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{MissedTickBehavior, interval};
use tonic::Status;

/// The bounds on the interval of progress notifications. The lower one is etcd's.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const MAX_PROGRESS_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The watch id of a response that concerns the whole stream, or no watcher.
const NO_WATCHER: i64 = -1;
/// The first revision that has events. An empty store is at revision 1.
const FIRST_CHANGE: u64 = 2;

struct WatchStream {
    api: Arc<Api>,
    hub: Arc<Hub>,
    subscription: Subscription,
    outbound: Outbound,
    watchers: BTreeMap<i64, Registered>,
    next_id: i64,
    /// The points that the feed must reach for the pending progress request, and for the periodic notification.
    requested_progress: Option<Progress>,
    due_notification: Option<Progress>,
    /// Whether the rights have been read in this round. One read serves all watchers.
    has_checked_rights: bool,
}

struct Registered {
    watcher: Watcher,
    /// Whether it has had no events since the last periodic notification.
    is_quiet: bool,
    _accounting: (OwnedSemaphorePermit, GaugeGuard),
}

/// Serves a stream until it fails or is dropped. As in etcd, watchers outlive the end of the client's requests.
pub async fn serve(
    api: Arc<Api>,
    hub: Arc<Hub>,
    progress_interval: Duration,
    mut inbound: Inbound,
    outbound: Outbound,
) -> Result<(), Status> {
    let mut stream = WatchStream {
        subscription: hub.subscribe(),
        api,
        hub,
        outbound,
        watchers: BTreeMap::new(),
        next_id: 0,
        requested_progress: None,
        due_notification: None,
        has_checked_rights: false,
    };
    let mut notifications = interval(progress_interval.clamp(MIN_PROGRESS_INTERVAL, MAX_PROGRESS_INTERVAL));
    notifications.set_missed_tick_behavior(MissedTickBehavior::Delay);
    notifications.reset();
    let mut is_receiving = true;
    loop {
        inbound.buffer_during(stream.send_round()).await?;
        tokio::select! {
            request = inbound.next::<WatchRequest>(), if is_receiving => match request? {
                Some(request) => {
                    let requests = with_waiting_requests(request, &mut inbound)?;
                    inbound.buffer_during(stream.handle_all(requests)).await?;
                }
                None => is_receiving = false,
            },
            _ = notifications.tick() => stream.schedule_notification(),
            () = stream.subscription.changed() => {}
        }
    }
}

/// A request, and some of those that have arrived behind it.
fn with_waiting_requests(first: WatchRequest, inbound: &mut Inbound) -> Result<Vec<WatchRequest>, Status> {
    let mut bytes = first.encoded_len();
    let mut requests = vec![first];
    while requests.len() < MAX_SHARED_CREATIONS
        && bytes < SMALL_MESSAGE_BYTES
        && let Some(next) = inbound.next_buffered::<WatchRequest>()?
    {
        bytes = bytes.saturating_add(next.encoded_len());
        requests.push(next);
    }
    Ok(requests)
}

/// The knowledge that a group of requests shares.
struct Shared {
    /// The highest revision that the gateway had reported when they arrived.
    reported: u64,
    /// A read that began after they arrived.
    read: Option<Arc<WatchStart>>,
}

impl WatchStream {
    async fn handle_all(&mut self, requests: Vec<WatchRequest>) -> Result<(), Status> {
        let mut shared = Shared { reported: self.api.latest_revision(), read: None };
        for request in requests {
            self.handle(request, &mut shared).await?;
        }
        Ok(())
    }

    async fn handle(&mut self, request: WatchRequest, shared: &mut Shared) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request, shared).await,
            Some(RequestUnion::CancelRequest(request)) if self.watchers.contains_key(&request.watch_id) => {
                self.cancel(request.watch_id, 0).await
            }
            // An earlier request keeps its revision, so that frequent requests cannot postpone the answer.
            Some(RequestUnion::ProgressRequest(_)) if !self.watchers.is_empty() => {
                // Only a new step shows the writes of other gateways to keys that nobody watches here.
                let point = Progress { revision: self.api.latest_revision(), step: self.subscription.next_step() };
                self.requested_progress.get_or_insert(point);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    async fn create(&mut self, request: WatchCreateRequest, shared: &mut Shared) -> Result<(), Status> {
        let keys = key_range(if request.key.is_empty() { &[0] } else { &request.key }, &request.range_end)?;
        let read = self.start_for(&keys, shared).await?;
        self.enforce(&read.rights).await?;
        let revision = read.status.revision.max(shared.reported);
        let permit = match self.admit(&request, &keys, &read.rights) {
            Ok(permit) => permit,
            Err(cancel_reason) => {
                let refusal = WatchResponse { created: true, canceled: true, cancel_reason, ..self.response(NO_WATCHER, revision) };
                return self.outbound.send(&refusal).await;
            }
        };
        let mut status = read.status;
        if (1..=signed(status.compacted)).contains(&request.start_revision) {
            status.compacted = self.compacted_revision(&keys, &read).await?.unwrap_or(status.compacted);
        }
        status.revision = revision;
        let id = if request.watch_id == 0 { self.unused_id() } else { request.watch_id };
        self.outbound.send(&WatchResponse { created: true, ..self.response(id, status.revision) }).await?;
        let start = match u64::try_from(request.start_revision) {
            Ok(0) => status.revision.saturating_add(1),
            Ok(start) if start >= status.compacted => start.max(FIRST_CHANGE),
            _ => return self.cancel(id, status.compacted).await,
        };
        let interest = Interest { keys: self.api.store().watched((&keys).into()), wants_previous: request.prev_kv, start };
        self.subscription.add(id, interest, status.revision);
        let watcher = Watcher::new(&request, keys, start, &status);
        let accounting = (permit, GaugeGuard::new(&self.hub.metrics.watchers));
        self.watchers.insert(id, Registered { watcher, is_quiet: true, _accounting: accounting });
        Ok(())
    }

    /// Returns a new watcher's share of the gateway's capacity, or the reason for refusing it. The checks are in etcd's order.
    fn admit(&self, request: &WatchCreateRequest, keys: &KeyRange, rights: &Rights) -> Result<OwnedSemaphorePermit, String> {
        if request.start_revision < 0 {
            return Err(Status::from(EtcdError::Compacted).message().to_owned());
        }
        rights.check_read(keys).map_err(denial_reason)?;
        if matches!(&keys.end, RangeEnd::Before(end) if **end <= *keys.start) {
            return Err("mvcc: watcher range is empty".to_owned());
        }
        if request.watch_id != 0 && (request.watch_id == NO_WATCHER || self.watchers.contains_key(&request.watch_id)) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        let weight = (request.key.len().saturating_add(request.range_end.len()) / 1024).saturating_add(1);
        let permit = self.hub.capacity.clone().try_acquire_many_owned(weight as u32);
        permit.map_err(|_| format!("pbft: a gateway serves at most {} watchers", self.hub.budgets.watchers))
    }

    /// The read from which a watcher of `keys` starts. Go's client creates its watchers one after another, so a recent read may admit
    /// one. Only a new read refuses one.
    async fn start_for(&self, keys: &KeyRange, shared: &mut Shared) -> Result<Arc<WatchStart>, Status> {
        if let Some(read) = &shared.read {
            return Ok(read.clone());
        }
        if let Some(recent) = self.api.recent_watch_start()
            && recent.rights.version >= self.subscription.rights()
            && recent.rights.check_read(keys).is_ok()
        {
            return Ok(recent);
        }
        Ok(shared.read.insert(self.status_and_rights().await?).clone())
    }

    fn schedule_notification(&mut self) {
        if self.watchers.values().any(|registered| registered.watcher.wants_progress) {
            self.due_notification.get_or_insert(Progress { revision: self.api.latest_revision(), step: 0 });
        }
    }

    /// The oldest readable revision of a range, which may be below that of the whole store (R35).
    async fn compacted_revision(&self, keys: &KeyRange, read: &WatchStart) -> Result<Option<u64>, Status> {
        let zones = read.zones.get_or_try_init(|| self.api.store().zones()).await.map_err(to_status)?;
        Ok(zones.as_ref().map(|zones| zones.floor_of(keys).compacted))
    }

    /// Cancels the watchers that `rights` do not allow, if those are new.
    async fn enforce(&mut self, rights: &Rights) -> Result<(), Status> {
        if rights.version == self.subscription.rights() {
            return Ok(());
        }
        let denials =
            self.watchers.iter().filter_map(|(id, registered)| Some((*id, rights.check_read(&registered.watcher.keys).err()?)));
        for (id, denial) in denials.collect::<Vec<(i64, Denial)>>() {
            let response = WatchResponse { cancel_reason: denial_reason(denial), ..self.remove(id) };
            self.outbound.send(&response).await?;
        }
        self.subscription.set_rights(rights.version);
        Ok(())
    }

    async fn check_rights_again(&mut self) -> Result<(), Status> {
        let read = self.status_and_rights().await?;
        self.has_checked_rights = true;
        self.enforce(&read.rights).await
    }

    /// Reads the store's status and the caller's rights, through outages too.
    ///
    /// As in etcd, an outage ends a stream only if its client requires a leader:
    /// clients give up all their watchers after "no leader". A JSON stream without watchers fails instead, because its client may
    /// still be waiting for the HTTP status.
    async fn status_and_rights(&self) -> Result<Arc<WatchStart>, Status> {
        let waits = self.outbound.encoding() == Encoding::Grpc || !self.watchers.is_empty();
        let read = || self.api.read_watch_start();
        if waits { outlast_outage(read).await } else { read().await }
    }

    fn unused_id(&mut self) -> i64 {
        let id = (self.next_id..).find(|id| !self.watchers.contains_key(id)).unwrap_or_default();
        self.next_id = id.wrapping_add(1);
        id
    }

    /// Ends a watcher. `compacted` is 0 unless a compaction is the reason.
    async fn cancel(&mut self, id: i64, compacted: u64) -> Result<(), Status> {
        let response = WatchResponse { compact_revision: signed(compacted), ..self.remove(id) };
        self.outbound.send(&response).await
    }

    /// Removes a watcher, and returns the response that says so.
    fn remove(&mut self, id: i64) -> WatchResponse {
        self.watchers.remove(&id);
        self.subscription.remove(id);
        if self.watchers.is_empty() {
            self.requested_progress = None;
        }
        WatchResponse { canceled: true, ..self.response(id, self.api.latest_revision()) }
    }

    /// Sends one batch to each watcher that is behind, then any progress that is due.
    ///
    /// No watcher passes the round's last revision. Progress to it therefore neither overtakes an event nor falls
    /// behind one.
    async fn send_round(&mut self) -> Result<(), Status> {
        self.has_checked_rights = false;
        if self.subscription.has_outdated_rights() {
            self.check_rights_again().await?;
        }
        let backlog = self.subscription.backlog(self.requested_progress.into_iter().chain(self.due_notification));
        let mut is_current = !backlog.is_fetching;
        for (id, missing) in backlog.missing {
            is_current &= self.send_events(id, missing).await?;
        }
        if is_current {
            self.send_progress(backlog.progress).await?;
        }
        Ok(())
    }

    /// Sends a watcher the first of the `missing` revisions. Returns whether none remain.
    async fn send_events(&mut self, id: i64, missing: Range<u64>) -> Result<bool, Status> {
        // A change of rights may have cancelled it during this round.
        let Some(Registered { watcher, .. }) = self.watchers.get(&id) else { return Ok(true) };
        let batch = match self.read_for_sending(id, watcher, &missing).await? {
            Ok(batch) => batch,
            Err(Obstacle::Fetching) => return Ok(false),
            Err(Obstacle::RightsChanged) if self.has_checked_rights => return Ok(false),
            Err(Obstacle::RightsChanged) => return self.check_rights_again().await.map(|()| false),
            Err(Obstacle::Compacted { oldest, .. }) => return self.cancel(id, oldest).await.map(|()| true),
            Err(Obstacle::Failed(status)) => return Err(status),
        };
        let batch = match self.opened(watcher, batch).await {
            Ok(batch) => batch,
            Err(error @ Error::Seal(_)) => {
                // etcdctl does not show the reason.
                tracing::warn!(event = "watcher_cancelled", %error, "a watcher has met a sealed value that does not open");
                let response = WatchResponse { cancel_reason: to_status(error).message().to_owned(), ..self.remove(id) };
                return self.outbound.send(&response).await.map(|()| true);
            }
            Err(error) => return Err(to_status(error)),
        };
        let has_sent = self.send_batch(id, watcher, &batch).await?;
        self.watchers.entry(id).and_modify(|registered| registered.is_quiet &= !has_sent);
        self.subscription.advance(id, batch.end);
        Ok(batch.end == missing.end)
    }

    /// Reads a batch once the queue can take its first response, so that a stalled stream holds none.
    async fn read_for_sending(&self, id: i64, watcher: &Watcher, missing: &Range<u64>) -> Result<Result<Batch, Obstacle>, Status> {
        if self.outbound.can_join(0) {
            let read = self.subscription.read(id, missing);
            let (_, bytes) = read.as_ref().map(|batch| watcher.next_response(watcher.select(batch))).unwrap_or_default();
            if self.outbound.can_join(bytes) {
                return Ok(read);
            }
        }
        self.outbound.ready().await?;
        Ok(self.subscription.read(id, missing))
    }

    /// Opens a watcher's sealed values. The shared ring keeps them sealed, because only some watchers may read them.
    async fn opened(&self, watcher: &Watcher, mut batch: Batch) -> Result<Batch, Error> {
        for part in &mut batch.parts {
            if part.events().iter().any(|event| watcher.wants(event) && has_sealed_value(event)) {
                let mut events: Vec<Event> = part.events().iter().filter(|event| watcher.wants(event)).cloned().collect();
                self.api.store().open_events(&mut events).await?;
                *part = Part::whole(Revision { revision: part.revision.revision, events });
            }
        }
        Ok(batch)
    }

    /// Sends a watcher its events in a batch. Returns whether there were any.
    async fn send_batch(&self, id: i64, watcher: &Watcher, batch: &Batch) -> Result<bool, Status> {
        let selected = || watcher.select(batch);
        // Some clients resume after the header's revision, so it must not pass an event that is still to come.
        let revision = batch.end.saturating_sub(1);
        let mut sent = 0_usize;
        while let (count @ 1.., bytes) = watcher.next_response(selected().skip(sent)) {
            let response = || {
                let mut rest = selected().skip(sent);
                let events = rest.by_ref().take(count).map(|event| watcher.convert(event)).collect();
                WatchResponse { events, fragment: rest.next().is_some(), ..self.response(id, revision) }
            };
            self.outbound.send_with(bytes, response).await?;
            self.hub.metrics.events.inc_by(count as u64);
            sent = sent.saturating_add(count);
        }
        Ok(sent > 0)
    }

    /// Sends the progress that is due, given that every watcher has had all events up to the point `reached`.
    async fn send_progress(&mut self, reached: Progress) -> Result<(), Status> {
        let revision = reached.revision;
        let end = revision.saturating_add(1);
        // A client resumes after the reported revision, which must not move a watcher back before its start or its creation.
        let has_started = |registered: &Registered| registered.watcher.start <= end && registered.watcher.created_at < end;
        let is_answerable = |point: &mut Progress| reached.has_reached(*point) && self.watchers.values().all(has_started);
        if self.requested_progress.take_if(is_answerable).is_some() {
            self.outbound.send(&self.response(NO_WATCHER, revision)).await?;
        }
        if self.due_notification.take_if(|point| reached.has_reached(*point)).is_some() {
            for (id, registered) in &self.watchers {
                if registered.watcher.wants_progress && registered.is_quiet && has_started(registered) {
                    self.outbound.send(&self.response(*id, revision)).await?;
                }
            }
            self.watchers.values_mut().for_each(|registered| registered.is_quiet = true);
        }
        Ok(())
    }

    fn response(&self, watch_id: i64, revision: u64) -> WatchResponse {
        WatchResponse { header: self.api.header(revision), watch_id, ..WatchResponse::default() }
    }
}

/// The text with which etcd refuses a watch. Its clients compare all of it.
fn denial_reason(denial: Denial) -> String {
    let status = Status::from(EtcdError::from(denial));
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}
