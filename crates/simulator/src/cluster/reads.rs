//! Sends unordered reads (R21), and checks that an accepted result is true and not older than anything executed before.

use super::checks::Situation;
use super::workload::Workload;
use super::world::{Event, World};
use crate::checks::Invariant;
use pbft_byzantine::Strategy;
use pbft_message::{Blobs, Epoch, Read, ReadAnswer, ReplicaId};
use pbft_protocol::session::ReadTally;
use std::time::Duration;

/// A client waits this long, much longer than a real one, so that late answers count too.
const PATIENCE: Duration = Duration::from_millis(400);

/// A read in flight. Each client has at most one.
pub struct OpenRead {
    nonce: u64,
    epoch: Epoch,
    operation: Vec<u8>,
    tally: ReadTally,
    /// The highest revision that any replica had reached when the read was sent.
    floor: u64,
    deadline: Duration,
}

impl<W: Workload> World<W> {
    /// Starts a read, unless the client still waits for one.
    pub(super) fn tend_reads(&mut self, index: usize) {
        if self.clients[index].read.as_ref().is_some_and(|read| read.deadline > self.now) {
            return;
        }
        let (operation, floor, client) = (W::draw_read(&mut self.rng), self.workload.revision(), &mut self.clients[index]);
        client.reads_sent += 1;
        // The nonce's upper half stands for the connection, on which the daemon would answer.
        let (nonce, head) = ((index as u64) << 32 | client.reads_sent, client.session.chain().head().clone());
        let read = Read { nonce, client: client.session.client(), operations: Blobs::new(&[&operation]) };
        let (tally, deadline) = (ReadTally::new(&head, 1), self.now + PATIENCE);
        client.read = Some(OpenRead { nonce, epoch: head.epoch(), operation, tally, floor, deadline });
        for replica in &head.amended().replicas {
            self.transmit(Event::Read { to: replica.signing_key, client: index, read: read.clone() });
        }
    }

    /// Names a client that has completed no read since the faults stopped.
    pub(super) fn unanswered_read(&self) -> Option<(Invariant, String)> {
        let client = self.clients.iter().position(|client| !client.has_read_when_healed)?;
        Some((Invariant::RequestsAreAnswered, format!("no unordered read of client {client} succeeds")))
    }

    /// Whether a lying primary leaves less than a quorum of correct replicas at their barriers. Clients must then order their reads,
    /// as R21 allows.
    pub(super) fn is_liar_blocking_reads(&self) -> bool {
        let chain = &self.checks.chain;
        let is_liar = |id: ReplicaId| {
            let machine = self.machines.iter().find(|machine| chain.head().replica_with(machine.key) == Some(id));
            machine.and_then(|machine| machine.lie?.strategy).is_some_and(|strategy| strategy != Strategy::WrongReplier)
        };
        let correct = self.machines.iter().filter(|machine| machine.lie.is_none() && machine.is_member_of(chain));
        let unblocked = correct.filter_map(|machine| Some(&machine.running.as_ref()?.replica)).filter(|replica| {
            let is_behind = replica.read_barrier().is_some_and(|barrier| barrier.sequence() > replica.executed());
            !(is_behind && is_liar(chain.head().amended().primary(replica.view())))
        });
        unblocked.count() < chain.head().amended().quorum()
    }

    pub(super) fn on_read_answer(&mut self, index: usize, from: ReplicaId, answer: &ReadAnswer) {
        let (epoch, client) = (self.clients[index].session.chain().epoch(), &mut self.clients[index]);
        let Some(read) = client.read.as_mut().filter(|read| (read.nonce, read.epoch) == (answer.nonce, epoch)) else { return };
        if answer.revision < read.floor {
            self.checks.reached.insert(Situation::StaleReadAnswer);
        }
        read.tally.add(from, answer);
        let (floor, newest, workload) = (read.floor, self.workload.revision(), &self.workload);
        let held_at =
            |result: &[u8], revision| (floor..=newest).contains(&revision) && workload.is_result(&read.operation, result, revision);
        if let Some(result) = read.tally.result(0) {
            let is_fresh = (floor..=newest).any(|revision| held_at(result, revision));
            self.checks
                .expect(is_fresh, Invariant::Linearizable, || format!("client {index} read a result that is false since {floor}"));
        }
        if let Some((result, revision)) = read.tally.result_with_revision(0) {
            let detail = || format!("client {index} read at revision {revision}, sent at {floor} and answered at {newest}");
            self.checks.expect(held_at(result, revision), Invariant::Linearizable, detail);
            client.has_read_when_healed |= self.healed;
            client.read = None;
        }
    }
}
