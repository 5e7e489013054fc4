//! The devnet's end of the taps: it sends each its settings, and publishes their records.

use super::record::{Applied, Record, Settings};
use super::sampling::Sampling;
use super::timeline::Timeline;
use crate::live_view::hub::Hub;
use crate::live_view::{lock, now};
use pbft_byzantine::Lie;
use pbft_crypto::PublicKey;
use pbft_message::{Chain, ClientId, ReplicaId, View, codec};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::time::sleep;

const PUBLISH_INTERVAL: Duration = Duration::from_millis(40);
/// The stride with which the page's load starts, before its rate is measured.
const LOAD_STRIDE: u64 = 64;
/// The time for which the measured rate still reflects the past, after that load starts or stops.
const SETTLING_TIME: Duration = Duration::from_millis(1500);

/// A longer temporary directory leaves no room for our names in a socket's path, which has at most 103 bytes on macOS.
const MAX_TEMPORARY_PATH: usize = 72;

/// The settings of all taps.
struct Orders {
    sampling: Option<Sampling>,
    lies: BTreeMap<PublicKey, Lie>,
    suspect: Option<View>,
    chain: Chain,
}

/// Collects the records of a devnet's replicas, which it knows by their signing keys.
pub struct Collector {
    /// Holds the socket. Only this user can enter it, and its path is short enough for a socket, unlike that of some homes.
    folder: TempDir,
    listener: UnixListener,
    orders: watch::Sender<Orders>,
    applied: Mutex<BTreeMap<PublicKey, Applied>>,
    timeline: Mutex<Timeline>,
    load_switched: Mutex<Option<Instant>>,
}

impl Collector {
    /// Opens the socket. `lies` are the strategies with which the replicas start.
    pub fn bind(chain: Chain, lies: BTreeMap<PublicKey, Lie>) -> io::Result<Arc<Self>> {
        let mut parent = std::path::absolute(std::env::temp_dir())?;
        if parent.as_os_str().len() > MAX_TEMPORARY_PATH {
            parent = PathBuf::from("/tmp");
        }
        let folder =
            tempfile::Builder::new().prefix("pbft-trace-").permissions(Permissions::from_mode(0o700)).tempdir_in(parent)?;
        Ok(Arc::new(Self {
            listener: UnixListener::bind(folder.path().join("socket"))?,
            folder,
            orders: watch::Sender::new(Orders { sampling: None, lies, suspect: None, chain }),
            applied: Mutex::default(),
            timeline: Mutex::default(),
            load_switched: Mutex::default(),
        }))
    }

    pub fn socket(&self) -> PathBuf {
        self.folder.path().join("socket")
    }

    /// Serves the taps, and traces while the hub is watched. Never returns.
    pub(crate) async fn run(self: Arc<Self>, hub: Arc<Hub>) {
        let accept = async {
            loop {
                match self.listener.accept().await {
                    Ok((socket, _)) => drop(tokio::spawn(self.clone().serve_tap(socket))),
                    Err(_) => sleep(PUBLISH_INTERVAL).await,
                }
            }
        };
        tokio::join!(accept, hub.while_watched(|| self.trace(&hub)));
    }

    async fn trace(&self, hub: &Hub) {
        struct StopOnDrop<'a>(&'a Collector);
        impl Drop for StopOnDrop<'_> {
            fn drop(&mut self) {
                self.0.orders.send_modify(|orders| orders.sampling = None);
            }
        }
        let _stop = StopOnDrop(self);
        lock(&self.timeline).take(now());
        self.orders.send_modify(|orders| orders.sampling = Some(Sampling::ALL));
        let mut announced = None;
        loop {
            sleep(PUBLISH_INTERVAL).await;
            let (messages, dropped) = lock(&self.timeline).take(now());
            let sampled = self.orders.borrow().sampling.map(|sampling| sampling.stride).filter(|stride| *stride > 1);
            if std::mem::replace(&mut announced, sampled) != sampled || !messages.is_empty() {
                hub.publish(&json!({ "type": "messages", "sampled": sampled, "dropped": dropped, "messages": messages }));
            }
        }
    }

    async fn serve_tap(self: Arc<Self>, socket: UnixStream) -> Option<()> {
        let (reader, writer) = socket.into_split();
        let mut lines = BufReader::new(reader).lines();
        let Record::Hello(key) = serde_json::from_str(&lines.next_line().await.ok()??).ok()? else { return None };
        let read = async {
            while let Ok(Some(line)) = lines.next_line().await
                && let Ok(record) = serde_json::from_str(&line)
            {
                self.handle(key, record);
            }
        };
        tokio::select! {
            () = read => {}
            _ = self.send_settings(key, writer) => {}
        }
        lock(&self.applied).remove(&key).map(drop)
    }

    async fn send_settings(&self, key: PublicKey, mut socket: OwnedWriteHalf) -> Option<()> {
        let mut orders = self.orders.subscribe();
        loop {
            let settings = {
                let Orders { sampling, lies, suspect, chain } = &*orders.borrow_and_update();
                Settings {
                    sampling: *sampling,
                    lie: lies.get(&key).map(Lie::to_string),
                    suspect: *suspect,
                    hand_offs: codec::encode(&chain.hand_offs()),
                }
            };
            socket.write_all(format!("{}\n", serde_json::to_string(&settings).ok()?).as_bytes()).await.ok()?;
            orders.changed().await.ok()?;
        }
    }

    fn handle(&self, key: PublicKey, record: Record) {
        let current = self.orders.borrow().chain.head().clone();
        match (record, current.replica_with(key)) {
            (Record::Applied(applied), _) => drop(lock(&self.applied).insert(key, applied)),
            (Record::Sent(sent), Some(own)) => lock(&self.timeline).sent(own, *sent, &current),
            (Record::Received { time, from, summary }, Some(own)) => lock(&self.timeline).received((from, own, summary), time),
            (Record::Proposed { to, signature }, _) => lock(&self.timeline).add_recipient(&signature, to),
            _ => {}
        }
    }

    /// Traces a request of the page. Under load, it appears only if its batch is sampled.
    pub(crate) fn submitted(&self, client: ClientId, operation: String) {
        let orders = self.orders.borrow();
        if orders.sampling == Some(Sampling::ALL) {
            lock(&self.timeline).submitted(client, operation, now(), &orders.chain);
        }
    }

    /// Adapts the sampling to `rate` batches a second.
    pub(crate) fn set_rate(&self, rate: u64, executed: u64) {
        if lock(&self.load_switched).is_none_or(|time| time.elapsed() >= SETTLING_TIME) {
            self.resample(|sampling| sampling.adapted(rate, executed));
        }
    }

    /// Adapts the sampling to the page's load without waiting for a measurement.
    pub(crate) fn set_load(&self, is_on: bool) {
        *lock(&self.load_switched) = Some(Instant::now());
        self.resample(|_| if is_on { Sampling::every(LOAD_STRIDE) } else { Sampling::ALL });
    }

    fn resample(&self, change: impl FnOnce(Sampling) -> Sampling) {
        self.orders.send_if_modified(|orders| {
            let sampling = orders.sampling.map(change);
            std::mem::replace(&mut orders.sampling, sampling) != sampling
        });
    }

    pub(crate) fn set_chain(&self, chain: Chain) {
        self.orders.send_modify(|orders| orders.chain = chain);
    }

    pub(crate) fn set_lie(&self, key: PublicKey, lie: Option<Lie>) {
        self.orders.send_modify(|orders| {
            orders.lies.remove(&key);
            orders.lies.extend(lie.map(|lie| (key, lie)));
        });
    }

    /// Makes all replicas suspect the primary of `view`. Each call repeats their messages.
    pub(crate) fn set_suspect(&self, view: Option<View>) {
        self.orders.send_modify(|orders| orders.suspect = view);
    }

    pub(crate) fn lie(&self, key: PublicKey) -> Option<Lie> {
        self.orders.borrow().lies.get(&key).copied()
    }

    /// Whether the replica has confirmed its current strategy, or that it has none.
    pub(crate) fn has_confirmed_lie(&self, key: PublicKey) -> bool {
        let wanted = self.lie(key).map(|lie| lie.to_string());
        lock(&self.applied).get(&key).is_some_and(|applied| applied.lie == wanted)
    }

    pub(crate) fn is_tracing(&self, key: PublicKey) -> bool {
        lock(&self.applied).get(&key).is_some_and(|applied| applied.is_tracing)
    }

    pub(crate) fn recipients(&self, signature: &str) -> BTreeSet<ReplicaId> {
        lock(&self.timeline).recipients(signature)
    }
}
