//! Follows changes of membership as daemons and their owners do: starts newcomers, and stops or re-keys replicas that have left (R22).

use crate::checks::{Blame, Checker, Situation};
use crate::genesis::replica_key;
use crate::world::World;
use crate::world::event::Event;
use crate::world::process::Process;
use crate::world::seat::Seat;
use pbft_crypto::PublicKey;
use pbft_message::{Chain, Epoch, Genesis, Message, RecoveryResponse, Votes};
use pbft_protocol::agreement::Retirement;
use pbft_replica::EpochNotice;
use std::sync::Arc;

impl World {
    /// The newest chain that anyone holds.
    pub const fn chain(&self) -> &Chain {
        &self.history.chain
    }

    /// The replicas and parameters of the newest epoch.
    pub fn members(&self) -> Arc<Genesis> {
        self.chain().head().amended().clone()
    }

    /// The process that has this key, or will have it after a rotation.
    pub fn process_with(&self, key: PublicKey) -> Option<&Process> {
        self.processes.iter().find(|process| process.key == key || process.next_key() == Some(key))
    }

    /// Whether a process is a replica of the newest epoch, or will be once it has taken its new keys.
    pub fn is_member(&self, process: &Process) -> bool {
        [Some(process.key), process.next_key()].into_iter().flatten().any(|key| self.chain().head().replica_with(key).is_some())
    }

    /// Whether a process counts towards f: it is faulty, or has a permanent outage.
    pub fn is_unreliable(&self, process: &Process) -> bool {
        !process.correct || self.plan.lost.contains_key(&process.index)
    }

    /// Checks a chain that a replica or client has verified. Prepares the checkers and the newcomers of its new epochs.
    pub fn adopt(&mut self, chain: &Chain) {
        let known = self.chain().epoch();
        self.history.adopted(chain);
        for chain in (known.0 + 1..=chain.epoch().0).filter_map(|epoch| chain.up_to(Epoch(epoch))) {
            self.trace.note(self.now, || format!("epoch {} starts after {}", chain.epoch().0, chain.start()));
            self.note_change(&chain);
            let keys: Vec<PublicKey> = chain.head().amended().replicas.iter().map(|entry| entry.signing_key).collect();
            for key in keys.iter().filter(|key| self.process_with(**key).is_none()).copied().collect::<Vec<_>>() {
                self.add_newcomer(key, &chain);
            }
            let correct = keys.iter().map(|key| self.process_with(*key).is_some_and(|process| process.correct));
            let authenticator = self.authenticator.with_chain(chain);
            self.checkers.0.push(Checker::new(authenticator, &self.plan.limits, correct, self.verdict.clone()));
            // The epoch has ended, but no disk holds its hand-off yet. A salvage at a random time would rarely fall into this gap.
            if self.plan.activities.salvages {
                self.salvage_some_disks();
            }
        }
    }

    fn note_change(&self, chain: &Chain) {
        let (next, previous) = (chain.head(), chain.head().previous().expect("a change precedes this epoch"));
        let changes_members = next.amended().replicas != previous.amended().replicas;
        let keeps_learner = self.processes.iter().any(|process| process.is_learner && next.replica_with(process.key).is_some());
        self.situations.reach_if(changes_members, Situation::ChangeOfMembers);
        self.situations.reach_if(changes_members && keeps_learner, Situation::ChangeOfMembersWithLearner);
        for process in self.processes.iter().filter(|process| !process.correct && previous.replica_with(process.key).is_some()) {
            self.situations.reach(Situation::ChangeWithFaultyReplica);
            self.situations.reach_if(next.replica_with(process.key).is_none(), Situation::FaultyReplicaEvicted);
        }
    }

    /// Creates the process of a new member, which starts a little later. It may lie if the epoch tolerates another fault.
    fn add_newcomer(&mut self, key: PublicKey, chain: &Chain) {
        let members = chain.head().amended();
        let is_unreliable = |key| self.process_with(key).is_some_and(|process| self.is_unreliable(process));
        let unreliable = members.replicas.iter().filter(|entry| is_unreliable(entry.signing_key)).count();
        let lies: Vec<_> = self.plan.liars.values().copied().collect();
        let lie = self.rng.choose(&lies).copied().filter(|_| unreliable < members.max_faulty() && self.rng.percent(50));
        let (index, key) = (self.processes.len() as u32, replica_key(self.operators.id_of_key(key)));
        let mut process = Process::new(index, key, lie.is_none(), &self.plan, &self.authenticator.with_chain(chain.clone()));
        process.set_lie(lie, &mut self.rng);
        self.processes.push(process);
        self.timers.push(None);
        self.apply_outages();
        let delay = self.rng.micros(0, 500_000);
        self.schedule(delay, Event::Start { process: index });
    }

    /// Moves the consensus thread and ingress of a process to the newest epoch of `chain`.
    pub(super) fn enter_epoch(&mut self, process: u32, chain: Chain) {
        let node = &mut self.processes[process as usize];
        let seat = Seat::new(&self.authenticator, &chain, node.key);
        node.take_seat(&seat);
        let Some(running) = &mut node.running else { return };
        let old = std::mem::replace(&mut running.core, seat.clone());
        (running.throttle, running.is_ending, running.has_voted) = Default::default();
        running.blame = Blame::default();
        self.situations.reach_if(seat.epoch().0 > old.epoch().0 + 1, Situation::SkippedEpoch);
        let end = chain.since(old.epoch())[0].end();
        *self.checkers.of(seat.epoch()).next_of(seat.id.0) = end.next().min(*self.checkers.of(old.epoch()).next_of(old.id.0));
        self.fake_recovery_responses(process);
        self.connect(process, |key| seat.id_of(key).is_some() && old.id_of(key).is_none());
        self.queue_epoch(process, chain);
        self.reset_view_counts();
        if self.may_crash() && self.rng.percent(20) {
            self.processes[process as usize].steps_until_crash = Some(self.rng.below(16));
        }
    }

    /// Checks that the state of a correct process holds exactly those parts of each organisation's change that are due.
    pub(super) fn check_organisations(&self, process: u32) {
        let node = &self.processes[process as usize];
        let Some(running) = node.running.as_ref().filter(|_| node.correct && self.plan.activities.has_organisations) else {
            return;
        };
        let execution = &running.execution;
        self.history.reference.has_authorised(execution.configuration().epoch(), execution.executed(), &execution.authorised());
    }

    /// Passes the executor's notices about the end of the epoch to the core.
    pub(super) fn announce_end_of_epoch(&mut self, process: u32) {
        loop {
            let node = &mut self.processes[process as usize];
            let local = node.now(self.now);
            let Some(running) = &mut node.running else { return };
            let Some(notice) = running.execution.poll_epoch() else { return };
            let is_ending = matches!(notice, EpochNotice::Ending(end) if end > running.replica.chain().start());
            running.is_ending |= is_ending;
            if !node.ignores_changes {
                notice.deliver(&mut running.replica, local);
            }
            if is_ending {
                self.disturb_ending(process);
            }
        }
    }

    fn may_crash(&self) -> bool {
        !self.healed && self.plan.trouble.crash > 0
    }

    /// Sometimes crashes or cuts off a replica that has just executed a change. Random faults would rarely hit that short time.
    fn disturb_ending(&mut self, process: u32) {
        if self.may_crash() && self.rng.percent(10) {
            self.processes[process as usize].steps_until_crash = Some(self.rng.below(60));
        }
        if !self.healed && self.plan.trouble.partition > 0 && self.rng.percent(10) {
            self.isolate(process);
        }
    }

    /// Gets a replica that ignores real recovery responses through recovery, by giving it an empty response from every peer.
    pub(super) fn fake_recovery_responses(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        let local = node.now(self.now);
        let Some(running) = node.running.as_mut().filter(|running| !node.obeys_recovery && running.replica.retirement().is_none())
        else {
            return;
        };
        let Some(asked) = running.replica.status().asks else { return };
        for peer in running.core.peers() {
            let empty = Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() }));
            let verified = running.core.authenticator.verify_message(peer, empty).expect("an empty response has no signatures");
            running.replica.handle_message(local, peer, verified).expect("the replica is waiting for responses");
        }
    }

    /// Stops or re-keys the replicas that have left, and helps those that can learn of a change from nobody.
    pub(super) fn tend_members(&mut self) {
        let chain = self.chain().clone();
        let is_durable =
            |process: &Process| process.running.as_ref().is_some_and(|running| running.journal.epoch() == chain.epoch());
        let has_spread = self.processes.iter().any(|process| !self.is_unreliable(process) && is_durable(process));
        for process in 0..self.processes.len() as u32 {
            let node = &self.processes[process as usize];
            let has_retired =
                node.running.as_ref().and_then(|running| running.replica.retirement()).is_some_and(Retirement::is_complete);
            if chain.head().replica_with(node.key).is_some() {
                self.give_hand_offs_if_stranded(process, &chain);
            // A replica that has missed its removal is stopped by a timeout or by hand.
            } else if !node.is_gone && !node.ignores_changes && (has_retired || (has_spread && self.rng.percent(5))) {
                self.leave(process, &chain);
            }
        }
    }

    fn leave(&mut self, process: u32, chain: &Chain) {
        self.stop(process);
        let node = &mut self.processes[process as usize];
        node.is_gone = !node.rotate_keys(chain);
        self.situations.reach_if(!node.is_gone, Situation::KeysRotated);
        self.start(process);
    }

    /// Gives a replica the hand-offs as a file once the faults have stopped, but only if it knows no member that could send them.
    fn give_hand_offs_if_stranded(&mut self, process: u32, chain: &Chain) {
        let node = &self.processes[process as usize];
        let Some(running) = node.running.as_ref().filter(|_| self.healed && !node.paused) else { return };
        if running.core.epoch() == chain.epoch() || self.knows_reliable_member(running.replica.chain(), Some(node.key)) {
            return;
        }
        let local = node.now(self.now);
        self.processes[process as usize]
            .running
            .iter_mut()
            .for_each(|running| running.replica.handle_hand_offs(local, chain.hand_offs()));
        self.drain_effects(process);
    }

    /// Whether the newest epoch of `known` shares a reliable replica, other than `own`, with the current one.
    pub fn knows_reliable_member(&self, known: &Chain, own: Option<PublicKey>) -> bool {
        let is_shared = |key| [known, self.chain()].iter().all(|chain| chain.head().replica_with(key).is_some());
        self.processes.iter().any(|process| !self.is_unreliable(process) && Some(process.key) != own && is_shared(process.key))
    }
}
