//! Benchmarks agreement on a batch of 100 requests among four replica cores, including the signing of votes. There is no network,
//! disk or service. Signature verification would dominate, so a shared cache of valid signatures skips it.

#![allow(missing_docs, clippy::unwrap_used, clippy::arithmetic_side_effects, clippy::indexing_slicing)]

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::*;
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Config, Limits, MemoryDriver, Replica, Timing};
use pbft_samples::first_genesis;
use std::collections::VecDeque;
use std::sync::Arc;

const REPLICAS: u8 = 4;
const REQUESTS: u64 = 100;

/// Four replicas on a network without delay.
struct Cluster {
    authenticator: Authenticator,
    drivers: Vec<MemoryDriver>,
    sent: VecDeque<(usize, usize, Message)>,
    now: Now,
    timestamp: u64,
}

fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

impl Cluster {
    fn new() -> Self {
        let replica = |id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(100 + id).public() };
        let client = ClientEntry { signing_key: ClientId(key(50).public()), transport_key: key(51).public() };
        let mut genesis = first_genesis("bench", (0..REPLICAS).map(replica).collect());
        genesis.clients = vec![client];
        let authenticator = Authenticator::with_memory(Arc::new(genesis), 1024);
        let config = Config { authenticator: authenticator.clone(), timing: Timing::default(), limits: Limits::default() };
        let now = Now { wall: 1_700_000_000_000_000, ..Now::default() };
        let signer = |id: u8| authenticator.signer(ReplicaId(id.into()), key(id));
        let drivers = (0..REPLICAS).map(|id| MemoryDriver::new(Replica::new(config.clone(), signer(id), now))).collect();
        Self { authenticator, drivers, sent: VecDeque::new(), now, timestamp: 0 }
    }

    /// The next batch of requests, already verified, as the primary's core receives them.
    fn requests(&mut self) -> Vec<Verified<Signed<Request>>> {
        let client = key(50);
        let request = |timestamp| {
            let operations = Blobs::new(&[[7; 100]]);
            let request = Request { client: ClientId(client.public()), timestamp: Timestamp(timestamp), operations };
            sign_request(request, self.authenticator.domain(), &client)
        };
        let requests = (1..=REQUESTS).map(|number| request(self.timestamp + number)).collect();
        self.timestamp += REQUESTS;
        self.authenticator.verify_requests(requests).into_iter().map(Result::unwrap).collect()
    }

    fn replica(&mut self, id: usize) -> &mut Replica {
        self.drivers[id].replica.as_mut().unwrap()
    }

    fn agree(&mut self, requests: Vec<Verified<Signed<Request>>>) {
        let now = self.now;
        for request in requests {
            self.replica(0).handle_request(now, request).unwrap();
        }
        let before = self.replica(3).executed();
        self.settle(0);
        while let Some((from, to, message)) = self.sent.pop_front() {
            let sender = ReplicaId(u32::try_from(from).unwrap());
            let message = self.authenticator.verify_message(sender, message).unwrap();
            // Votes that arrive after the quorum may be rejected.
            let _ = self.replica(to).handle_message(now, sender, message);
            self.settle(to);
        }
        assert!(self.replica(3).executed() > before);
    }

    /// Carries out a replica's effects until it has no more.
    fn settle(&mut self, id: usize) {
        while let Some(at_once) = self.drivers[id].poll() {
            let write = self.drivers[id].sync(self.now).unwrap_or_default();
            for action in at_once.into_iter().chain(write.after) {
                self.act(id, action);
            }
        }
        // No replica restarts, and the journal would grow with every iteration.
        self.drivers[id].journal.clear();
    }

    fn act(&mut self, id: usize, action: Action) {
        match action {
            Action::Broadcast(message) => {
                let others = (0..self.drivers.len()).filter(|to| *to != id);
                self.sent.extend(others.map(|to| (id, to, message.clone())));
            }
            Action::Send(to, message) => self.sent.push_back((id, to.0 as usize, message)),
            Action::Execute(ordered) => {
                let is_checkpoint = ordered.sequence.0.is_multiple_of(Parameters::default().checkpoint_interval);
                let state = is_checkpoint.then(|| Digest::of("state", &[&ordered.sequence.0.to_le_bytes()]));
                let now = self.now;
                self.replica(id).handle_executed(now, ordered.sequence, state);
            }
            _ => {}
        }
    }
}

fn agreement(criterion: &mut Criterion) {
    let cluster = std::cell::RefCell::new(Cluster::new());
    let mut group = criterion.benchmark_group("agreement");
    group.throughput(Throughput::Elements(REQUESTS));
    group.bench_function("a batch of 100, four replicas", |bencher| {
        let requests = || cluster.borrow_mut().requests();
        bencher.iter_batched(requests, |requests| cluster.borrow_mut().agree(requests), BatchSize::PerIteration);
    });
    group.finish();
}

criterion_group!(benches, agreement);
criterion_main!(benches);
