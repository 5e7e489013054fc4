//! Plays all faulty replicas. The adversary runs no core: it signs each message itself, and reads the cores of the correct replicas.

use super::batches::Batches;
use super::schedule::{Audience, Schedule, TICKS_PER_TIMEOUT, Trigger};
use super::votes::Votes;
use crate::genesis::replica_key;
use crate::world::World;
use crate::world::event::Event;
use crate::world::frame::Frame;
use pbft_crypto::Signature;
use pbft_message::{
    Checkpoint, ClientMessage, Commit, Epoch, Message, NewView, NewViewPlan, Pace, PrePrepare, Prepare, ReplicaId, SequenceNumber,
    Signed, Signer, View, ViewChange, codec,
};
use pbft_protocol::agreement::{Replica, Timer};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::time::Duration;

const HEARTBEAT_TICKS: u32 = TICKS_PER_TIMEOUT / 5;

pub struct Adversary<'a> {
    pub schedule: &'a Schedule,
    pub signers: Vec<Signer>,
    ticks: u32,
    /// The deadline before which each rule last acted.
    met_deadlines: Vec<Option<Duration>>,
    /// The highest view that a correct replica has entered.
    pub view: View,
    /// The sequence numbers that have a proposal in that view.
    pub used: BTreeSet<SequenceNumber>,
    pub batches: Batches,
    /// The tick at which a liar last opened a view, or at which a correct primary then took over.
    office_changed_at: u32,
    /// The replicas that the liars claim to avoid, by the replica that they tell.
    pub avoided: BTreeMap<u32, Vec<ReplicaId>>,
    /// The replicas that each correct one avoids.
    pub avoided_by: BTreeMap<u32, Vec<ReplicaId>>,
    pub votes_to: Vec<u32>,
    pub votes: Votes,
    /// The highest view for which a liar has signed a VIEW-CHANGE. They vote in no lower one.
    left_for: View,
    pub signs_checkpoints: bool,
    last_checkpoint: SequenceNumber,
    view_changes: BTreeMap<View, BTreeMap<ReplicaId, Signed<ViewChange>>>,
    /// The view that a liar is about to start, and the tick at which it does so.
    next_view: Option<(View, u32)>,
}

impl<'a> Adversary<'a> {
    pub fn new(schedule: &'a Schedule, world: &World) -> Self {
        let liars = world.processes.iter().filter(|process| !process.correct);
        Self {
            schedule,
            signers: liars.map(|liar| world.authenticator.signer(ReplicaId(liar.index), replica_key(liar.index))).collect(),
            ticks: 0,
            met_deadlines: vec![None; schedule.rules.len()],
            view: View(0),
            used: BTreeSet::new(),
            batches: Batches::default(),
            office_changed_at: 0,
            avoided: BTreeMap::new(),
            avoided_by: BTreeMap::new(),
            votes_to: world.cores().map(|(id, _)| id).collect(),
            votes: Votes::default(),
            left_for: View(0),
            signs_checkpoints: true,
            last_checkpoint: SequenceNumber::GENESIS,
            view_changes: BTreeMap::new(),
            next_view: None,
        }
    }

    /// The signer of the view's primary, if that is a liar.
    pub fn primary_signer(&self, world: &World, view: View) -> Option<Signer> {
        self.signers.iter().find(|signer| signer.replica() == world.members().primary(view)).cloned()
    }

    /// Makes the moves that are due.
    pub fn tick(&mut self, world: &mut World) {
        self.ticks += 1;
        let was_in_office = self.is_in_office(world);
        self.view = world.entered_view().max(self.view);
        if was_in_office && !self.is_in_office(world) {
            self.office_changed_at = self.ticks - 1;
        }
        if let Some((view, _)) = self.next_view.take_if(|(_, due)| *due <= self.ticks) {
            self.start_view(world, view);
        }
        if self.ticks.is_multiple_of(HEARTBEAT_TICKS) {
            self.send_pace(world, None, Audience::All);
        }
        for (index, rule) in self.schedule.rules.iter().enumerate() {
            if self.is_triggered(world, index) {
                rule.moves.iter().for_each(|one| self.make_move(world, *one));
            }
        }
    }

    /// The number of liars that all correct replicas avoid.
    pub fn avoided_liars(&self) -> u32 {
        let is_avoided = |liar: &&Signer| self.avoided_by.values().all(|avoided| avoided.contains(&liar.replica()));
        self.signers.iter().filter(is_avoided).count() as u32
    }

    fn is_in_office(&self, world: &World) -> bool {
        self.signers.iter().any(|signer| signer.replica() == world.members().primary(self.view))
    }

    pub fn send_pace(&self, world: &mut World, wish: Option<View>, to: Audience) {
        for id in self.members_of(world, to) {
            let avoided = self.avoided.get(&id).cloned().unwrap_or_default();
            let pace = Message::Pace(Pace { wish, avoided, ..Pace::default() });
            self.signers.iter().for_each(|signer| deliver(world, signer, &[id], &pace));
        }
    }

    fn is_triggered(&mut self, world: &World, rule: usize) -> bool {
        match self.schedule.rules[rule].trigger {
            Trigger::Every(period) => self.ticks.is_multiple_of(period),
            Trigger::At(tick) => self.ticks == tick,
            Trigger::InOffice(ticks) => self.ticks == self.office_changed_at + ticks && self.is_in_office(world),
            Trigger::OutOfOffice(ticks) => self.ticks == self.office_changed_at + ticks && !self.is_in_office(world),
            Trigger::AfterStatus => {
                let primary = world.processes[world.members().primary(self.view).0 as usize].replica();
                let next = primary.and_then(|core| core.timers().find(|(timer, _)| *timer == Timer::Status)).map(|(_, at)| at);
                replace(&mut self.met_deadlines[rule], next) < next
            }
            Trigger::BeforeDeadline(lead) => {
                let tick = world.adversary_tick();
                let deadlines = world.cores().filter_map(|(_, core)| deadline_of(core));
                let unmet = deadlines.filter(|deadline| self.met_deadlines[rule].is_none_or(|met| *deadline > met + tick));
                let near = unmet.min().filter(|deadline| *deadline <= world.now + tick * lead);
                self.met_deadlines[rule] = near.or(self.met_deadlines[rule]);
                near.is_some()
            }
        }
    }

    /// Runs the world until the next tick, and handles the messages that arrive for the liars meanwhile.
    pub fn listen_for_a_tick(&mut self, world: &mut World) {
        let next_tick = world.now + world.adversary_tick();
        while world.step(next_tick) {
            for event in world.adversary_inbox.as_mut().map(take).unwrap_or_default() {
                self.receive(world, event);
            }
        }
        world.now = next_tick;
    }

    fn receive(&mut self, world: &mut World, event: Event) {
        match event {
            Event::Request { bytes, .. } => {
                if let Ok(ClientMessage::Request(request)) = codec::decode(&bytes) {
                    self.batches.learn(world, request);
                }
            }
            Event::Frame { from, frame, .. } => match frame.envelope().as_ref().map(|envelope| &envelope.message) {
                Ok(Message::Pace(pace)) => _ = self.avoided_by.insert(from, pace.avoided.clone()),
                Ok(message) => self.join_vote(world, message),
                Err(_) => {}
            },
            _ => {}
        }
    }

    /// Lets all liars vote as the first correct replica does.
    fn join_vote(&mut self, world: &mut World, message: &Message) {
        match message {
            Message::Request(request) => self.batches.learn(world, request.clone()),
            Message::Commit(commit) => self.votes.add_commit(commit),
            Message::Prepare { .. } | Message::Checkpoint(_)
                if self.schedule.abstains_at.is_some_and(|tick| tick <= self.ticks) => {}
            Message::Prepare { prepare, pre_prepare } if prepare.view >= self.left_for => self.vote(world, prepare, *pre_prepare),
            Message::Checkpoint(checkpoint) if self.signs_checkpoints && checkpoint.sequence > self.last_checkpoint => {
                self.last_checkpoint = checkpoint.sequence;
                for signer in &self.signers {
                    let own = signer.sign(Checkpoint { replica: signer.replica(), ..**checkpoint }).into_inner();
                    deliver(world, signer, &self.votes_to, &Message::Checkpoint(own));
                }
            }
            Message::ViewChange(change) => self.collect_view_change(world, change),
            _ => {}
        }
    }

    fn vote(&mut self, world: &mut World, seen: &Signed<Prepare>, pre_prepare: Signature) {
        let Prepare { view, sequence, digest, .. } = **seen;
        let primary = world.members().primary(view);
        if self.votes.is_first(seen) {
            for signer in self.signers.iter().filter(|signer| signer.replica() != primary) {
                let prepare = signer.sign(Prepare { view, sequence, digest, replica: signer.replica() }).into_inner();
                self.votes.add_prepare(&prepare);
                deliver(world, signer, &self.votes_to, &Message::Prepare { prepare, pre_prepare });
            }
        }
        // The primary's PREPARE serves only the fast path, and would make a certificate invalid.
        if seen.replica == primary {
            return;
        }
        self.votes.add_prepare(seen);
        if !self.votes.try_prepare(seen, pre_prepare, world.members().quorum()) {
            return;
        }
        for signer in &self.signers {
            let commit = signer.sign(Commit { view, sequence, digest, replica: signer.replica() }).into_inner();
            self.votes.add_commit(&commit);
            deliver(world, signer, &self.votes_to, &Message::Commit(commit));
        }
    }

    fn collect_view_change(&mut self, world: &World, change: &Signed<ViewChange>) {
        let held = self.view_changes.entry(change.view).or_default();
        held.insert(change.replica, change.clone());
        let has_quorum = held.len() >= world.members().quorum();
        if has_quorum && change.view > self.view && self.next_view.is_none_or(|(view, _)| view < change.view) {
            self.next_view = Some((change.view, self.ticks + self.schedule.new_view_delay));
        }
    }

    /// A liar's VIEW-CHANGE for a view. It is signed only once, to avoid evidence.
    pub fn view_change(&mut self, world: &World, signer: &Signer, view: View) -> Signed<ViewChange> {
        let replica = signer.replica();
        let sign = || {
            let certificates = world.cores().filter_map(|(_, core)| core.stable_certificate());
            let stable = certificates.max_by_key(|stable| stable.sequence).map(|stable| (**stable).clone());
            signer.sign(self.votes.view_change(replica, view, stable)).into_inner()
        };
        self.left_for = self.left_for.max(view);
        self.view_changes.entry(view).or_default().entry(replica).or_insert_with(sign).clone()
    }

    fn start_view(&mut self, world: &mut World, view: View) {
        let Some(primary) = self.primary_signer(world, view).filter(|_| view > self.view) else { return };
        let replica = primary.replica();
        let others = self.view_changes[&view].values().filter(|change| change.replica != replica);
        let mut view_changes: Vec<Signed<ViewChange>> = others.take(world.members().quorum() - 1).cloned().collect();
        view_changes.push(self.view_change(world, &primary, view));
        view_changes.sort_by_key(|change| change.replica);
        let Ok(plan) = NewViewPlan::of(view_changes.iter().map(|change| &**change)) else { return };
        let sign = |(sequence, digest)| primary.sign(PrePrepare { view, sequence, digest, replica }).into_inner();
        let pre_prepares = plan.proposals().map(sign).collect();
        self.view = view;
        self.used = plan.proposals().map(|(sequence, _)| sequence).collect();
        self.batches.open_view();
        self.office_changed_at = self.ticks - 1;
        let new_view = primary.sign(NewView { view, view_changes, pre_prepares, replica }).into_inner();
        self.send(world, &primary, Audience::All, &Message::NewView(new_view));
    }

    pub fn send(&self, world: &mut World, from: &Signer, to: Audience, message: &Message) {
        deliver(world, from, &self.members_of(world, to), message);
    }

    pub fn members_of(&self, world: &World, audience: Audience) -> Vec<u32> {
        let mut cores: Vec<(u32, &Replica)> = world.cores().collect();
        let count = cores.len();
        match audience {
            Audience::All => {}
            Audience::Nobody => cores.clear(),
            Audience::Only(position) => cores = vec![cores[position as usize % count]],
            Audience::AllBut(position) => {
                cores.rotate_left(position as usize % count);
                cores.drain(..world.members().max_faulty());
            }
            Audience::AllButMostImpatient => {
                cores.sort_by_key(|(_, core)| deadline_of(core).unwrap_or(Duration::MAX));
                cores.drain(..world.members().max_faulty());
            }
            Audience::Primary => cores.retain(|(id, _)| *id == world.members().primary(self.view).0),
            Audience::Backups => cores.retain(|(id, _)| *id != world.members().primary(self.view).0),
        }
        cores.into_iter().map(|(id, _)| id).collect()
    }
}

/// The adversary's messages take no time, and keep their order.
pub fn deliver(world: &mut World, from: &Signer, recipients: &[u32], message: &Message) {
    let from = from.replica().0;
    let frame = Frame::new(world.processes[from as usize].key, Epoch(0), message);
    for &to in recipients {
        world.schedule(Duration::ZERO, Event::Frame { from, to, frame: frame.clone() });
    }
}

/// The time at which a backup will find a request late. All clocks of a trial start together.
fn deadline_of(core: &Replica) -> Option<Duration> {
    let progress = core.progress();
    progress.watched_since.map(|since| since + progress.timeout * 2)
}

impl World {
    /// The cores that run, each with its process number.
    pub(super) fn cores(&self) -> impl Iterator<Item = (u32, &Replica)> {
        self.processes.iter().filter_map(|process| Some((process.index, process.replica()?)))
    }

    pub(super) fn entered_view(&self) -> View {
        self.cores().filter(|(_, core)| core.is_active()).map(|(_, core)| core.view()).max().unwrap_or_default()
    }

    pub(super) fn adversary_tick(&self) -> Duration {
        self.plan.timing.base_timeout / TICKS_PER_TIMEOUT
    }
}
