//! Delivers frames and requests to a machine, as the daemon's ingress does.

use super::Command;
use crate::checks::Invariant;
use crate::cluster::workload::Workload;
use crate::cluster::world::World;
use pbft_crypto::PublicKey;
use pbft_message::{Envelope, Message, ReplicaMessage, Request, Signed, VerifiedMessage, WIRE_VERSIONS};
use pbft_protocol::Traffic;
use pbft_replica::{ExecutorCommand, Route, route};

impl<W: Workload> World<W> {
    pub fn on_frame(&mut self, from: PublicKey, to: PublicKey, bytes: &[u8]) {
        let Some(index) = self.reachable(to) else { return };
        let now = self.clocks(index);
        let is_from_liar = self.machines.iter().any(|machine| machine.key == from && machine.lie.is_some());
        let (key, is_liar) = (self.machines[index].key, self.machines[index].lie.is_some());
        let Some(running) = &mut self.machines[index].running else { return };
        let chain = running.core.chain().clone();
        let (Some(sender), Ok(envelope)) = (chain.head().replica_with(from), Envelope::decode(bytes)) else { return };
        let message = match route(&chain, sender, envelope, &mut running.throttle, now.monotonic) {
            Route::Deliver(message) => message,
            Route::Answer(answer) => return self.send(index, &chain, sender, answer),
            Route::Ignore => return,
        };
        if matches!(&message, Message::Request(request) if self.censors(index, request)) {
            return;
        }
        let received = Traffic::Received { from: sender, message: &message };
        let message = is_liar.then(|| self.intercept(index, &chain, received)).flatten().unwrap_or(message);
        let Some(running) = &mut self.machines[index].running else { return };
        match running.core.verify_message(sender, message.clone()) {
            Err(invalid) => {
                let detail = || format!("machine {index} refuses a {} in epoch {}: {invalid}", message.name(), chain.epoch().0);
                self.checks.expect(is_from_liar, Invariant::CorrectMessagesVerify, detail);
            }
            Ok(VerifiedMessage::FetchState(question)) => {
                self.enqueue(index, Command::FromPeer(chain.epoch(), ExecutorCommand::Fetch { from: sender, question }));
            }
            Ok(VerifiedMessage::State(reply)) => {
                self.enqueue(
                    index,
                    Command::FromPeer(chain.epoch(), ExecutorCommand::State { from: sender, reply: Box::new(reply) }),
                );
            }
            Ok(VerifiedMessage::HandOffs(next)) if is_liar && next.head().replica_with(key).is_none() => {}
            Ok(message) => {
                if matches!(message, VerifiedMessage::Witness(_)) {
                    running.witnesses.insert(sender);
                }
                running.replica.handle_peer_version(sender, *WIRE_VERSIONS.end());
                let _ = running.replica.handle_message(now, sender, message);
                self.drain_effects(index);
            }
        }
    }

    pub fn on_request(&mut self, to: PublicKey, request: Signed<Request>) {
        let Some(index) = self.reachable(to) else { return };
        let now = self.clocks(index);
        let Some(running) = &mut self.machines[index].running else { return };
        let (client, timestamp) = (request.client, request.timestamp);
        let verified = running.core.verify_requests(vec![request]).remove(0);
        if let Err(refusal) = verified.and_then(|request| running.replica.handle_request(now, request)) {
            let view = running.replica.view();
            self.answer(to, ReplicaMessage::Refused { client, timestamp, view, refusal });
        }
        self.drain_effects(index);
    }
}
