//! Answers unordered reads (R21), service queries (R26), requests for attestations (R27) and fetches (R34), as the daemon does.

use crate::checks::{Invariant, Situation};
use crate::genesis::client_entry;
use crate::world::World;
use pbft_message::{ClientMessage, Read, ReadAnswer, ReplicaMessage, Reply, SequenceNumber};
use pbft_replica::{ArrivedRead, AttestationQuery, ServiceQuery};

/// The steps on fetches at one instant. They are few, so that batches run in between.
const FETCH_STEPS: usize = 2;

impl World {
    pub(super) fn on_query(&mut self, asker: u32, process: u32, message: ClientMessage) {
        let node = &mut self.processes[process as usize];
        let now = node.now(self.now).monotonic;
        let Some(running) = &mut node.running else { return };
        match message {
            ClientMessage::ServiceQuery { query, question } => {
                running.queries.push(now, None, ServiceQuery { asker, query, question })
            }
            ClientMessage::Fetch(fetch) => {
                let is_short = running.execution.is_short_fetch(&fetch.question);
                running.fetches.push(now, asker, None, fetch, is_short)
            }
            ClientMessage::Read(read) => self.on_read(asker, process, read),
            ClientMessage::Attest { query, client, timestamp } => {
                let query = AttestationQuery { asker, query, request: (client, timestamp) };
                let answer = running.attester.handle_query(now, query, &running.execution);
                answer.into_iter().for_each(|answer| self.attest(process, asker, answer));
            }
            other => unreachable!("no client sends {other:?}"),
        }
        self.answer_queries(process);
    }

    fn on_read(&mut self, asker: u32, process: u32, read: Read) {
        let node = &mut self.processes[process as usize];
        let now = node.now(self.now).monotonic;
        let Some(running) = node.running.as_mut().filter(|running| !running.blocked_on_disk) else { return };
        let Some(barrier) = running.replica.read_barrier() else { return };
        let (id, executed) = (running.core.id, running.execution.executed());
        if node.correct {
            let supported = self.checkers.of(running.core.epoch()).highest_supported(id.0);
            self.verdict.expect(barrier.sequence() >= supported, Invariant::ReadsAreFresh, || {
                format!("replica {id} has helped to commit {supported}, but a read waits only for {}", barrier.sequence())
            });
            self.situations.reach_if(barrier.sequence() > executed, Situation::ReadWaits);
            let ends_epoch = self.history.reference.epoch_of(executed.next()) > barrier.epoch();
            self.situations.reach_if(ends_epoch, Situation::ReadAtEndOfEpoch);
        }
        self.verdict.expect(running.replica.non_voting_reason().is_none(), Invariant::ReadsAreFresh, || {
            format!("replica {id} does not vote, but accepts a read")
        });
        // The network may duplicate a read, and a view change may lower the barrier between the copies.
        let lowest = running.barriers.entry((asker, read.nonce)).or_insert(barrier.sequence());
        *lowest = barrier.sequence().min(*lowest);
        running.reads.push(now, asker, ArrivedRead { read, peer: client_entry(asker).transport_key, barrier });
    }

    /// Sends the answers that the executor's present state allows.
    pub(super) fn answer_queries(&mut self, process: u32) {
        let now = self.processes[process as usize].now(self.now).monotonic;
        while let Some(running) = &mut self.processes[process as usize].running
            && let Some((asker, answer)) = running.reads.poll(now, &running.execution)
        {
            let (barrier, executed) = (running.barriers[&(asker, answer.nonce)], running.execution.executed());
            if self.processes[process as usize].correct {
                self.check_read_answer(&answer, barrier, executed);
            }
            self.answer(process, asker, ReplicaMessage::Read(answer));
        }
        while let Some(running) = &mut self.processes[process as usize].running
            && running.queries.has_unasked(running.execution.executed())
        {
            let execution = &running.execution;
            let ask = |asker: u32, question: &[u8], bookmark: &mut u64| {
                execution.query_from(client_entry(asker).transport_key, question, bookmark)
            };
            for (asker, answer) in running.queries.poll(now, execution.executed(), ask, || true) {
                self.answer(process, asker, answer);
            }
        }
        self.work_on_fetches(process);
    }

    pub(super) fn work_on_fetches(&mut self, process: u32) {
        let now = self.processes[process as usize].now(self.now).monotonic;
        for _ in 0..FETCH_STEPS {
            let Some(running) = &mut self.processes[process as usize].running else { return };
            let execution = &running.execution;
            let finished = running.fetches.step(now, execution.executed(), |asker, question, progress| {
                execution.fetch_from(client_entry(asker).transport_key, question, progress)
            });
            finished.into_iter().for_each(|(asker, answer)| self.answer(process, asker, answer));
        }
    }

    /// A correct replica answers a read from a state that has passed the barrier, and whose epoch goes on.
    fn check_read_answer(&self, answer: &ReadAnswer, barrier: SequenceNumber, executed: SequenceNumber) {
        let reference = &self.history.reference;
        let is_current = executed >= barrier && reference.epoch_of(executed.next()) == answer.epoch;
        let has_revision = self.plan.activities.has_program || reference.revision_at(executed) == Some(answer.revision);
        self.verdict.expect(is_current && has_revision, Invariant::ReadsAreFresh, || {
            format!("a replica at {executed} answers a read with the barrier {barrier} at revision {}", answer.revision)
        });
    }

    /// Sends the attestations that waited for these replies.
    pub(super) fn attest_replies(&mut self, process: u32, replies: &[Reply]) {
        let node = &mut self.processes[process as usize];
        let now = node.now(self.now).monotonic;
        let Some(running) = &mut node.running else { return };
        for (asker, answer) in running.attester.handle_replies(now, replies, running.execution.configuration()) {
            self.attest(process, asker, answer);
        }
    }

    fn attest(&mut self, process: u32, asker: u32, answer: ReplicaMessage) {
        if let (true, ReplicaMessage::Attestation { attestation, .. }) = (self.processes[process as usize].correct, &answer) {
            self.history.reference.attested(attestation);
        }
        self.answer(process, asker, answer);
    }
}
