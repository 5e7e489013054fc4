//! The [`Outbound`] hook of a replica in a devnet. It applies the current strategy, then traces the result.
//!
//! The strategy changes while the replica runs, because a primary that restarts leaves its view (R15) and so could never lie in it.

use super::describe::{sent_message, sent_reply};
use super::record::{Applied, Record, Settings};
use super::sampling::Sampling;
use crate::live_view::lock;
use crate::live_view::summary::{Summary, signature_hex};
use pbft_byzantine::Lie;
use pbft_crypto::PublicKey;
use pbft_message::{Chain, HandOff, Message, NULL_DIGEST, ReplicaId, ReplicaMessage, Reply, View, codec};
use pbft_protocol::{Now, Outbound, Outgoing, Traffic};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// Capacity of the queue to the writing thread. If it is full, the hook drops the record.
const QUEUE_CAPACITY: usize = 2048;
/// The writing thread gathers records for this long, so that it wakes once for many.
const WRITE_DELAY: Duration = Duration::from_millis(10);

/// An entry of the queue. The messages share their bytes with the originals, and the writing thread describes them.
enum Observed {
    Sent(u64, ReplicaId, Message),
    Received(u64, ReplicaId, Message),
    Replied(u64, Reply),
    Record(Record),
}

/// New settings on their way from the reading thread to the hook.
#[derive(Default)]
struct Mailbox {
    is_full: AtomicBool,
    update: Mutex<Update>,
}

#[derive(Default)]
struct Update {
    sampling: Option<Sampling>,
    /// `Some(None)` makes the replica honest.
    strategy: Option<Option<Outbound>>,
    /// Messages to send once, whatever the strategy.
    suspicions: Vec<Outgoing>,
}

struct Tap {
    mailbox: Arc<Mailbox>,
    queue: SyncSender<Observed>,
    sampling: Option<Sampling>,
    strategy: Option<Outbound>,
}

/// Connects to the collector at `socket` and returns the hook. `build` makes a strategy for the newest epoch of a chain.
pub fn connect(
    socket: &Path,
    key: PublicKey,
    chain: Chain,
    lie: Option<Lie>,
    build: impl Fn(Chain, Lie) -> Outbound + Send + 'static,
) -> io::Result<Outbound> {
    let (reader, mailbox) = (UnixStream::connect(socket)?, Arc::new(Mailbox::default()));
    let (writer, (queue, observed)) = (reader.try_clone()?, sync_channel(QUEUE_CAPACITY));
    let strategy = lie.map(|lie| build(chain.clone(), lie));
    let mut tap = Tap { mailbox: mailbox.clone(), queue: queue.clone(), sampling: None, strategy };
    tap.record(Observed::Record(Record::Hello(key)));
    thread::Builder::new().name("trace-write".to_owned()).spawn(move || write_records(writer, &observed))?;
    thread::Builder::new()
        .name("trace-read".to_owned())
        .spawn(move || read_settings(reader, &mailbox, &queue, key, chain, lie, build))?;
    Ok(Box::new(move |now, traffic| tap.handle(now, traffic)))
}

impl Tap {
    fn handle(&mut self, now: Now, traffic: Traffic<'_>) -> Vec<Outgoing> {
        let mut suspicions = Vec::new();
        if self.mailbox.is_full.load(Ordering::Acquire) {
            let mut update = lock(&self.mailbox.update);
            self.mailbox.is_full.store(false, Ordering::Release);
            self.sampling = update.sampling;
            suspicions = std::mem::take(&mut update.suspicions);
            if let Some(strategy) = update.strategy.take() {
                self.strategy = strategy;
            }
        }
        if let (Some(sampling), Traffic::Received { from, message }) = (&self.sampling, &traffic)
            && is_traced(sampling, message)
        {
            self.record(Observed::Received(now.wall, *from, (*message).clone()));
        }
        let mut outgoing = match &mut self.strategy {
            Some(strategy) => strategy(now, traffic),
            None => traffic.unchanged(),
        };
        outgoing.append(&mut suspicions);
        if let Some(sampling) = &self.sampling {
            outgoing.iter().filter_map(|one| self.observe(sampling, now.wall, one)).for_each(|observed| self.record(observed));
        }
        outgoing
    }

    fn observe(&self, sampling: &Sampling, time: u64, outgoing: &Outgoing) -> Option<Observed> {
        match outgoing {
            Outgoing::Replica(to, message) if is_traced(sampling, message) => Some(Observed::Sent(time, *to, message.clone())),
            Outgoing::Replica(to, Message::PrePrepare { header, .. }) if self.strategy.is_some() => {
                Some(Observed::Record(Record::Proposed { to: *to, signature: signature_hex(header.signature()) }))
            }
            Outgoing::Client(ReplicaMessage::Replies(replies)) => {
                let reply = replies.iter().find(|reply| sampling.includes(reply.sequence.0, false))?;
                Some(Observed::Replied(time, reply.clone()))
            }
            _ => None,
        }
    }

    fn record(&self, observed: Observed) {
        let _ = self.queue.try_send(observed);
    }
}

fn is_traced(sampling: &Sampling, message: &Message) -> bool {
    let (sequence, digest) = match message {
        Message::PrePrepare { header, .. } => (header.sequence, header.digest),
        Message::Prepare { prepare, .. } => (prepare.sequence, prepare.digest),
        Message::Commit(commit) => (commit.sequence, commit.digest),
        Message::Checkpoint(checkpoint) => (checkpoint.sequence, checkpoint.digest),
        Message::Suspect { .. } | Message::ViewChange(_) | Message::NewView(_) | Message::Evidence(_) => return true,
        Message::Pace(pace) => return pace.suspects,
        _ => return false,
    };
    sampling.includes(sequence.0, digest == NULL_DIGEST)
}

fn write_records(socket: UnixStream, queue: &Receiver<Observed>) -> io::Result<()> {
    let mut socket = BufWriter::new(socket);
    while let Ok(first) = queue.recv() {
        thread::sleep(WRITE_DELAY);
        for record in std::iter::once(first).chain(queue.try_iter()).filter_map(into_record) {
            serde_json::to_writer(&mut socket, &record)?;
            socket.write_all(b"\n")?;
        }
        socket.flush()?;
    }
    Ok(())
}

fn into_record(observed: Observed) -> Option<Record> {
    Some(match observed {
        Observed::Sent(time, to, message) => Record::Sent(Box::new(sent_message(time, to, &message)?)),
        Observed::Received(time, from, message) => Record::Received { time, from, summary: Summary::of_message(&message)? },
        Observed::Replied(time, reply) => Record::Sent(Box::new(sent_reply(time, &reply))),
        Observed::Record(record) => record,
    })
}

/// Applies and confirms each line of settings, until the collector closes the socket.
fn read_settings(
    socket: UnixStream,
    mailbox: &Mailbox,
    queue: &SyncSender<Observed>,
    key: PublicKey,
    mut chain: Chain,
    mut lie: Option<Lie>,
    build: impl Fn(Chain, Lie) -> Outbound,
) -> Option<()> {
    for line in BufReader::new(socket).lines() {
        let settings: Settings = serde_json::from_str(&line.ok()?).ok()?;
        let before = (lie, chain.epoch());
        chain = chain.extend(&codec::decode::<Vec<HandOff>>(&settings.hand_offs).ok()?).ok()?;
        lie = settings.lie.as_deref().and_then(|name| name.parse().ok());
        let strategy = (before != (lie, chain.epoch())).then(|| lie.map(|lie| build(chain.clone(), lie)));
        let suspicions = settings.suspect.map(|view| suspect(view, key, &chain)).unwrap_or_default();
        let mut update = lock(&mailbox.update);
        *update = Update { sampling: settings.sampling, strategy: strategy.or(update.strategy.take()), suspicions };
        mailbox.is_full.store(true, Ordering::Release);
        drop(update);
        let applied = Applied { is_tracing: settings.sampling.is_some(), lie: settings.lie };
        queue.send(Observed::Record(Record::Applied(applied))).ok()?;
    }
    None
}

/// SUSPECT for all peers, which every protocol version takes as a wish. It is unsigned, so unlike a VIEW-CHANGE it cannot contradict the replica's journal (R10).
fn suspect(view: View, key: PublicKey, chain: &Chain) -> Vec<Outgoing> {
    let own = chain.head().replica_with(key);
    let peers = chain.head().amended().replica_ids().filter(|id| Some(*id) != own);
    peers.map(|peer| Outgoing::Replica(peer, Message::Suspect { view })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hook_records_only_while_tracing_and_never_waits_for_its_queue() {
        let (queue, observed) = sync_channel(2);
        let mut tap = Tap { mailbox: Arc::default(), queue, sampling: None, strategy: None };
        for (sampling, recorded) in [(None, 0), (Some(Sampling::ALL), 2), (None, 0)] {
            lock(&tap.mailbox.update).sampling = sampling;
            tap.mailbox.is_full.store(true, Ordering::Release);
            for _ in 0..5 {
                let traffic = Traffic::Leaving { to: ReplicaId(1), message: Box::new(Message::Suspect { view: View(0) }) };
                assert_eq!(tap.handle(Now { monotonic: Duration::ZERO, wall: 0 }, traffic).len(), 1);
            }
            assert_eq!(observed.try_iter().count(), recorded);
        }
    }
}
