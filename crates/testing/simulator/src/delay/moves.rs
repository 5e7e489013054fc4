//! Turns the moves of a schedule into messages.

use super::adversary::Adversary;
use super::schedule::{Audience, Content, Move};
use crate::world::World;
use crate::world::network::Endpoint;
use crate::world::process::WALL_AT_START;
use pbft_crypto::Digest;
use pbft_message::{Batch, Blob, Descriptor, Message, NULL_DIGEST, Notice, PrePrepare, SequenceNumber, Status, ViewChange};

impl Adversary<'_> {
    pub fn make_move(&mut self, world: &mut World, one: Move) {
        match one {
            Move::Propose { content, skip, to } => _ = self.propose(world, content, skip, to),
            Move::FillInterval { to } => {
                let interval = world.plan.parameters.checkpoint_interval;
                while self.propose(world, Content::Null, 0, to).is_some_and(|sequence| !sequence.0.is_multiple_of(interval)) {}
            }
            Move::Announce { to } => self.announce(world, to),
            Move::VoteTo(to) => self.votes_to = self.members_of(world, to),
            Move::Relay { content, to } => {
                for request in self.batches.take(world, content) {
                    self.send(world, &self.signers[0], to, &Message::Request(request));
                }
            }
            Move::Suspect { to } => {
                self.signers.iter().for_each(|signer| self.send(world, signer, to, &Message::Suspect { view: self.view }));
            }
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
        let requests = self.batches.take(world, content);
        let (digest, body) = match content {
            Content::Null => (NULL_DIGEST, Blob::default()),
            _ if requests.is_empty() => return None,
            _ => {
                let verified = world.authenticator.verify_requests(requests).into_iter().flatten().collect();
                let batch = Batch::of_verified(WALL_AT_START + world.now.as_micros() as u64, verified);
                (batch.digest(), batch.bytes().clone())
            }
        };
        self.used.insert(sequence);
        let header = primary.sign(PrePrepare { view: self.view, sequence, digest, replica: primary.replica() }).into_inner();
        self.send(world, &primary, to, &Message::PrePrepare { header, body });
        Some(sequence)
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
        let stable = core.stable_certificate().map(|stable| (**stable).clone());
        let model = ViewChange { view, stable, prepared: Vec::new(), replica: self.signers[0].replica() };
        for signer in self.signers.clone() {
            // A primary that asks for the next view resigns.
            if signer.replica() != world.members().primary(self.view) {
                let change = self.view_change(&signer, view, &model);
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
