//! Sends unordered reads (R21), and checks that an accepted result is true and not older than anything committed before.

use super::queries::{OpenRead, PATIENCE};
use crate::checks::store::Model;
use crate::checks::{Invariant, Situation};
use crate::clients::gateway::draw_range;
use crate::world::World;
use pbft_message::{Blobs, ClientMessage, Configuration, Read, ReadAnswer, ReplicaId, codec};
use pbft_protocol::session::ReadTally;
use pbft_services::kv::{
    Action, ActionResult, Command, Entry, KeyRange, KvResult, Operation, Range, RangeResult, Response, ResponseBody, StepResult,
};

impl World {
    /// Sometimes starts a read, while the client has other work too.
    pub(super) fn tend_reads(&mut self, id: u32) {
        let client = &self.clients[id as usize];
        if self.plan.activities.has_queries && (client.remaining > 0 || !client.is_idle()) && self.rng.percent(25) {
            self.start_read(id);
        }
    }

    /// Sometimes starts a read just after a write was acknowledged, when some replicas have yet to execute it.
    pub(super) fn race_with_read(&mut self) {
        if self.plan.activities.has_queries && self.rng.percent(30) {
            let reader = self.rng.below(self.plan.clients.into()) as u32;
            self.start_read(reader);
        }
    }

    /// Starts a read, unless the client still waits for one.
    pub fn start_read(&mut self, id: u32) {
        if self.plan.activities.has_program {
            return self.start_program_read(id);
        }
        let (client, model) = (&mut self.clients[id as usize], &self.history.reference.store.model);
        if !client.is_ordinary() || client.read.as_ref().is_some_and(|read| read.deadline > self.now) {
            return;
        }
        let (head, key) = (client.session.chain().head().clone(), client.operations.key());
        let keys =
            if self.plan.activities.gateways > 0 && self.rng.percent(50) { draw_range(&mut self.rng) } else { KeyRange::key(&key) };
        let is_command = head.service_version() >= 2 && (keys != KeyRange::key(&key) || self.rng.percent(50));
        let (keys, operation) = if is_command {
            (keys.clone(), Command::Action(Action::Range(Range::new(keys))).encode())
        } else {
            (KeyRange::key(&key), Operation::get(key).encode())
        };
        client.reads_sent += 1;
        // Every fourth read also holds a write, at which a replica must stop.
        let operations = match client.reads_sent % 4 {
            0 => vec![operation.clone(), Operation::delete("k0").encode(), operation],
            _ => vec![operation],
        };
        let (nonce, tally, deadline) = (client.reads_sent, ReadTally::new(&head, operations.len()), self.now + PATIENCE);
        client.read = Some(OpenRead { nonce, epoch: head.epoch(), keys, tally, floor: model.revision(), deadline });
        let read = Read { nonce, client: client.session.client(), operations: Blobs::new(&operations) };
        self.send_to_all(id, &ClientMessage::Read(read));
    }

    pub(super) fn on_read_answer(&mut self, id: u32, from: ReplicaId, answer: &ReadAnswer) {
        if self.plan.activities.has_program {
            return self.on_program_read_answer(id, from, answer);
        }
        let (client, model) = (&mut self.clients[id as usize], &self.history.reference.store.model);
        let epoch = client.session.chain().epoch();
        let Some(read) = client.read.as_mut().filter(|read| (read.nonce, read.epoch) == (answer.nonce, epoch)) else { return };
        if answer.revision < read.floor {
            self.situations.reach(Situation::StaleReadAnswer);
            self.verdict.expect(!can_outvote(client.session.chain().head(), answer), Invariant::ReadsAreFresh, || {
                format!("client {id} would accept the stale answer of replica {from} if f liars repeated it")
            });
        }
        read.tally.add(from, answer);
        self.verdict.expect(read.tally.result(1).is_none(), Invariant::ReadsAreFresh, || {
            format!("client {id} accepts a result for a write in its read")
        });
        let (floor, newest) = (read.floor, model.revision());
        if let Some(result) = read.tally.result(0) {
            let is_fresh = (floor..=newest).any(|revision| held_at(model, &read.keys, result, revision));
            self.verdict
                .expect(is_fresh, Invariant::ReadsAreFresh, || format!("client {id} read a result that is false since {floor}"));
        }
        let holds_in_between = |result: &[u8]| {
            let found = RangeResult { entries: entries_in(result).unwrap_or_default(), ..RangeResult::default() };
            Range::new(read.keys.clone()).holds_in_between(&found)
        };
        if let Some((result, revision)) = read.tally.result_between_reports(0, holds_in_between) {
            let is_true = (floor..=newest).contains(&revision) && held_at(model, &read.keys, result, revision);
            self.verdict.expect(is_true, Invariant::ReadsAreFresh, || {
                format!("client {id} read at revision {revision}, sent at {floor} and answered at {newest}")
            });
            self.situations.reach(Situation::ReadAccepted);
            (client.read, client.reads_accepted) = (None, client.reads_accepted + 1);
        }
    }
}

/// Whether a client would accept a stale answer that f liars repeat along with the replicas outside a write's quorum. This feeds
/// such answers to the client's tally directly, because no strategy knows which stale answer the correct replicas give.
fn can_outvote(configuration: &Configuration, answer: &ReadAnswer) -> bool {
    let (members, mut tally) = (configuration.amended(), ReadTally::new(configuration, answer.results.len()));
    let stale = members.replica_count() - members.quorum() + members.max_faulty();
    (0..stale as u32).for_each(|id| tally.add(ReplicaId(id), answer));
    tally.result(0).is_some()
}

/// Whether a read of these keys gives `result` at this revision.
fn held_at(model: &Model, keys: &KeyRange, result: &[u8], revision: u64) -> bool {
    entries_in(result) == Some(model.entries(keys, revision))
}

fn entries_in(result: &[u8]) -> Option<Vec<Entry>> {
    if let Ok(KvResult::Step(StepResult::Get { entry, .. })) = codec::decode(result) {
        return Some(entry.into_iter().collect());
    }
    let Ok(Response { body: ResponseBody::Actions(mut results), .. }) = Response::decode(result) else { return None };
    if let Some(ActionResult::Range(range)) = results.pop() { Some(range.entries) } else { None }
}
