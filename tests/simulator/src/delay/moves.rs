//! Turns the moves of a schedule into messages.

use super::adversary::{Adversary, deliver};
use super::arena::FIRST_HOSTILE_CLIENT;
use super::schedule::{Audience, Content, Move};
use crate::world::World;
use crate::world::event::Event;
use crate::world::network::Endpoint;
use crate::world::process::WALL_AT_START;
use pbft_crypto::Digest;
use pbft_message::{
    Batch, Blob, ClientMessage, Descriptor, Message, NULL_DIGEST, Notice, PrePrepare, ReplicaId, SequenceNumber, Status, View,
    codec,
};
use std::rc::Rc;
use std::time::Duration;

/// Backdated batch times start an hour ago, and advance by two seconds for each sequence number. Both are in microseconds.
const BACKDATED_START: u64 = WALL_AT_START - 3_600_000_000;
const BACKDATED_STEP: u64 = 2_000_000;
/// The number of missing bodies that the liars promise to a replica at once.
const TRICKLED_BODIES: u64 = 4;

impl Adversary<'_> {
    pub fn make_move(&mut self, world: &mut World, one: Move) {
        match one {
            Move::Propose { content, count, skip, to } => _ = (0..count).all(|_| self.propose(world, content, skip, to).is_some()),
            Move::FillInterval { to } => {
                let interval = world.plan.parameters.checkpoint_interval;
                while self.propose(world, Content::Null, 0, to).is_some_and(|sequence| !sequence.0.is_multiple_of(interval)) {}
            }
            Move::Announce { to } => self.announce(world, to),
            Move::VoteTo(to) => self.votes_to = self.members_of(world, to),
            Move::Relay { content, to } => self.relay(world, content, to),
            Move::Submit { client, content, to } => self.submit(world, client, content, to),
            Move::WithholdCheckpoints => self.signs_checkpoints = false,
            Move::Boast { to } => self.boast(world, to),
            Move::Serve { count, to } => self.serve(world, count, to),
            Move::Trickle { to } => self.trickle(world, to),
            Move::Wish { ahead, to } => self.send_pace(world, Some(View(self.view.0 + u64::from(ahead))), to),
            Move::Avoid { first, to } => self.avoid(world, first, to),
            Move::Resign => self.resign(world),
            Move::AskForNextView { to } => self.ask_for_next_view(world, to),
            Move::DelayLinks { to } => self.delay_links(world, to),
        }
    }

    /// An unused sequence number between the watermarks.
    fn unused(&self, world: &World, skip: u32) -> Option<SequenceNumber> {
        let low = world.cores().map(|(_, core)| core.low_watermark()).max()?;
        let window = (1..=world.plan.parameters.log_window).map(|offset| low.plus(offset));
        window.filter(|sequence| !self.used.contains(sequence)).nth(skip as usize)
    }

    /// Returns the sequence number, if there was anything to propose.
    fn propose(&mut self, world: &mut World, content: Content, skip: u32, to: Audience) -> Option<SequenceNumber> {
        let primary = self.primary_signer(world, self.view)?;
        let sequence = self.unused(world, skip)?;
        let requests = self.batches.take(world, content, 0);
        let (digest, body) = match content {
            Content::Null => (NULL_DIGEST, Blob::default()),
            _ if requests.is_empty() => return None,
            _ => {
                let verified = world.authenticator.verify_requests(requests).into_iter().flatten().collect();
                let batch = Batch::of_verified(self.batch_time(world, sequence), verified);
                (batch.digest(), batch.bytes().clone())
            }
        };
        self.used.insert(sequence);
        let header = primary.sign(PrePrepare { view: self.view, sequence, digest, replica: primary.replica() }).into_inner();
        self.send(world, &primary, to, &Message::PrePrepare { header, body });
        Some(sequence)
    }

    fn batch_time(&self, world: &World, sequence: SequenceNumber) -> u64 {
        let now = WALL_AT_START + world.now.as_micros() as u64;
        if self.schedule.backdates { now.min(BACKDATED_START + sequence.0 * BACKDATED_STEP) } else { now }
    }

    fn relay(&mut self, world: &mut World, content: Content, to: Audience) {
        for request in self.batches.take(world, content, 0) {
            self.send(world, &self.signers[0], to, &Message::Request(request));
        }
    }

    fn submit(&mut self, world: &mut World, client: u32, content: Content, to: Audience) {
        let recipients = self.members_of(world, to);
        for request in self.batches.take(world, content, client) {
            let bytes: Rc<[u8]> = codec::encode(&ClientMessage::Request(request)).into();
            for &to in &recipients {
                world.schedule(Duration::ZERO, Event::Request { client: FIRST_HOSTILE_CLIENT + client, to, bytes: bytes.clone() });
            }
        }
    }

    fn boast(&self, world: &mut World, to: Audience) {
        let Some((_, core)) = world.cores().max_by_key(|(_, core)| core.executed()) else { return };
        let status = Status { executed: core.progress().high_watermark, oldest_served: SequenceNumber(1), ..core.status() };
        for signer in &self.signers {
            self.send(world, signer, to, &Message::Status(status.clone()));
        }
    }

    fn serve(&self, world: &mut World, count: u32, to: Audience) {
        for id in self.members_of(world, to) {
            let Some(core) = world.processes[id as usize].replica() else { continue };
            let lacking = core.progress().committed.next()..world.history.reference.through().next();
            for sequence in (lacking.start.0..lacking.end.0).take(count as usize).map(SequenceNumber) {
                let Some(certificate) = self.votes.certificate(sequence, world.members().quorum()) else { break };
                let body = world.history.batch(sequence).map(|batch| batch.bytes().clone()).unwrap_or_default();
                deliver(world, &self.signers[0], &[id], &Message::Committed { certificate, body });
            }
        }
    }

    fn trickle(&self, world: &mut World, to: Audience) {
        for id in self.members_of(world, to) {
            let Some(core) = world.processes[id as usize].replica() else { continue };
            let committed = core.progress().committed;
            for offset in 1..=TRICKLED_BODIES {
                let Some(digest) = world.history.batch(committed.plus(offset)).map(Batch::digest) else { continue };
                let notice = Message::Notice(Notice::Sending(Descriptor::new(digest, world.plan.parameters.max_batch_bytes)));
                self.signers.iter().for_each(|signer| deliver(world, signer, &[id], &notice));
            }
        }
    }

    fn avoid(&mut self, world: &World, first: u32, to: Audience) {
        let spared = self.members_of(world, Audience::AllBut(first));
        let avoided: Vec<ReplicaId> = world.cores().map(|(id, _)| id).filter(|id| !spared.contains(id)).map(ReplicaId).collect();
        for id in self.members_of(world, to) {
            self.avoided.insert(id, avoided.clone());
        }
    }

    fn resign(&mut self, world: &mut World) {
        let Some(primary) = self.primary_signer(world, self.view) else { return };
        let change = self.view_change(world, &primary, self.view.next());
        self.send(world, &primary, Audience::All, &Message::ViewChange(change));
    }

    fn announce(&self, world: &mut World, to: Audience) {
        let Some(primary) = self.primary_signer(world, self.view) else { return };
        let Some(sequence) = self.unused(world, 0) else { return };
        let digest = Digest::of("announced", &[&sequence.0.to_le_bytes()]);
        let body = Descriptor::new(digest, world.plan.parameters.max_batch_bytes);
        self.send(world, &primary, to, &Message::Notice(Notice::Proposing(self.view, sequence, body)));
    }

    fn ask_for_next_view(&mut self, world: &mut World, to: Audience) {
        let view = self.view.next();
        let Some((_, core)) = world.cores().next() else { return };
        let status = Message::Status(Status { view, active: false, ..core.status() });
        for signer in self.signers.clone() {
            // A primary that asks for the next view resigns.
            if signer.replica() != world.members().primary(self.view) {
                let change = self.view_change(world, &signer, view);
                self.send(world, &signer, Audience::All, &Message::ViewChange(change));
                self.send(world, &signer, to, &status);
            }
        }
    }

    fn delay_links(&self, world: &mut World, to: Audience) {
        let until = world.now + world.adversary_tick();
        for to in self.members_of(world, to) {
            for from in 0..world.plan.replicas {
                world.network.clog(Endpoint::Process(from), Endpoint::Process(to), until);
            }
        }
    }
}
