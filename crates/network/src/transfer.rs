//! Transfers: large frames that travel on a stream each, so that they can be cancelled and never hold up a lane.
//!
//! They use bidirectional streams, one way only, which sets them apart from the lanes even if a stream is reset before its first
//! byte. The sender writes them in order and the receiver reads them in order, one at a time.

use crate::fault::Fault;
use crate::frame::coalesce;
use crate::lane::FIRST_TRANSFER_PRIORITY;
use crate::settings::ClassSettings;
use bytes::Bytes;
use pbft_crypto::Digest;
use pbft_invariant::deduct;
use quinn::{Connection, SendStream, VarInt, WriteError};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Maximum transfers that a replica may have open on one connection.
pub(crate) const MAX_STREAMS: VarInt = VarInt::from_u32(64);

/// The transfers of one connection, from queueing until the peer has acknowledged them. Pushing never blocks.
#[derive(Debug)]
pub(crate) struct Transfers {
    state: Mutex<State>,
    pushed: Notify,
    max_bytes: usize,
    max_frames: usize,
    /// No further transfer starts while this many bytes are unacknowledged, which leaves the lanes their share of the window.
    window: usize,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<(Digest, Bytes)>,
    waiting_bytes: usize,
    started: BTreeMap<Digest, CancellationToken>,
}

impl Transfers {
    pub fn new(settings: &ClassSettings) -> Self {
        Self {
            state: Mutex::default(),
            pushed: Notify::new(),
            // A length must fit the frame's header.
            max_bytes: settings.queue_bytes.min(u32::MAX as usize),
            max_frames: settings.queue_frames,
            window: settings.window as usize / 3,
        }
    }

    /// Queues a frame, unless a transfer with this digest is unfinished. Returns `false` if the queue is full.
    #[must_use]
    pub fn push(&self, digest: Digest, frame: Bytes) -> bool {
        let mut state = self.lock();
        if state.started.contains_key(&digest) || state.waiting.iter().any(|(queued, _)| *queued == digest) {
            return true;
        }
        let bytes = state.waiting_bytes.saturating_add(frame.len());
        if bytes > self.max_bytes || state.waiting.len() >= self.max_frames {
            return false;
        }
        state.waiting_bytes = bytes;
        state.waiting.push_back((digest, frame));
        drop(state);
        self.pushed.notify_one();
        true
    }

    /// Drops or aborts the transfer with this digest, if it is unfinished.
    pub fn cancel(&self, digest: &Digest) {
        let mut state = self.lock();
        if let Some(cancellation) = state.started.remove(digest) {
            cancellation.cancel();
        }
        let position = state.waiting.iter().position(|(queued, _)| queued == digest);
        if let Some((_, frame)) = position.and_then(|position| state.waiting.remove(position)) {
            deduct(&mut state.waiting_bytes, frame.len());
        }
    }

    /// Total size of the transfers that have not started.
    pub fn bytes(&self) -> usize {
        self.lock().waiting_bytes
    }

    /// Whether every transfer is acknowledged or cancelled.
    #[cfg(test)]
    pub fn is_idle(&self) -> bool {
        let state = self.lock();
        state.waiting.is_empty() && state.started.is_empty()
    }

    /// Sends the queued transfers until the connection is lost.
    pub async fn write(&self, connection: &Connection) -> Result<Infallible, Fault> {
        let mut unacknowledged: JoinSet<(Digest, CancellationToken, usize)> = JoinSet::new();
        let mut in_flight: usize = 0;
        let mut priority = FIRST_TRANSFER_PRIORITY;
        loop {
            tokio::select! {
                biased;
                Some(Ok((digest, cancellation, bytes))) = unacknowledged.join_next() => {
                    deduct(&mut in_flight, bytes);
                    // After a cancellation, the digest may belong to a newer transfer.
                    let mut state = self.lock();
                    if !cancellation.is_cancelled() {
                        state.started.remove(&digest);
                    }
                }
                (digest, frame, cancellation) = self.start_next(), if in_flight <= self.window => {
                    let bytes = frame.len();
                    let Some(stream) = cancellation.run_until_cancelled(connection.open_bi()).await else { continue };
                    let (mut stream, _) = stream?;
                    // Transfers of equal priority would share the link, and all finish at the end.
                    priority = if unacknowledged.is_empty() { FIRST_TRANSFER_PRIORITY } else { priority.saturating_sub(1) };
                    let _ = stream.set_priority(priority); // fails only on a closed stream
                    write_frame(&mut stream, frame, &cancellation).await?;
                    in_flight = in_flight.saturating_add(bytes);
                    unacknowledged.spawn(async move {
                        if cancellation.run_until_cancelled(stream.stopped()).await.is_none() {
                            let _ = stream.reset(VarInt::from_u32(0)); // fails if the stream has ended meanwhile
                        }
                        (digest, cancellation, bytes)
                    });
                }
            }
        }
    }

    async fn start_next(&self) -> (Digest, Bytes, CancellationToken) {
        loop {
            if let Some(next) = self.try_start_next() {
                return next;
            }
            self.pushed.notified().await;
        }
    }

    fn try_start_next(&self) -> Option<(Digest, Bytes, CancellationToken)> {
        let mut state = self.lock();
        let (digest, frame) = state.waiting.pop_front()?;
        deduct(&mut state.waiting_bytes, frame.len());
        let cancellation = CancellationToken::new();
        state.started.insert(digest, cancellation.clone());
        Some((digest, frame, cancellation))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes a frame to QUIC. Only the loss of the connection is a fault: the peer may stop a transfer.
async fn write_frame(stream: &mut SendStream, frame: Bytes, cancellation: &CancellationToken) -> Result<(), Fault> {
    match cancellation.run_until_cancelled(stream.write_all_chunks(&mut coalesce(vec![frame]))).await {
        Some(Err(WriteError::ConnectionLost(error))) => return Err(Fault::Lost(error)),
        Some(Ok(())) => drop(stream.finish()),
        Some(Err(_)) | None => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r24_an_unfinished_transfer_is_not_queued_again_unless_it_was_cancelled() {
        let transfers = Transfers::new(&ClassSettings { max_frame: 1, window: 1, queue_bytes: 10, queue_frames: 10 });
        let [one, other] = ["one", "other"].map(|name| Digest::of(name, &[]));
        let push = |digest, bytes| transfers.push(digest, Bytes::from(vec![0; bytes]));
        assert!(push(one, 6) && push(one, 6) && !push(other, 6));
        assert_eq!(transfers.bytes(), 6);
        let (_, _, cancellation) = transfers.try_start_next().unwrap();
        assert!(push(one, 6) && push(other, 7));
        assert_eq!(transfers.bytes(), 7);
        transfers.cancel(&one);
        transfers.cancel(&other);
        assert!(cancellation.is_cancelled() && push(one, 4));
        assert_eq!(transfers.bytes(), 4);
    }
}
