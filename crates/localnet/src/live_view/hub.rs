//! Passes JSON lines from their sources to all open streams, and tells the sources whether anyone is watching.

use super::{escape_strings, lock};
use bytes::Bytes;
use pbft_message::{ReplicaId, View};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{broadcast, watch};

/// Maximum number of open streams.
pub(crate) const MAX_STREAMS: usize = 8;
/// Number of lines by which a stream may fall behind. All streams share these lines.
const BACKLOG: usize = 256;

/// The meeting point of the sources and the server. Publishing never blocks.
pub struct Hub {
    lines: broadcast::Sender<Bytes>,
    streams: watch::Sender<usize>,
    /// The evidence files, by id.
    evidence: Mutex<BTreeMap<String, Bytes>>,
}

/// An open stream.
pub(crate) struct Subscription {
    pub(crate) lines: broadcast::Receiver<Bytes>,
    hub: Arc<Hub>,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.hub.streams.send_modify(|streams| *streams = streams.saturating_sub(1));
    }
}

impl Hub {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { lines: broadcast::Sender::new(BACKLOG), streams: watch::Sender::new(0), evidence: Mutex::default() })
    }

    /// Opens a stream, unless [`MAX_STREAMS`] are open.
    pub(crate) fn subscribe(self: &Arc<Self>) -> Option<Subscription> {
        let lines = self.lines.subscribe();
        let is_admitted = self.streams.send_if_modified(|streams| {
            let is_admitted = *streams < MAX_STREAMS;
            *streams = streams.saturating_add(is_admitted.into());
            is_admitted
        });
        is_admitted.then(|| Subscription { lines, hub: self.clone() })
    }

    /// Starts `work` whenever the first stream opens, and drops it when the last one closes. Never returns.
    pub async fn while_watched<F: Future<Output = ()>>(&self, mut work: impl FnMut() -> F) {
        let mut streams = self.streams.subscribe();
        while streams.wait_for(|streams| *streams > 0).await.is_ok() {
            let unwatched = async { streams.wait_for(|streams| *streams == 0).await.is_ok() };
            tokio::select! {
                () = work() => {}
                _ = unwatched => {}
            }
        }
    }

    pub fn publish(&self, line: &impl Serialize) {
        let Ok(mut line) = serde_json::to_value(line) else { return };
        escape_strings(&mut line);
        let _ = self.lines.send(format!("{line}\n").into()); // fails if no stream is open
    }

    /// Publishes an entry of the page's event log.
    pub fn event(&self, time: u64, kind: &str, replica: Option<ReplicaId>, view: Option<View>, text: &str) {
        self.publish(&json!({ "type": "event", "time": time, "kind": kind, "replica": replica, "view": view, "text": text }));
    }

    pub(crate) fn offer_evidence(&self, id: String, file: Bytes) {
        lock(&self.evidence).insert(id, file);
    }

    pub(crate) fn evidence(&self, id: &str) -> Option<Bytes> {
        lock(&self.evidence).get(id).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::broadcast::error::TryRecvError;

    #[test]
    fn streams_are_limited_and_a_closed_one_frees_its_place() {
        let hub = Hub::new();
        let mut streams: Vec<_> = std::iter::from_fn(|| hub.subscribe()).collect();
        assert_eq!(streams.len(), MAX_STREAMS);
        streams.pop();
        assert!(hub.subscribe().is_some());
    }

    #[test]
    fn a_stalled_stream_loses_lines_instead_of_blocking() {
        let hub = Hub::new();
        let mut stalled = hub.subscribe().unwrap();
        (0..=BACKLOG).for_each(|line| hub.publish(&line));
        assert_eq!(stalled.lines.try_recv(), Err(TryRecvError::Lagged(1)));
    }
}
