//! Joins waiting reads into READ messages, and settles each from the replicas' answers (R21).
//!
//! Each read is accepted on its own, so a write to one key spoils no other read in the same message.

use pbft_message::call::{REVISION_READ, as_read_only};
use pbft_message::{Blob, Blobs, ClientId, Configuration, MAX_READ_BYTES, Read, ReadAnswer, ReplicaId};
use pbft_protocol::session::ReadTally;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::sync::oneshot;

/// The READ messages that leave without delay. Later reads wait, and then share a message.
const MAX_IN_FLIGHT: usize = 4;
/// On long links, further messages leave at intervals, up to this number. A replica has room for their copies too.
const MAX_DISTANT_IN_FLIGHT: usize = 16;
const MESSAGES_PER_ROUND_TRIP: u32 = 8;
/// An answer may have to wait for the commit of a batch.
const ROUND_TRIPS_PER_TIMEOUT: u32 = 3;
/// The primary answers at a later revision than distant backups. Without a true answer from every replica, only their answers to a
/// second copy of the message can confirm that revision. Copies are sent for this long after one was last missed.
const COPYING_TIME: Duration = Duration::from_secs(30);
const COPY_DELAY_ROUND_TRIPS: f32 = 0.6;
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(1);
/// The encoding overhead of an operation, and that of their list.
const LENGTH_BYTES: usize = 8;
/// Once a quorum has answered, the others get as long again, but at least this time.
const MIN_GRACE: Duration = Duration::from_millis(2);
/// The timeout grows by this many times the average latency of reads. Ordering a read that is only slow would double its cost.
const LATENCIES_PER_TIMEOUT: u32 = 4;
const MAX_EXTRA_TIMEOUT: Duration = Duration::from_secs(1);
/// A read is not asked again after this time, so that its wait stays bounded (R18).
const MAX_REPEAT_TIME: Duration = Duration::from_secs(1);
/// A shorter answer has ended at an operation that the replicas decline, and that would end the next answer too.
const FULL_ANSWER_BYTES: usize = 128 << 10;

/// Given an operation and its result at two revisions, whether that result also holds between them.
pub(crate) type HoldsInBetween = fn(&[u8], &[u8]) -> bool;

/// One operation and the channel to its caller. Dropping it tells the caller to order the operation.
pub(crate) struct PendingRead {
    pub operation: Blob,
    /// Set if the caller needs the revision.
    pub revision_rule: Option<HoldsInBetween>,
    pub first_sent_at: Option<Duration>,
    /// Set if the read did not fit into an answer: the number of results that did.
    pub results_per_answer: Option<usize>,
    /// Receives the result, and the revision or 0.
    pub done: oneshot::Sender<(Blob, u64)>,
}

/// A program's replica answers each kind of read in another way, so a message has only one kind.
#[derive(PartialEq)]
enum Kind {
    Service,
    Program,
    ProgramRevision,
}

impl PendingRead {
    fn kind(&self) -> Kind {
        match as_read_only(&self.operation) {
            None => Kind::Service,
            Some(_) if *self.operation == *REVISION_READ => Kind::ProgramRevision,
            Some(_) => Kind::Program,
        }
    }

    fn is_too_old(&self, now: Duration) -> bool {
        self.first_sent_at.is_some_and(|first| now.saturating_sub(first) >= MAX_REPEAT_TIME)
    }
}

/// A READ message in flight.
struct Flight {
    tally: ReadTally,
    /// The unsettled reads, with their places in the message.
    reads: Vec<(usize, PendingRead)>,
    /// The number of replicas that were asked, and of those that make a quorum.
    asked: usize,
    quorum: usize,
    /// The place after the last accepted result, and the size of all of them.
    answered_places: usize,
    accepted_bytes: usize,
    sent_at: Duration,
    deadline: Duration,
    has_copy: bool,
}

#[derive(Default)]
pub(crate) struct Reads {
    queued: VecDeque<PendingRead>,
    in_flight: BTreeMap<u64, Flight>,
    last_nonce: u64,
    average_latency: Duration,
    distance: Duration,
    next_measurement: Duration,
    last_sent_at: Duration,
    copying_until: Duration,
    /// The second copies, with the times at which they leave.
    copies: VecDeque<(Duration, Read)>,
}

impl Reads {
    pub fn push(&mut self, read: PendingRead) {
        if cost(&read) <= MAX_READ_BYTES - LENGTH_BYTES {
            self.queued.push_back(read);
        }
    }

    pub fn is_due(&self, now: Duration) -> bool {
        self.next_message_at().is_some_and(|due| due <= now)
    }

    fn next_message_at(&self) -> Option<Duration> {
        if self.queued.is_empty() {
            return None;
        }
        if self.in_flight.len() < MAX_IN_FLIGHT {
            return Some(Duration::ZERO);
        }
        let has_room = !self.distance.is_zero() && self.in_flight.len() < MAX_DISTANT_IN_FLIGHT;
        let interval = self.distance.checked_div(MESSAGES_PER_ROUND_TRIP)?;
        has_room.then(|| self.last_sent_at.saturating_add(interval))
    }

    /// Measuring locks every connection, so it is not done for each message.
    pub fn update_distance(&mut self, now: Duration, measure: impl FnOnce() -> Duration) {
        if now >= self.next_measurement {
            self.distance = measure();
            self.next_measurement = now.saturating_add(MEASUREMENT_INTERVAL);
        }
    }

    /// The next message for the `asked` replicas that can be reached. If they are no quorum, the waiting reads are ordered.
    pub fn next_message(
        &mut self,
        client: ClientId,
        configuration: &Configuration,
        asked: usize,
        (now, timeout): (Duration, Duration),
    ) -> Option<Read> {
        let quorum = configuration.amended().quorum();
        if asked < quorum {
            self.queued.clear();
            self.next_measurement = now;
            return None;
        }
        // Reads that are asked again stand at the front, and may need a message each. They must not hold up the others for long.
        while self.queued.pop_front_if(|read| read.is_too_old(now)).is_some() {}
        let max_reads = self.queued.front()?.results_per_answer.unwrap_or(usize::MAX);
        let kind = self.queued.front()?.kind();
        let (mut reads, mut bytes) = (Vec::new(), LENGTH_BYTES);
        let mut of_other_kinds = Vec::new();
        while reads.len() < max_reads
            && let Some(mut read) = self.queued.pop_front_if(|read| bytes.saturating_add(cost(read)) <= MAX_READ_BYTES)
        {
            if read.kind() != kind {
                of_other_kinds.push(read);
                continue;
            }
            bytes = bytes.saturating_add(cost(&read));
            read.first_sent_at.get_or_insert(now);
            reads.push((reads.len(), read));
        }
        for read in of_other_kinds.into_iter().rev() {
            self.queued.push_front(read);
        }
        let operations = Blobs::new(&reads.iter().map(|(_, read)| &read.operation).collect::<Vec<_>>());
        let for_latency = self.average_latency.saturating_mul(LATENCIES_PER_TIMEOUT);
        let extra_timeout = for_latency.max(self.distance.saturating_mul(ROUND_TRIPS_PER_TIMEOUT)).min(MAX_EXTRA_TIMEOUT);
        self.last_sent_at = now;
        let has_copy = now < self.copying_until && !self.distance.is_zero();
        let flight = Flight {
            has_copy,
            tally: ReadTally::new(configuration, reads.len()),
            reads,
            asked,
            quorum,
            answered_places: 0,
            accepted_bytes: 0,
            sent_at: now,
            deadline: now.saturating_add(timeout).saturating_add(extra_timeout),
        };
        self.last_nonce = self.last_nonce.wrapping_add(1);
        self.in_flight.insert(self.last_nonce, flight);
        let read = Read { nonce: self.last_nonce, client, operations };
        if has_copy {
            // By then, the backups have the proposals that the primary had made when the first arrived.
            self.copies.push_back((now.saturating_add(self.distance.mul_f32(COPY_DELAY_ROUND_TRIPS)), read.clone()));
        }
        Some(read)
    }

    /// The next second copy that is due.
    pub fn next_copy(&mut self, now: Duration) -> Option<Read> {
        self.copies.pop_front_if(|(due, _)| *due <= now).map(|(_, read)| read)
    }

    pub fn handle_answer(&mut self, now: Duration, from: ReplicaId, answer: &ReadAnswer) {
        let Some(flight) = self.in_flight.get_mut(&answer.nonce) else { return };
        flight.tally.add(from, answer);
        if flight.tally.answered() < flight.quorum {
            return;
        }
        flight.settle();
        for read in flight.take_overflow(now).into_iter().rev() {
            self.queued.push_front(read);
        }
        // Do not wait long for a replica that may be faulty.
        flight.deadline = flight.deadline.min(now.saturating_add(now.saturating_sub(flight.sent_at).max(MIN_GRACE)));
        if flight.tally.answered() >= flight.asked {
            flight.keep_unconfirmed();
            if !flight.has_copy && !std::mem::take(&mut flight.reads).is_empty() {
                self.copying_until = now.saturating_add(COPYING_TIME);
            }
        }
        if flight.reads.is_empty() {
            let latency = now.saturating_sub(flight.sent_at);
            self.average_latency =
                self.average_latency.saturating_mul(7).saturating_add(latency).checked_div(8).unwrap_or_default();
            self.in_flight.remove(&answer.nonce);
        }
    }

    pub fn poll_timeout(&self) -> Option<Duration> {
        let next_copy = self.copies.front().map(|(due, _)| *due);
        self.in_flight.values().map(|flight| flight.deadline).chain(self.next_message_at()).chain(next_copy).min()
    }

    pub fn handle_timeout(&mut self, now: Duration) {
        for (_, mut flight) in self.in_flight.extract_if(.., |_, flight| flight.deadline <= now) {
            flight.keep_unconfirmed();
            if !flight.reads.is_empty() {
                self.copying_until = now.saturating_add(COPYING_TIME);
            }
        }
    }

    /// Gives up the reads in flight, whose answers carry the ids of an epoch that has ended.
    pub fn abandon(&mut self) {
        self.in_flight.clear();
    }
}

impl Flight {
    /// Gives up the reads that a second answer cannot settle.
    fn keep_unconfirmed(&mut self) {
        self.reads.retain(|(place, read)| match (read.revision_rule, self.tally.result(*place)) {
            (Some(holds_in_between), Some(result)) => holds_in_between(&read.operation, result),
            _ => false,
        });
    }

    /// Takes the reads that did not fit into the answers. They are asked again in several messages, which travel together.
    fn take_overflow(&mut self, now: Duration) -> Vec<PendingRead> {
        let first = self.reads.partition_point(|(place, _)| *place < self.answered_places);
        if self.accepted_bytes < FULL_ANSWER_BYTES {
            return Vec::new();
        }
        let is_recent = |read: &PendingRead| !read.is_too_old(now);
        let results_per_answer = Some(self.answered_places);
        self.reads.drain(first..).map(|(_, read)| PendingRead { results_per_answer, ..read }).filter(is_recent).collect()
    }

    fn settle(&mut self) {
        for (place, read) in std::mem::take(&mut self.reads) {
            let accepted = match read.revision_rule {
                Some(holds) => self.tally.result_between_reports(place, |result| holds(&read.operation, result)),
                None => self.tally.result(place).map(|result| (result, 0)),
            };
            match accepted {
                Some((result, revision)) => {
                    self.answered_places = self.answered_places.max(place.saturating_add(1));
                    self.accepted_bytes = self.accepted_bytes.saturating_add(result.len());
                    let _ = read.done.send((result.clone(), revision));
                }
                None => self.reads.push((place, read)),
            }
        }
    }
}

fn cost(read: &PendingRead) -> usize {
    read.operation.len().saturating_add(LENGTH_BYTES)
}

#[cfg(test)]
mod tests;
