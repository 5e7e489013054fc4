//! Runs one connection, from the end of the TLS handshake to its `Down` event.

use crate::budget::Budget;
use crate::directory::Class;
use crate::fault::Fault;
use crate::frame::{Assembler, ChunkReader, coalesce, divide_for_window};
use crate::inbound::Inbound;
use crate::lane::Lane;
use crate::shared::Shared;
use crate::socket::{CLOSE_WAIT, peer_address};
use crate::table::Link;
use crate::window::Window;
use crate::{incumbent, tls, transfer};
use bytes::Bytes;
use pbft_crypto::PublicKey;
use quinn::VarInt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::SetOnce;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Logs at info level for a replica, and at debug level for a client, which may connect once per command.
macro_rules! log_by_class {
    ($class:expr, $($line:tt)+) => {
        match $class {
            Class::Replica => tracing::info!($($line)+),
            Class::Client => tracing::debug!($($line)+),
        }
    };
}

/// State shared by the tasks of one connection.
struct Session {
    shared: Arc<Shared>,
    connection: quinn::Connection,
    link: Arc<Link>,
    budget: Budget,
    send_window: Mutex<Window>,
    receive_window: Mutex<Window>,
    /// Set when the peer's hello is accepted.
    hello_accepted: SetOnce<()>,
    /// Set when `Up` has been delivered, after which frames may follow.
    up: SetOnce<Instant>,
    /// Lanes that the peer has opened.
    opened: Mutex<Vec<Lane>>,
}

/// The outcome of a connection.
pub(crate) struct Ended {
    /// Time for which the connection was up; zero if it never came up.
    pub was_up: Duration,
    pub fault: Fault,
}

/// Runs a connection until it ends or `stop` is cancelled.
pub(crate) async fn run(shared: &Arc<Shared>, connection: quinn::Connection, stop: &CancellationToken) -> Ended {
    // Look the key up again: the directory may have changed since the TLS handshake.
    let known = tls::peer_key(&connection).and_then(|peer| Some((peer, shared.directory.class(&peer)?)));
    let Some((peer, class)) = known else {
        return refuse(shared, &connection, Fault::UnknownKey);
    };
    let Some(slot) = shared.table.admit(peer, class, &shared.settings, shared.budget(class)) else {
        return refuse(shared, &connection, Fault::TooManyConnections);
    };
    let window = shared.settings.of(class).window;
    connection.set_receive_window(VarInt::from_u32(window));
    connection.set_send_window(u64::from(window));

    let new_window = || Mutex::new(Window::new(shared.windows.clone(), shared.directory.party(&peer), window));
    let id = shared.table.next_id();
    let link = Link::new(id, connection.clone(), (peer, class), &shared.limits(class), &slot.budget);
    let session = Arc::new(Session {
        shared: shared.clone(),
        connection,
        link: Arc::new(link),
        budget: slot.budget.clone(),
        send_window: new_window(),
        receive_window: new_window(),
        hello_accepted: SetOnce::new(),
        up: SetOnce::new(),
        opened: Mutex::default(),
    });
    let mut tasks = Tasks::default();
    let fault = session.supervise(&mut tasks, stop).await;
    let is_stopping = fault == Fault::Stopped && session.connection.close_reason().is_none();
    let sent_before_close = sent_datagrams(&session.connection);
    // Close before the tasks drop their streams, so that the peer sees the reason instead of ended streams.
    fault.close(&session.connection);
    // Wait for the tasks: no `Up` or frame may follow `Down`, and `finish` must know whether `Up` was delivered.
    tasks.readers.shutdown().await;
    tasks.others.shutdown().await;
    let was_up = session.finish(&fault).await;
    if is_stopping {
        // The process may exit next, and a peer that is not told keeps the connection until its idle timeout.
        let _ = timeout(CLOSE_WAIT, next_datagram(&session.connection, sent_before_close)).await;
    }
    Ended { was_up, fault }
}

fn sent_datagrams(connection: &quinn::Connection) -> u64 {
    connection.stats().udp_tx.datagrams
}

/// Waits until a connection has sent more than `count` datagrams. quinn has no event for that, but its task usually needs one turn.
async fn next_datagram(connection: &quinn::Connection, count: u64) {
    yield_now().await;
    while sent_datagrams(connection) == count {
        sleep(Duration::from_millis(1)).await;
    }
}

fn refuse(shared: &Shared, connection: &quinn::Connection, fault: Fault) -> Ended {
    tracing::debug!(event = "connection_refused", address = %connection.remote_address(), %fault, "connection refused");
    shared.counters.add_fault(&fault, false);
    fault.close(connection);
    Ended { was_up: Duration::ZERO, fault }
}

#[derive(Default)]
struct Tasks {
    readers: JoinSet<Fault>,
    /// The writers and the hello timeout.
    others: JoinSet<Fault>,
}

impl Session {
    /// Starts the tasks and waits for the first fault.
    async fn supervise(self: &Arc<Self>, tasks: &mut Tasks, stop: &CancellationToken) -> Fault {
        let greeting = self.shared.handshake.greeting(self.link.class);
        if greeting.is_empty() || !self.link.queue(Lane::Votes).push(greeting) {
            return Fault::Closed("our own hello is empty or longer than the queue".into());
        }
        for lane in Lane::ALL {
            tasks.others.spawn(self.clone().write_lane(lane));
        }
        if self.link.class == Class::Replica {
            self.connection.set_max_concurrent_bi_streams(transfer::MAX_STREAMS);
            tasks.others.spawn(self.clone().write_transfers());
            tasks.readers.spawn(self.clone().read_transfers());
        }
        tasks.others.spawn(self.clone().watch_hello());
        loop {
            let fault = tokio::select! {
                stream = self.connection.accept_uni() => match stream {
                    Ok(stream) => {
                        tasks.readers.spawn(self.clone().read_lane(stream));
                        continue;
                    }
                    Err(error) => Fault::Lost(error),
                },
                Some(ended) = tasks.readers.join_next() => task_fault(ended),
                Some(ended) = tasks.others.join_next() => task_fault(ended),
                fault = self.link.closing.wait() => fault.clone(),
                () = stop.cancelled() => Fault::Stopped,
            };
            if !matches!(fault, Fault::Lost(_)) {
                return fault;
            }
            // The connection is lost: let the readers deliver the data that has already arrived.
            return tokio::select! {
                violation = drain_readers(&mut tasks.readers) => violation.unwrap_or(fault),
                fault = self.link.closing.wait() => fault.clone(),
                () = stop.cancelled() => Fault::Stopped,
            };
        }
    }

    async fn watch_hello(self: Arc<Self>) -> Fault {
        if timeout(self.shared.settings.hello_timeout, self.hello_accepted.wait()).await.is_err() {
            return Fault::HelloTimeout;
        }
        Fault::Lost(self.connection.closed().await)
    }

    async fn write_lane(self: Arc<Self>, lane: Lane) -> Fault {
        match self.write_frames(lane).await {
            Ok(never) => match never {},
            Err(fault) => fault,
        }
    }

    async fn write_frames(&self, lane: Lane) -> Result<std::convert::Infallible, Fault> {
        let mut stream = self.connection.open_uni().await?;
        let _ = stream.set_priority(lane.priority()); // fails only on a closed stream, and then the write fails too
        stream.write_all(&[lane.tag()]).await?;
        let first_window = self.shared.settings.of(self.link.class).window;
        loop {
            let mut batch = self.link.queue(lane).next_batch().await;
            if let Some(size) = self.widen(&self.send_window, batch.frames.iter().map(Bytes::len).sum()) {
                self.connection.set_send_window(size.into());
            }
            let chunks = coalesce(std::mem::take(&mut batch.frames));
            stream.write_all_chunks(&mut divide_for_window(chunks, first_window)).await?;
        }
    }

    async fn write_transfers(self: Arc<Self>) -> Fault {
        let Err(fault) = self.link.transfers.write(&self.connection).await;
        fault
    }

    async fn read_transfers(self: Arc<Self>) -> Fault {
        loop {
            match self.read_transfer().await {
                // The peer may cancel a transfer by ending its stream.
                Ok(()) => {}
                Err(fault) if fault == Fault::LANE_ENDED => {}
                Err(fault) => return fault,
            }
        }
    }

    async fn read_transfer(&self) -> Result<(), Fault> {
        let (_, stream) = self.connection.accept_bi().await?;
        self.wait_until_up().await?;
        let mut assembler = Assembler::new(Lane::Bodies, self.shared.limits(self.link.class).max_frame);
        self.deliver_frame(&mut ChunkReader::new(stream), &mut assembler, Lane::Bodies).await
    }

    async fn read_lane(self: Arc<Self>, stream: quinn::RecvStream) -> Fault {
        let mut reader = ChunkReader::new(stream);
        let fault = match self.read_frames(&mut reader).await {
            Ok(never) => match never {},
            Err(fault) => fault,
        };
        // Close before the stream is dropped, so that the peer sees the reason.
        if !matches!(fault, Fault::Lost(_)) {
            fault.close(&self.connection);
        }
        fault
    }

    async fn read_frames(&self, reader: &mut ChunkReader) -> Result<std::convert::Infallible, Fault> {
        let lane = Lane::from_tag(reader.tag().await?).ok_or(Fault::MalformedStream("an unknown lane"))?;
        self.open_once(lane)?;
        let mut assembler = Assembler::new(lane, self.shared.limits(self.link.class).max_frame);
        if lane == Lane::Votes {
            let (hello, _permit) = reader.frame(&mut assembler, &self.budget, self.shared.min_bandwidth()).await?;
            self.accept_hello(hello).await?;
        }
        self.wait_until_up().await?;
        loop {
            self.deliver_frame(reader, &mut assembler, lane).await?;
        }
    }

    async fn wait_until_up(&self) -> Result<(), Fault> {
        tokio::select! {
            biased;
            _ = self.up.wait() => Ok(()),
            error = self.connection.closed() => Err(Fault::Lost(error)),
        }
    }

    async fn deliver_frame(&self, reader: &mut ChunkReader, assembler: &mut Assembler, lane: Lane) -> Result<(), Fault> {
        let (bytes, _permit) = reader.frame(assembler, &self.budget, self.shared.min_bandwidth()).await?;
        if let Some(size) = self.widen(&self.receive_window, bytes.len()) {
            self.connection.set_receive_window(VarInt::from_u32(size));
        }
        self.deliver(Inbound::Frame { peer: self.link.peer, connection: self.link.id, lane, bytes }).await
    }

    fn widen(&self, window: &Mutex<Window>, bytes: usize) -> Option<u32> {
        if self.link.class == Class::Replica {
            return None;
        }
        window.lock().unwrap_or_else(PoisonError::into_inner).record(bytes, || self.connection.min_rtt())
    }

    fn open_once(&self, lane: Lane) -> Result<(), Fault> {
        let mut opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        if opened.contains(&lane) {
            return Err(Fault::MalformedStream("a second stream of a lane"));
        }
        opened.push(lane);
        Ok(())
    }

    /// Checks the peer's hello and brings the connection up, replacing a dead connection of the same replica.
    async fn accept_hello(&self, hello: Bytes) -> Result<(), Fault> {
        let (peer, class) = (self.link.peer, self.link.class);
        self.shared.handshake.accept_greeting(&peer, class, &hello).map_err(Fault::HelloRefused)?;
        let _ = self.hello_accepted.set(());
        if class == Class::Replica
            && let Some(older) = self.shared.table.of_peer(&peer).pop()
        {
            incumbent::check_challenger(&self.shared, &older, &self.connection).await?;
        }
        for older in self.shared.table.insert(&self.link) {
            older.close(Fault::Replaced);
            older.finished.wait().await;
        }
        // A key revoked before this connection entered the table was missed when its connections were closed (R8).
        if self.shared.directory.class(&peer) != Some(class) {
            return Err(Fault::UnknownKey);
        }
        self.deliver(Inbound::Up { peer, connection: self.link.id, hello }).await?;
        let _ = self.up.set(Instant::now());
        let address = peer_address(&self.connection);
        log_by_class!(class, event = "connection_up", ?peer, ?class, connection = %self.link.id, %address, "connection up");
        Ok(())
    }

    /// Waits while the channel is full. The stream is not read meanwhile, which slows the peer down.
    async fn deliver(&self, inbound: Inbound) -> Result<(), Fault> {
        self.shared.channels.deliver(self.link.class, inbound).await
    }

    /// Counts the fault, delivers `Down` and unblocks a replacing connection. Returns the time for which the connection was up.
    async fn finish(&self, fault: &Fault) -> Duration {
        self.shared.table.remove(&self.link);
        self.shared.counters.add_fault(fault, self.hello_accepted.initialized());
        let (peer, class, connection): (PublicKey, _, _) = (self.link.peer, self.link.class, self.link.id);
        let mut was_up = Duration::ZERO;
        if let Some(since) = self.up.get() {
            was_up = since.elapsed();
            log_by_class!(class, event = "connection_down", ?peer, ?class, %connection, %fault, "connection down");
            let _ = self.deliver(Inbound::Down { peer, connection, reason: fault.to_string() }).await;
        } else {
            tracing::debug!(event = "connection_ended", ?peer, ?class, %connection, %fault, "connection ended before it was up");
        }
        let _ = self.link.finished.set(());
        was_up
    }
}

/// Converts a task's result to a fault. Only the caller's `Handshake` can make a task panic.
fn task_fault(ended: Result<Fault, tokio::task::JoinError>) -> Fault {
    ended.unwrap_or_else(|error| Fault::Closed(error.to_string()))
}

/// Waits for all readers of a lost connection, and returns the first protocol violation in the remaining data.
async fn drain_readers(readers: &mut JoinSet<Fault>) -> Option<Fault> {
    let mut found = None;
    while let Some(ended) = readers.join_next().await {
        let fault = task_fault(ended);
        if found.is_none() && !matches!(fault, Fault::Lost(_)) {
            found = Some(fault);
        }
    }
    found
}
