//! The real store, wrapped so that the oracle learns of each command and each expiry in the order of execution.

use pbft_message::{Blobs, ClientId, SequenceNumber, codec};
use pbft_protocol::service::{ClockReading, Context, Readout, RestoreError, Service, Snapshot, Usage};
use pbft_services::kv::{Command, Cursor, EventPage, KeyValueStore, LeaseId, Query, Response, ResponseBody};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// One change of, or question to, the store.
pub enum Step {
    Command { context: Context, operation: Vec<u8>, result: Vec<u8> },
    ProposedTime(u64),
    Expiry(LeaseId),
}

/// The steps since the oracle last took them. Replicas execute one at a time, so they all share one log.
pub type StepLog = Arc<Mutex<Vec<Step>>>;

pub struct Recorder {
    pub store: KeyValueStore,
    pub log: StepLog,
    /// The name under which the recorder lists the leases. It sends no other commands to the store.
    pub observer: ClientId,
}

impl Recorder {
    /// The revision and the leases.
    fn leases(&mut self) -> (u64, BTreeSet<LeaseId>) {
        let context = Context { client: self.observer, time: 0, sequence: SequenceNumber::GENESIS, max_result_bytes: 1 << 20 };
        match Response::decode(&self.store.execute(&context, &Command::Leases.encode())) {
            Ok(Response { revision, body: ResponseBody::Leases(ids) }) => (revision, ids.into_iter().collect()),
            other => unreachable!("the store lists its leases as {other:?}"),
        }
    }

    /// The lease of the first key that a revision deleted.
    fn lease_ended_by(&self, revision: u64) -> Option<LeaseId> {
        let page = self.store.query(&Query::Events(Cursor { revision, index: 0 }).encode())?;
        let EventPage::Events(events) = codec::decode(&page).ok()? else { return None };
        Some(events.first()?.previous.as_ref()?.lease)
    }
}

impl Service for Recorder {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        let result = self.store.execute(context, operation);
        self.log.lock().unwrap().push(Step::Command { context: *context, operation: operation.to_vec(), result: result.clone() });
        result
    }

    fn advance_clock(&mut self, clock: u64, time: u64) {
        let (first, before) = self.leases();
        self.store.advance_clock(clock, time);
        let (last, after) = self.leases();
        // The store may end leases in any order, so the model takes the order, and nothing else, from the store's events.
        let order: Vec<_> = (first + 1..=last).map(|revision| self.lease_ended_by(revision)).collect();
        let mut expired: Vec<LeaseId> = before.difference(&after).copied().collect();
        expired.sort_by_key(|id| order.iter().position(|ended| *ended == Some(*id)));
        self.log.lock().unwrap().extend(expired.into_iter().map(Step::Expiry));
    }

    fn is_read(&self, operation: &[u8]) -> bool {
        self.store.is_read(operation)
    }

    fn max_version(&self) -> u32 {
        self.store.max_version()
    }

    fn set_version(&mut self, version: u32) {
        self.store.set_version(version);
    }

    fn starts_at_genesis_version(&self) -> bool {
        true
    }

    fn set_quota(&mut self, bytes: u64) {
        self.store.set_quota(bytes);
    }

    fn usage(&self) -> Option<Usage> {
        self.store.usage()
    }

    fn uses_clock(&self) -> bool {
        self.store.uses_clock()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.store.next_deadline()
    }

    fn corrects_clock(&self) -> bool {
        self.store.corrects_clock()
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        self.store.observe_clock(reading);
        if let (ClockReading::Proposal { clock, .. }, true) = (reading, self.store.corrects_clock()) {
            self.log.lock().unwrap().push(Step::ProposedTime(clock));
        }
    }

    fn is_status_query(&self, question: &[u8]) -> bool {
        self.store.is_status_query(question)
    }

    fn read(&self, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.store.read(operations, max_result_bytes)
    }

    fn query(&self, question: &[u8]) -> Option<Vec<u8>> {
        self.store.query(question)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.store.snapshot()
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        self.store.changed_chunks()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.store.restore(chunks)
    }
}
