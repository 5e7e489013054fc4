//! Sends unordered reads to the ledger (R21), and checks that an accepted result is true and not older than anything committed before.

use super::queries::{OpenProgramRead, PATIENCE};
use crate::checks::{Invariant, Situation};
use crate::program::draw_read;
use crate::world::World;
use pbft_message::call::read_only;
use pbft_message::{Blobs, ClientMessage, Read, ReadAnswer, ReplicaId};
use pbft_protocol::session::ReadTally;

impl World {
    /// Starts a read, unless the client still waits for one.
    pub(super) fn start_program_read(&mut self, id: u32) {
        let client = &mut self.clients[id as usize];
        if !client.is_ordinary() || client.program_read.as_ref().is_some_and(|read| read.deadline > self.now) {
            return;
        }
        let operation = draw_read(&mut self.rng, self.plan.clients);
        client.reads_sent += 1;
        let mut operations = vec![read_only(operation.as_bytes())];
        // Every fourth read also holds a write, at which a replica must stop.
        if client.reads_sent.is_multiple_of(4) {
            operations.push(b"erase 0".to_vec());
        }
        let nonce = client.reads_sent;
        client.program_read = Some(OpenProgramRead {
            nonce,
            operation,
            tally: ReadTally::new(client.session.chain().head(), operations.len()),
            floor: self.history.reference.through(),
            deadline: self.now + PATIENCE,
        });
        let read = Read { nonce, client: client.session.client(), operations: Blobs::new(&operations) };
        self.send_to_all(id, &ClientMessage::Read(read));
    }

    pub(super) fn on_program_read_answer(&mut self, id: u32, from: ReplicaId, answer: &ReadAnswer) {
        let client = &mut self.clients[id as usize];
        let Some(read) = client.program_read.as_mut().filter(|read| read.nonce == answer.nonce) else { return };
        let Some(ledger) = &self.history.reference.ledger else { return };
        read.tally.add(from, answer);
        self.verdict.expect(read.tally.result(1).is_none(), Invariant::ReadsAreFresh, || {
            format!("client {id} accepts a result for a write in its read")
        });
        let Some(result) = read.tally.result(0) else { return };
        self.verdict.expect(ledger.held_since(read.floor, &read.operation, result), Invariant::ReadsAreFresh, || {
            format!("client {id} read a result for `{}` that is false since {}", read.operation, read.floor)
        });
        self.situations.reach(Situation::ReadAccepted);
        client.program_read = None;
        client.reads_accepted += 1;
    }
}
