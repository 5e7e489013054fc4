//! Tracks suspicions and view changes, and checks the timers that drive them (R10).

use super::Checker;
use crate::checks::invariant::Invariant;
use pbft_message::{Message, ReplicaId, View};
use pbft_protocol::agreement::{Replica, Timer};
use std::collections::BTreeSet;

impl Checker {
    /// The number of times that correct replicas suspected a primary or left a view.
    pub fn suspicion_count(&self) -> u64 {
        self.suspicions.counts.values().sum()
    }

    /// The same count, without the replicas that fell behind and fetched a state.
    pub fn suspicion_count_without_laggards(&self) -> u64 {
        let up_to_date = self.suspicions.counts.iter().filter(|(id, _)| !self.suspicions.installs.contains_key(id));
        up_to_date.map(|(_, counts)| counts).sum()
    }

    /// The highest view that a correct replica requested or entered.
    pub const fn highest_view(&self) -> View {
        self.suspicions.highest
    }

    /// The number of fetched states that correct replicas installed.
    pub fn installs(&self) -> u64 {
        self.suspicions.installs.values().sum()
    }

    /// Records that a correct replica suspects the primary.
    pub(super) fn suspected(&mut self, id: u32) {
        *self.suspicions.counts.entry(id).or_default() += 1;
    }

    /// Records that a correct replica requests `view`, and checks that it skips no view.
    pub(super) fn left_view(&mut self, id: u32, view: View) {
        self.suspected(id);
        let highest = self.suspicions.highest;
        self.expect(view <= highest.next(), Invariant::NoViewIsSkipped, || {
            format!("replica {id} requests view {view}, but no correct replica had requested more than {highest}")
        });
        self.entered(view);
    }

    /// Records that a correct replica enters a view.
    pub(super) fn entered(&mut self, view: View) {
        self.suspicions.highest = self.suspicions.highest.max(view);
    }

    /// Checks that an accepted heartbeat came from the primary.
    pub(super) fn handled_heartbeat(&mut self, id: u32, from: ReplicaId, view: View) {
        self.expect(self.genesis.primary(view) == from, Invariant::SilentPrimariesAreLeft, || {
            format!("replica {id} accepts a heartbeat from replica {from}, which is not the primary of view {view}")
        });
    }

    /// Checks that a backup that has just entered a view would hear a restarted primary, whose counter starts over (R10).
    pub fn expect_first_heartbeat_accepted(&mut self, id: u32, replica: &Replica) {
        if !replica.is_active() || replica.retirement().is_some() || replica.non_voting_reason().is_some() {
            return;
        }
        let view = replica.view();
        let is_accepted = self.deliver(&mut replica.clone(), self.genesis.primary(view), Message::Heartbeat { view, counter: 1 });
        self.expect(is_accepted, Invariant::NoNeedlessViewChange, || {
            format!("replica {id} refuses the first heartbeat of view {view}")
        });
    }

    /// Checks that a replica abandons an unopened view only after a quorum has requested that view or a higher one (R10).
    pub fn gave_up(&mut self, id: u32, view: View) {
        let others = self.observed.changes.iter().filter(|((replica, _), change)| *replica == id && change.view >= view).count();
        self.expect(others + 1 >= self.genesis.quorum(), Invariant::NoNeedlessViewChange, || {
            format!("replica {id} abandons view {view}, although it saw only {others} peers request it")
        });
    }

    /// Checks that a backup either runs its heartbeat timer or suspects the primary, and that it never extends its new-view
    /// deadline (R10).
    pub(super) fn check_timers(&mut self, id: u32, replica: &Replica) {
        let (view, progress) = (replica.view(), replica.progress());
        let until = |timer| replica.timers().find(|(running, _)| *running == timer).map(|(_, until)| until);
        let follows = progress.active && progress.primary.0 != id && replica.non_voting_reason().is_none();
        let watches = !follows || progress.suspicion.is_some() || until(Timer::PrimaryAlive).is_some();
        self.expect(watches, Invariant::SilentPrimariesAreLeft, || {
            format!("replica {id} has no heartbeat timer for the primary of view {view}")
        });
        let now = until(Timer::NewView).map(|until| (view, until));
        let before = now.and_then(|now| self.suspicions.new_view_deadlines.insert(id, now));
        let longer = now.zip(before).is_some_and(|(now, before)| now.0 == before.0 && now.1 > before.1);
        self.expect(!longer, Invariant::TimeOutsFit, || format!("replica {id} extended its deadline for view {view}"));
    }

    /// Forgets the deadline of a restarted replica, whose clock restarts too.
    pub(super) fn clock_restarted(&mut self, id: u32) {
        self.suspicions.new_view_deadlines.remove(&id);
    }

    /// Checks that a voting backup immediately suspects a primary that has provably lied or has left the view (R10).
    pub(super) fn expect_faulty_primary_suspected(&mut self, id: u32, replica: &Replica) {
        let (view, primary) = (replica.view(), self.genesis.primary(replica.view()));
        let follows = primary.0 != id && replica.is_active() && replica.non_voting_reason().is_none();
        let liars: BTreeSet<ReplicaId> = replica.evidence().iter().map(|evidence| evidence.accused().0).collect();
        let is_convicted = liars.contains(&primary) && liars.len() <= self.genesis.max_faulty();
        let has_left = self.observed.changes.get(&(id, primary.0)).is_some_and(|change| change.view > view);
        let is_proven = follows && (has_left || is_convicted);
        let holds = !is_proven || replica.progress().suspicion.is_some();
        self.expect(holds, Invariant::ProvenPrimariesAreLeft, || {
            format!("replica {id} does not suspect replica {primary}, which has provably lied or has left view {view}")
        });
    }
}
