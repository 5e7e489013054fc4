//! Sends messages between replicas and delivers them, passing those of a Byzantine replica through its strategy.

use crate::checks::{Invariant, Situation};
use crate::world::World;
use crate::world::describe::describe;
use crate::world::event::Event;
use crate::world::frame::Frame;
use crate::world::link::Lane;
use crate::world::network::Endpoint;
use crate::world::process::Command;
use crate::world::seat::Seat;
use crate::world::transport::lane;
use pbft_crypto::PublicKey;
use pbft_message::{Envelope, Message, Notice, ReplicaId, ReplicaMessage, VerifiedMessage};
use pbft_protocol::agreement::{Rejection, UnverifiedVote};
use pbft_protocol::{Outgoing, Traffic};
use pbft_replica::{ExecutorCommand, Route, route};
use std::rc::Rc;

impl World {
    /// Schedules the notification of a new connection, at both of its ends, for each process whose key `is_dialled`.
    pub(super) fn connect(&mut self, process: u32, is_dialled: impl Fn(PublicKey) -> bool) {
        let own = self.processes[process as usize].key;
        let peers = self.processes.iter().filter(|peer| peer.key != own && is_dialled(peer.key));
        for peer in peers.map(|peer| peer.index).collect::<Vec<_>>() {
            let delay = self.rng.micros(500, 20_000);
            self.schedule(delay, Event::PeerUp { process, peer });
            self.schedule(delay, Event::PeerUp { process: peer, peer: process });
        }
    }

    pub(super) fn on_peer_up(&mut self, process: u32, peer: u32) {
        if self.defer_if_paused(process, || Event::PeerUp { process, peer }) {
            return;
        }
        let (key, node) = (self.processes[peer as usize].key, &mut self.processes[process as usize]);
        let local = node.now(self.now);
        let Some(running) = &mut node.running else { return };
        let Some(peer) = running.core.id_of(key).filter(|peer| *peer != running.core.id) else { return };
        if node.correct {
            self.checkers.of(running.core.epoch()).connected(running.core.id.0, peer.0, &running.replica);
        }
        running.replica.handle_peer_up(local, peer);
        self.drain_effects(process);
    }

    fn is_dropped(&self, to: ReplicaId, message: &Message) -> bool {
        self.drop_filter.as_ref().is_some_and(|is_dropped| is_dropped(to.0, message))
    }

    /// The frame of a message that a process sends from this seat.
    pub fn frame(&self, process: u32, seat: &Seat, message: &Message) -> Rc<Frame> {
        Frame::new(self.processes[process as usize].key, seat.epoch(), message)
    }

    pub(super) fn send(&mut self, process: u32, seat: &Seat, to: ReplicaId, message: Message) {
        if self.is_dropped(to, &message) {
            return;
        }
        if self.processes[process as usize].outbound.is_some() {
            return self.intercept(process, seat, Traffic::Leaving { to, message: Box::new(message) }, None);
        }
        self.transmit(process, seat, to, &self.frame(process, seat, &message));
    }

    /// Sends a message to all peers. A crash may come between any two of them.
    pub(super) fn broadcast(&mut self, process: u32, seat: &Seat, message: &Message) {
        if self.processes[process as usize].outbound.is_some() {
            return seat.peers().into_iter().for_each(|to| self.send(process, seat, to, message.clone()));
        }
        let frame = self.frame(process, seat, message);
        for to in seat.peers() {
            if !self.is_dropped(to, message) && self.survives_step(process) {
                self.transmit(process, seat, to, &frame);
            }
        }
    }

    /// Passes traffic to a Byzantine replica's strategy and sends whatever the strategy returns. The answer to a query goes to `asker`.
    pub(super) fn intercept(&mut self, process: u32, seat: &Seat, traffic: Traffic<'_>, asker: Option<u32>) {
        let now = self.processes[process as usize].now(self.now);
        let Some(outbound) = &mut self.processes[process as usize].outbound else { return };
        for outgoing in outbound(now, traffic) {
            match outgoing {
                Outgoing::Replica(to, message) => self.transmit(process, seat, to, &self.frame(process, seat, &message)),
                Outgoing::Client(message) => {
                    let client = match &message {
                        ReplicaMessage::Replies(replies) => replies.first().and_then(|reply| self.client_named(reply.client)),
                        ReplicaMessage::Refused { client, .. } => self.client_named(*client),
                        _ => asker,
                    };
                    client.into_iter().for_each(|client| self.transmit_answer(process, client, &message));
                }
            }
        }
    }

    fn transmit(&mut self, process: u32, seat: &Seat, to: ReplicaId, frame: &Rc<Frame>) {
        let message = frame.envelope().as_ref().ok().map(|envelope| &envelope.message);
        if let Some(Message::Notice(Notice::Proposing(_, sequence, body))) = message {
            self.large_proposals.insert(body.digest, (*sequence, body.bytes() as u64));
        }
        for other in self.processes_of(seat.authenticator.chain(), to) {
            let route = (Endpoint::Process(process), Endpoint::Process(other));
            let arrival = Event::Frame { from: process, to: other, frame: frame.clone() };
            self.carry(route, frame.bytes.len(), || message.map_or(Lane::Votes, lane), arrival);
        }
    }

    /// Does the work of the daemon's ingress stage.
    pub(super) fn on_frame(&mut self, from: u32, to: u32, frame: &Rc<Frame>) {
        if self.defer_if_paused(to, || Event::Frame { from, to, frame: frame.clone() }) {
            return;
        }
        self.trace.event(self.now, [2, u64::from(from), u64::from(to)], &frame.bytes, || match frame.envelope() {
            Ok(Envelope { epoch, message }) if epoch.0 == 0 => format!("{from} -> {to}  {}", describe(message)),
            Ok(Envelope { epoch, message }) => format!("{from} -> {to}  {} (epoch {})", describe(message), epoch.0),
            Err(error) => format!("{from} -> {to}  {error}"),
        });
        let Ok(envelope) = frame.envelope() else { return self.expect_valid(from, || "a message cannot be decoded".to_owned()) };
        let (message, node) = (&envelope.message, &mut self.processes[to as usize]);
        let now = node.now(self.now).monotonic;
        let Some(running) = &mut node.running else { return };
        let seat = running.core.clone();
        let Some(sender) = seat.id_of(frame.sender) else { return };
        match route(seat.authenticator.chain(), sender, envelope.clone(), &mut running.throttle, now) {
            Route::Deliver(_) if running.throttle.admits(sender, message, now) => {}
            // A removed replica exits on such an answer, so the daemon gives it only once a crash cannot lose the hand-off.
            Route::Answer(answer) if running.journal.epoch() == seat.epoch() => return self.send(to, &seat, sender, answer),
            _ => return,
        }
        if let Message::Notice(Notice::Cancel(digest)) = message {
            return self.cancel_transfer(to, from, *digest);
        }
        if running.blocked_on_disk && !matches!(message, Message::FetchState(_) | Message::State(_)) {
            if matches!(message, Message::Evidence(_)) {
                running.deferred.push((from, frame.clone()));
            }
            return;
        }
        if (!node.obeys_recovery && matches!(message, Message::Witness(_))) || self.censors(to, message) {
            return;
        }
        self.intercept(to, &seat, Traffic::Received { from: sender, message }, None);
        match frame.verified(sender, message, &seat.authenticator) {
            Ok(verified) => self.check_and_deliver((from, sender), to, message, verified),
            Err(invalid) => {
                self.checkers.of(seat.epoch()).refused(sender, message, &invalid);
                self.expect_valid(from, || format!("{}: {invalid}", message.name()));
                self.deliver_unverified(sender, to, message, false);
            }
        }
    }

    /// Passes most votes to the core without verifying them, as the daemon does (R33). Returns the core's verdict on such a vote.
    fn deliver_unverified(&mut self, from: ReplicaId, to: u32, message: &Message, is_valid: bool) -> Option<Result<(), Rejection>> {
        let vote = UnverifiedVote::of(message).filter(|_| !self.now.as_micros().is_multiple_of(7))?;
        let node = &mut self.processes[to as usize];
        let local = node.now(self.now);
        let running = node.running.as_mut()?;
        let key = vote.key();
        let result = running.replica.handle_vote(local, from, vote);
        if node.correct && !is_valid {
            self.situations.reach_if(result.is_ok(), Situation::InvalidVoteWaits);
            self.situations.reach_if(key.signer != from, Situation::VoteInAnotherName);
            running.blame.invalid_vote(from, key, result.is_ok(), &self.verdict);
        }
        self.drain_effects(to);
        Some(result)
    }

    /// Delivers a verified message, and checks that a correct recipient notices every lie that it proves.
    fn check_and_deliver(&mut self, (from, sender): (u32, ReplicaId), to: u32, message: &Message, verified: VerifiedMessage) {
        let node = &self.processes[to as usize];
        let Some(running) = &node.running else { return };
        let (epoch, id, is_observed) = (running.core.epoch(), running.core.id.0, node.correct && node.participates());
        let checker = self.checkers.of(epoch);
        if !self.processes[from as usize].correct {
            checker.expect_valid(sender, message);
        }
        if node.correct {
            checker.accepted(id, message);
            checker.heard(id, sender, message);
        }
        let (mut lies, mut votes) = (Vec::new(), Vec::new());
        if is_observed {
            checker.received(id, message);
            lies = checker.contradictions(id, message, &running.replica);
            votes = checker.votes_to_keep(message, &running.replica);
        }
        if let (Message::Witness(witness), None) = (message, running.replica.retirement()) {
            checker.recovery_response_received(id, sender.0, witness);
        }
        if let Some(running) = self.processes[to as usize].running.as_mut().filter(|_| is_observed) {
            running.blame.valid_message(message, running.replica.low_watermark());
        }
        let result = self.deliver_unverified(sender, to, message, true).unwrap_or_else(|| self.deliver(sender, to, verified));
        let checker = self.checkers.of(epoch);
        if let Some(replica) = self.processes[to as usize].replica().filter(|replica| is_observed && checker.is_current(replica)) {
            checker.expect_accused(id, &lies, replica);
            match result {
                Ok(()) => checker.handled(id, sender, message, votes),
                Err(Rejection::WrongView | Rejection::OutsideWatermarks | Rejection::Stale) => checker.cached(id, message),
                Err(_) => {}
            }
        }
    }

    /// Reports a violation if an invalid message came from a correct replica.
    fn expect_valid(&self, from: u32, detail: impl FnOnce() -> String) {
        // The search for delay means no message to be invalid. One that is would make its liars harmless unnoticed.
        let may_be_invalid = !self.processes[from as usize].correct && self.adversary_inbox.is_none();
        self.verdict.expect(may_be_invalid, Invariant::CorrectMessagesVerify, || format!("process {from}: {}", detail()));
    }

    /// Routes a verified message to the executor or the consensus core, and returns the core's verdict.
    fn deliver(&mut self, from: ReplicaId, to: u32, message: VerifiedMessage) -> Result<(), Rejection> {
        let node = &mut self.processes[to as usize];
        let local = node.now(self.now);
        let Some(running) = &mut node.running else { return Err(Rejection::NotForAgreement) };
        let command = match message {
            VerifiedMessage::FetchState(question) => ExecutorCommand::Fetch { from, question },
            VerifiedMessage::State(reply) => ExecutorCommand::State { from, reply: Box::new(reply) },
            VerifiedMessage::HandOffs(chain) if node.ignores_changes && chain.head().replica_with(node.key).is_none() => {
                return Err(Rejection::Stale);
            }
            message => {
                if matches!(message, VerifiedMessage::Status(_)) {
                    running.replica.handle_round_trip(from, self.network.round_trip());
                }
                let result = running.replica.handle_message(local, from, message);
                if let Err(rejection) = result {
                    self.trace.note(self.now, || format!("      {to} rejects it: {rejection}"));
                }
                self.drain_effects(to);
                return result;
            }
        };
        let command = Command::FromPeer(running.core.epoch(), command);
        self.queue_command(to, command);
        Err(Rejection::NotForAgreement)
    }
}
