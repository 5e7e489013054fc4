//! Runs signed requests through a replica's executor, and records digests of all results and checkpoints.

use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{
    Amendment, Approval, Authenticator, Batch, Blobs, ClientEntry, ClientId, ClusterAction, ClusterOperation, Epoch, Genesis,
    Outcome, Parameters, PolicyChange, PolicyRefusal, Ready, ReplicaEntry, ReplicaId, Request, ServiceParameters, ServiceSettings,
    SignedChange, Signer, Timestamp, View, codec,
};
use pbft_protocol::execution::{BatchExecutor, Ordered};
use pbft_samples::first_genesis;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

/// Keys are numbered: clients from 0, then the operator, then the replicas.
pub const CLIENTS: u8 = 5;
pub const OPERATOR: u8 = 10;
const FIRST_REPLICA: u8 = 20;

pub fn secret(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

pub fn entry(number: u8) -> ClientEntry {
    ClientEntry { signing_key: ClientId(secret(number).public()), transport_key: secret(number + 100).public() }
}

/// A cluster with a checkpoint after every batch. Each shows the clients' debts, which pins the prices of work.
pub fn genesis(version: u32, quota_bytes: u64) -> Genesis {
    let replica = |keys: ClientEntry| ReplicaEntry { signing_key: keys.signing_key.0, transport_key: keys.transport_key };
    let mut genesis = first_genesis("recorded", (FIRST_REPLICA..FIRST_REPLICA + 4).map(entry).map(replica).collect());
    genesis.parameters = Parameters {
        checkpoint_interval: 1,
        requests_in_flight: 4,
        max_operations: 65_536,
        max_cached_result_bytes: 256 << 10,
        ..Parameters::default()
    };
    genesis.service = ServiceParameters { buckets: 8, ..ServiceParameters::default() };
    genesis.operators = vec![entry(OPERATOR)];
    genesis.clients = (0..CLIENTS).map(entry).collect();
    genesis.set_service_settings(ServiceSettings { version, quota_bytes });
    genesis
}

pub struct Recorder {
    pub executor: BatchExecutor<KeyValueStore>,
    authenticator: Authenticator,
    /// The clock of all replicas, in microseconds.
    pub time: u64,
    /// The store's revision in the last response.
    pub revision: u64,
    pub policy_revision: u64,
    results: Digest,
    roots: Digest,
    pub refusals: BTreeSet<String>,
}

impl Recorder {
    pub fn new(genesis: Genesis, sizes: Sizes) -> Self {
        let genesis = Arc::new(genesis);
        Self {
            executor: BatchExecutor::new(genesis.clone(), KeyValueStore::with_sizes(&genesis.service, sizes)),
            policy_revision: genesis.has_accounts().into(),
            authenticator: Authenticator::with_memory(genesis, 16),
            time: 1 << 40,
            revision: 1,
            results: Digest::ZERO,
            roots: Digest::ZERO,
            refusals: BTreeSet::new(),
        }
    }

    pub fn summary(&self) -> String {
        format!(
            "{} batches, revision {}\n  results {}\n  roots   {}",
            self.executor.executed(),
            self.revision,
            self.results,
            self.roots
        )
    }

    /// Runs commands and operations in one request. Returns the responses of the commands that succeeded.
    pub fn run(&mut self, client: u8, operations: &[Vec<u8>]) -> Vec<ResponseBody> {
        let mut bodies = Vec::new();
        for result in self.submit(client, operations).each() {
            if let Ok(KvResult::Error(error)) = KvResult::decode(result) {
                self.note_refusal("operation", &error);
                continue;
            }
            match codec::decode::<Result<Response, StoreError>>(result) {
                Ok(Ok(response)) => {
                    self.revision = response.revision;
                    bodies.push(response.body);
                }
                Ok(Err(error)) => self.note_refusal("command", &error),
                Err(_) => {}
            }
        }
        bodies
    }

    pub fn commands(&mut self, client: u8, commands: impl IntoIterator<Item = Command>) -> Vec<ResponseBody> {
        self.run(client, &commands.into_iter().map(|command| command.encode()).collect::<Vec<_>>())
    }

    /// Records the answer to an unordered query. Clients compare these between replicas too.
    pub fn query(&mut self, client: u8, query: Query) {
        let answer = self.executor.query_from(entry(client).transport_key, &query.encode(), &mut 0);
        self.record(&codec::encode(&answer));
    }

    pub fn report_clocks(&mut self) {
        for replica in FIRST_REPLICA..FIRST_REPLICA + 3 {
            self.execute(replica, self.executor.clock_report(entry(replica).signing_key, self.time));
        }
    }

    pub fn edit_policy(&mut self, edits: &[PolicyEdit]) {
        self.submit_policy(self.policy_revision, edits, OPERATOR);
    }

    pub fn submit_policy(&mut self, revision: u64, edits: &[PolicyEdit], signer: u8) {
        let change = PolicyChange::new(self.executor.configuration(), revision, codec::encode(&edits));
        let approvals = vec![Approval::sign(&change.digest(), &secret(signer))];
        let results = self.submit(OPERATOR, &[ClusterOperation::ChangePolicy { change, approvals }.encode()]);
        match codec::decode::<Result<(), PolicyRefusal>>(results.each().next().unwrap()).unwrap() {
            Ok(()) => self.policy_revision += 1,
            Err(refusal) => self.note_refusal("policy", &refusal),
        }
    }

    /// Orders a change of the configuration, and enters the next epoch.
    pub fn amend(&mut self, amendment: Amendment) {
        assert_eq!(self.submit_change(amendment), ClusterOperation::DONE);
        self.executor.enter_epoch(Epoch(self.executor.configuration().epoch().0 + 1));
    }

    /// Orders a change of the configuration, and returns the result.
    pub fn submit_change(&mut self, amendment: Amendment) -> Vec<u8> {
        let configuration = self.executor.configuration().clone();
        let action = ClusterAction::Change(Box::new(SignedChange::new(configuration.propose(amendment), [&secret(OPERATOR)])));
        let confirm = |number: u8| {
            let replica = ReplicaId(number.into());
            let signer = Signer::new(replica, *configuration.domain(), secret(FIRST_REPLICA + number));
            (replica, signer.sign(Ready { action: action.digest(), replica }).signature())
        };
        let ready = (0..3).map(confirm).collect();
        let results = self.submit(OPERATOR, &[ClusterOperation::Apply { action, ready }.encode()]);
        results.each().next().unwrap().to_vec()
    }

    pub fn submit(&mut self, sender: u8, operations: &[Vec<u8>]) -> Blobs {
        let timestamp = Timestamp(self.executor.executed().next().0);
        let request = Request { client: entry(sender).signing_key, timestamp, operations: Blobs::new(operations) };
        let Outcome::Executed(results) = self.execute(sender, request) else { panic!("the request was refused") };
        self.record(&codec::encode(&results));
        results
    }

    pub fn execute(&mut self, sender: u8, request: Request) -> Outcome {
        let signed = self.authenticator.sign_request(request, &secret(sender));
        let verified = self.authenticator.verify_requests(vec![signed]).remove(0).unwrap();
        let body = Some(Batch::of_verified(self.time, vec![verified]));
        let ordered = Ordered { view: View(0), sequence: self.executor.executed().next(), body };
        let mut executed = self.executor.execute(&ordered).unwrap();
        self.roots = Digest::of("roots", &[self.roots.as_bytes(), executed.checkpoint.unwrap().as_bytes()]);
        executed.replies.remove(0).outcome
    }

    fn record(&mut self, result: &[u8]) {
        self.results = Digest::of("results", &[self.results.as_bytes(), result]);
    }

    /// Notes the kind of a refusal: the text that it carries, or else the names of its variants.
    fn note_refusal(&mut self, subject: &str, error: &dyn Debug) {
        let error = format!("{error:?}");
        let kind = match error.split('"').nth(1) {
            Some(text) => text.to_owned(),
            None => error.split(' ').next().unwrap().split_terminator(['(', ')']).take(2).collect::<Vec<_>>().join("::"),
        };
        self.refusals.insert(format!("{subject}: {kind}"));
    }
}
