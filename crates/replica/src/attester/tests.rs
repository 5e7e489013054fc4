//! Tests of the attester, with a real executor.

use super::*;
use crate::{ExecutionEffect, ExecutorCommand};
use pbft_message::{Authenticator, Batch, Blobs, ClientEntry, Parameters, ReplicaEntry, ReplicaId, Request, SequenceNumber};
use pbft_protocol::execution::{BatchExecutor, Ordered};
use pbft_protocol::service::{Context, RestoreError, Snapshot};
use pbft_samples::first_genesis;
use pbft_storage::{FetchedChunks, MemoryDisk};
use std::sync::Arc;

fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

struct NullService;

impl Service for NullService {
    fn execute(&mut self, _: &Context, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(Vec::new())
    }

    fn restore(&mut self, _: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        Ok(())
    }
}

struct Fixture {
    authenticator: Authenticator,
    execution: ExecutionStage<NullService, MemoryDisk>,
    attester: Attester<u8>,
}

impl Fixture {
    fn new(max_cached_result_bytes: usize) -> Self {
        let mut genesis = first_genesis(
            "test",
            (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(id | 128).public() }).collect(),
        );
        genesis.parameters = Parameters { max_cached_result_bytes, ..Parameters::default() };
        genesis.clients = vec![ClientEntry { signing_key: ClientId(key(20).public()), transport_key: key(21).public() }];
        let genesis = Arc::new(genesis);
        let executor = BatchExecutor::new(genesis.clone(), NullService);
        let execution = ExecutionStage::new(executor, vec![], FetchedChunks::new(MemoryDisk::default()), 1);
        Self { authenticator: Authenticator::new(genesis), execution, attester: Attester::new(key(2)) }
    }

    fn ask(&mut self, asker: u8, client: u8, timestamp: u64) -> Option<ReplicaMessage> {
        let request = (ClientId(key(client).public()), Timestamp(timestamp));
        self.attester.handle_query(Duration::ZERO, AttestationQuery { asker, query: timestamp, request }, &self.execution)
    }

    fn execute(&mut self, client: u8, timestamp: u64) -> Vec<(u8, ReplicaMessage)> {
        let request =
            Request { client: ClientId(key(client).public()), timestamp: Timestamp(timestamp), operations: Blobs::new(&[b"x"]) };
        let request = self.authenticator.verify_requests(vec![self.authenticator.sign_request(request, &key(client))]).remove(0);
        let body = Some(Batch::of_verified(1, vec![request.unwrap()]));
        let ordered = Ordered { view: View(0), sequence: self.execution.executed().next(), body };
        let effects = self.execution.handle(Duration::ZERO, ExecutorCommand::Execute(ordered)).unwrap();
        let Some(ExecutionEffect::Reply(replies)) = effects.first() else { unreachable!() };
        self.attester.handle_replies(Duration::ZERO, replies, self.execution.configuration())
    }
}

#[test]
fn r27_a_query_is_answered_after_execution_even_if_no_result_is_cached() {
    let mut fixture = Fixture::new(0);
    assert_eq!(fixture.ask(7, 20, 2), None);
    assert_eq!(fixture.execute(20, 1), []);
    let answers = fixture.execute(20, 2);
    let [(7, ReplicaMessage::Attestation { query: 2, attestation })] = answers.as_slice() else { unreachable!("{answers:?}") };
    assert_eq!((attestation.sequence, attestation.replica), (SequenceNumber(2), ReplicaId(2)));
    assert!(attestation.is_signed(attestation.signature(), fixture.execution.configuration()));
    assert_eq!(fixture.ask(7, 20, 2), None, "evicted results are not attested");
}

#[test]
fn r27_a_refused_request_is_not_attested() {
    let mut fixture = Fixture::new(1 << 20);
    fixture.ask(7, 30, 1);
    assert_eq!(fixture.execute(30, 1), []);
    assert_eq!(fixture.ask(7, 30, 1), None);
}

#[test]
fn r27_waiting_queries_and_late_attestations_are_bounded() {
    let mut fixture = Fixture::new(1 << 20);
    (0..5000).for_each(|_| _ = fixture.ask(1, 20, 1));
    assert_eq!(fixture.execute(20, 1).len(), MAX_PER_ASKER);
    (0..5000).for_each(|count| _ = fixture.ask((count % 200) as u8, 20, 2));
    assert_eq!(fixture.execute(20, 2).len(), MAX_WAITING_ATTESTATIONS);
    let answered: Vec<usize> = (0..9).map(|asker| (0..200).filter(|_| fixture.ask(asker, 20, 2).is_some()).count()).collect();
    assert_eq!(answered, [123, 123, 123, 123, 123, 123, 123, 116, 0], "an eighth each of a burst of 250 ms, at 256 µs each");
}
