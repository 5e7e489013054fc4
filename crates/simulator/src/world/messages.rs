//! Sends messages between replicas and delivers them, passing those of a Byzantine replica through its strategy.

use crate::checks::Invariant;
use crate::world::World;
use crate::world::event::Event;
use crate::world::frame::Frame;
use crate::world::link::Lane;
use crate::world::network::Endpoint;
use crate::world::transport::lane;
use pbft_message::{Message, Notice, ReplicaId, ReplicaMessage, StateReply, VerifiedMessage};
use pbft_protocol::agreement::Rejection;
use pbft_protocol::{Outgoing, Traffic};
use pbft_replica::ExecutorCommand;
use std::rc::Rc;

impl World {
    pub(super) fn is_dropped(&self, to: ReplicaId, message: &Message) -> bool {
        self.drop_filter.as_ref().is_some_and(|is_dropped| is_dropped(to.0, message))
    }

    pub(super) fn send(&mut self, process: u32, to: ReplicaId, message: Message) {
        if self.is_dropped(to, &message) {
            return;
        }
        if self.processes[process as usize].outbound.is_some() {
            return self.intercept(process, Traffic::Leaving { to, message: Box::new(message) });
        }
        self.transmit(process, to, &Frame::of(&message));
    }

    /// Passes traffic to a Byzantine replica's strategy and sends whatever the strategy returns.
    pub fn intercept(&mut self, process: u32, traffic: Traffic<'_>) {
        let now = self.processes[process as usize].now(self.now);
        let Some(outbound) = &mut self.processes[process as usize].outbound else { return };
        for outgoing in outbound(now, traffic) {
            match outgoing {
                Outgoing::Replica(to, message) => self.transmit(process, to, &Frame::of(&message)),
                Outgoing::Client(message) => {
                    let name = match &message {
                        ReplicaMessage::Replies(replies) => replies.first().map(|reply| reply.client),
                        ReplicaMessage::Refused { client, .. } => Some(*client),
                        _ => None,
                    };
                    let client = (0..).zip(&self.clients).find(|(_, client)| Some(client.name) == name).map(|(id, _)| id);
                    if let Some(client) = client {
                        self.transmit_reply(process, client, &message);
                    }
                }
            }
        }
    }

    pub(super) fn transmit(&mut self, process: u32, to: ReplicaId, frame: &Rc<Frame>) {
        let sender = &self.processes[process as usize];
        let (version, is_correct) = (self.wire_version(sender.id, to), sender.correct);
        let message = frame.message().as_ref().ok();
        if let Some(message) = message.filter(|message| message.wire_version() > version) {
            return self.expect_valid(is_correct, process, || format!("replica {to} does not understand a {}", message.name()));
        }
        for other in self.processes_of(to) {
            let (route, lane) = ((Endpoint::Process(process), Endpoint::Process(other)), |message| lane(message, version));
            let arrival = Event::Frame { from: process, to: other, frame: frame.clone() };
            self.carry(route, frame.bytes.len(), || message.map_or(Lane::Votes, lane), arrival);
        }
    }

    pub(super) fn on_frame(&mut self, from: u32, to: u32, frame: &Rc<Frame>) {
        if self.defer_if_paused(to, || Event::Frame { from, to, frame: frame.clone() }) {
            return;
        }
        let sender = self.processes[from as usize].id;
        let decoded = frame.message();
        self.trace.event(self.now, [2, u64::from(from), u64::from(to)], &frame.bytes, || match decoded {
            Ok(message) => format!("{from} -> {to}  {}", describe(message)),
            Err(error) => format!("{from} -> {to}  {error}"),
        });
        let sender_is_correct = self.processes[from as usize].correct;
        let Ok(message) = decoded else {
            return self.expect_valid(sender_is_correct, from, || "a message cannot be decoded".to_owned());
        };
        let now = self.now;
        let node = &mut self.processes[to as usize];
        let local = node.now(now);
        let Some(running) = &mut node.running else { return };
        if !running.throttle.admits(sender, message, local.monotonic) {
            return;
        }
        if let Message::Notice(Notice::Cancel(digest)) = message {
            return self.cancel_transfer(to, from, *digest);
        }
        if !node.obeys_recovery && matches!(message, Message::Witness(_)) {
            return;
        }
        if running.blocked_on_disk && !matches!(message, Message::FetchState(_) | Message::State(_)) {
            if matches!(message, Message::Evidence(_)) {
                running.deferred.push((from, frame.clone()));
            }
            return;
        }
        if node.outbound.is_some() {
            self.intercept(to, Traffic::Received { from: sender, message });
        }
        match frame.verified(sender, message, &self.authenticator) {
            Err(invalid) => {
                self.checker.refused(sender, message, &invalid);
                self.expect_valid(sender_is_correct, from, || format!("{}: {invalid}", message.name()));
            }
            Ok(verified) => {
                if !sender_is_correct {
                    self.checker.expect_valid(sender, message);
                }
                let node = &self.processes[to as usize];
                let (id, correct, obeys_recovery, participates) =
                    (node.id.0, node.correct, node.obeys_recovery, node.participates());
                let (mut lies, mut votes) = (Vec::new(), Vec::new());
                if let (true, Some(running)) = (correct, &node.running) {
                    self.checker.accepted(id, message);
                    if participates {
                        self.checker.received(id, message);
                        lies = self.checker.contradictions(id, message, &running.replica);
                        votes = self.checker.votes_to_keep(message, &running.replica);
                    }
                }
                if let (true, Message::Witness(witness)) = (obeys_recovery, message) {
                    self.checker.recovery_response_received(id, sender.0, witness);
                }
                let result = self.deliver(to, sender, verified);
                if let (true, true, Some(running)) = (correct, participates, &self.processes[to as usize].running) {
                    self.checker.expect_accused(id, &lies, &running.replica);
                    match result {
                        Ok(()) => self.checker.handled(id, sender, message, votes),
                        Err(Rejection::WrongView | Rejection::OutsideWatermarks | Rejection::Stale) => {
                            self.checker.cached(id, message);
                        }
                        Err(_) => {}
                    }
                }
            }
        }
    }

    /// The latest batch time that any correct replica may have accepted by now.
    pub fn max_proposal_time(&self) -> u64 {
        let correct = self.processes.iter().filter(|process| process.correct);
        correct.map(|process| process.max_proposal_time(self.now)).max().unwrap_or(0)
    }

    /// Reports a violation if an invalid message came from a correct replica.
    fn expect_valid(&mut self, sender_is_correct: bool, from: u32, detail: impl FnOnce() -> String) {
        if sender_is_correct {
            self.checker.fail(Invariant::CorrectMessagesVerify, || format!("process {from}: {}", detail()));
        }
    }

    /// Routes a verified message to the executor or the consensus core, and returns the core's verdict.
    fn deliver(&mut self, to: u32, from: ReplicaId, message: VerifiedMessage) -> Result<(), Rejection> {
        match message {
            VerifiedMessage::FetchState(question) => self.queue_command(to, ExecutorCommand::Fetch { from, question }),
            VerifiedMessage::State(reply) => self.queue_command(to, ExecutorCommand::State { from, reply: Box::new(reply) }),
            message => {
                let local = self.processes[to as usize].now(self.now);
                let version = self.wire_version(from, self.processes[to as usize].id);
                let Some(running) = &mut self.processes[to as usize].running else { return Err(Rejection::NotForAgreement) };
                if matches!(message, VerifiedMessage::Status(_)) {
                    running.replica.handle_peer_version(from, version);
                }
                let result = running.replica.handle_message(local, from, message);
                if let Err(rejection) = result {
                    self.trace.note(self.now, || format!("      {to} rejects it: {rejection}"));
                }
                self.drain_effects(to);
                return result;
            }
        }
        Err(Rejection::NotForAgreement)
    }
}

/// Formats a message for the trace.
pub fn describe(message: &Message) -> String {
    let name = message.name();
    match message {
        Message::PrePrepare { header, .. } => {
            format!(
                "{name} view {} sequence {} digest {} by {}",
                header.view,
                header.sequence,
                header.digest.short(),
                header.replica
            )
        }
        Message::Prepare { prepare, .. } => {
            format!("{name} view {} sequence {} digest {}", prepare.view, prepare.sequence, prepare.digest.short())
        }
        Message::Commit(commit) => {
            format!("{name} view {} sequence {} digest {}", commit.view, commit.sequence, commit.digest.short())
        }
        Message::Checkpoint(checkpoint) => format!("{name} sequence {} digest {}", checkpoint.sequence, checkpoint.digest.short()),
        Message::ViewChange(change) => {
            let prepared: Vec<String> = change
                .prepared
                .iter()
                .map(|prepared| format!("{}@{} {}", prepared.sequence, prepared.view, prepared.digest.short()))
                .collect();
            format!("{name} to {} from h {} prepared [{}]", change.view, change.low_watermark(), prepared.join(", "))
        }
        Message::NewView(new_view) => {
            let senders: Vec<u32> = new_view.view_changes.iter().map(|change| change.replica.0).collect();
            let proposals: Vec<String> =
                new_view.pre_prepares.iter().map(|header| format!("{} {}", header.sequence, header.digest.short())).collect();
            format!("{name} {} by {} from {senders:?}: [{}]", new_view.view, new_view.replica, proposals.join(", "))
        }
        Message::Suspect { view } => format!("{name} view {view}"),
        Message::Heartbeat { view, counter } => format!("{name} view {view} counter {counter}"),
        Message::Status(status) => format!(
            "{name} view {}{} h {} executed {}",
            status.view,
            if status.active { "" } else { " (changing)" },
            status.low_watermark,
            status.executed
        ),
        Message::Notice(notice) => format!("{name} {notice:?}"),
        Message::Committed { certificate, .. } | Message::Certified(certificate) => {
            format!("{name} sequence {} in view {} digest {}", certificate.sequence, certificate.view, certificate.digest.short())
        }
        Message::Stable(certificate) => format!("{name} sequence {}", certificate.sequence),
        Message::FetchState(question) => format!("{name} {question:?}"),
        Message::State(StateReply::Outline { state, .. }) => format!("{name}: outline of {}", state.sequence),
        Message::State(StateReply::Chunks { sequence, pieces, .. }) => format!("{name}: {} pieces of {sequence}", pieces.len()),
        Message::State(StateReply::Gone { sequence, newest }) => format!("{name}: {sequence} is gone, the newest is {newest}"),
        Message::FetchBody { digest } => format!("{name} {}", digest.short()),
        Message::Evidence(evidence) => format!("{name} {:?} against {}", evidence.kind(), evidence.accused().0),
        Message::Request(request) => format!("{name} {} of {}", request.timestamp.0, request.client),
        _ => name.to_owned(),
    }
}
