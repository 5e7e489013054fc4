//! Who presses for another view, and what that does to time-outs (R10).

use super::checker::Checker;
use super::invariant::Invariant;
use pbft_message::{ReplicaId, View};
use pbft_protocol::agreement::{Replica, Timer};
use std::collections::BTreeMap;
use std::time::Duration;

/// With so many the time-out is the longest, 4 s, and more are not made up for.
const MAX_ATTEMPTS: u32 = 4;

/// What correct replicas did for a change of view since the run began.
#[derive(Clone, Debug, Default)]
pub struct Suspicions {
    /// How often each said that it suspects one, or left it.
    counts: BTreeMap<u32, u64>,
    /// The highest view that one wanted or entered.
    highest: View,
    /// Of each: view changes that no checkpoint has made up for, and whether one came since the last checkpoint.
    attempts: BTreeMap<u32, (u32, bool)>,
    /// Until when each waits for a new-view, and for which, by its own clock.
    new_view_deadlines: BTreeMap<u32, (View, Duration)>,
    /// How many states each fetched and installed.
    pub installs: BTreeMap<u32, u64>,
}

impl Suspicions {
    /// A checkpoint became stable at a replica.
    pub fn stable(&mut self, id: u32) {
        let (attempts, changed) = self.attempts.entry(id).or_default();
        if !*changed {
            *attempts = attempts.saturating_sub(1);
        }
        *changed = false;
    }
}

impl Checker {
    /// How often correct replicas said that they suspect the primary, or left it.
    pub fn suspicion_count(&self) -> u64 {
        self.suspicions.counts.values().sum()
    }

    /// The same, but for those that fell behind and fetched a state.
    pub fn suspicion_count_without_laggards(&self) -> u64 {
        let up_to_date = self.suspicions.counts.iter().filter(|(id, _)| !self.suspicions.installs.contains_key(id));
        up_to_date.map(|(_, counts)| counts).sum()
    }

    /// The highest view that a correct replica wanted or entered.
    pub const fn highest_view(&self) -> View {
        self.suspicions.highest
    }

    /// How many states correct replicas installed.
    pub fn installs(&self) -> u64 {
        self.suspicions.installs.values().sum()
    }

    /// The view changes of a replica that no checkpoint has made up for.
    pub fn attempts(&self, id: u32) -> u32 {
        self.suspicions.attempts.get(&id).map_or(0, |(attempts, _)| *attempts)
    }

    /// A correct replica says that it suspects the primary.
    pub(super) fn suspected(&mut self, id: u32) {
        *self.suspicions.counts.entry(id).or_default() += 1;
    }

    /// A correct replica leaves its view.
    pub(super) fn left_view(&mut self, id: u32, view: View) {
        self.suspected(id);
        let (attempts, changed) = self.suspicions.attempts.entry(id).or_default();
        *attempts = (*attempts + 1).min(MAX_ATTEMPTS);
        *changed = true;
        let highest = self.suspicions.highest;
        self.expect(view <= highest.next(), Invariant::NoViewIsSkipped, || {
            format!("replica {id} wants view {view}, where no correct replica wanted more than {highest} before")
        });
        self.entered(view);
    }

    /// A correct replica enters a view.
    pub(super) fn entered(&mut self, view: View) {
        self.suspicions.highest = self.suspicions.highest.max(view);
    }

    /// Only the primary shows for itself that it lives.
    pub(super) fn handled_heartbeat(&mut self, id: u32, from: ReplicaId, view: View) {
        self.expect(self.genesis.primary(view) == from, Invariant::SilentPrimariesAreLeft, || {
            format!("replica {id} takes a sign of life of replica {from} for one of the primary of view {view}")
        });
    }

    /// R10: a replica gives up a view that nobody opens, once a quorum that wanted it, or more, has had its time.
    pub fn gave_up(&mut self, id: u32, view: View) {
        let others = self.observed.changes.iter().filter(|((replica, _), change)| *replica == id && change.view >= view).count();
        self.expect(others + 1 >= self.genesis.quorum(), Invariant::NoNeedlessViewChange, || {
            format!("replica {id} gives up view {view}, which only {others} others wanted as far as it knows")
        });
    }

    /// R10: a backup waits for a sign of life, or suspects. Whoever waits for a new-view, waits no longer than it set out to.
    pub(super) fn check_timers(&mut self, id: u32, replica: &Replica) {
        let (view, progress) = (replica.view(), replica.progress());
        let until = |timer| replica.timers().find(|(running, _)| *running == timer).map(|(_, until)| until);
        let follows = progress.active && progress.primary.0 != id && replica.silence().is_none();
        let watches = !follows || progress.suspicion.is_some() || until(Timer::PrimaryAlive).is_some();
        self.expect(watches, Invariant::SilentPrimariesAreLeft, || {
            format!("replica {id} is in view {view}, and would wait for a sign of life of its primary for ever")
        });
        let now = until(Timer::NewView).map(|until| (view, until));
        let before = now.and_then(|now| self.suspicions.new_view_deadlines.insert(id, now));
        let longer = now.zip(before).is_some_and(|(now, before)| now.0 == before.0 && now.1 > before.1);
        self.expect(!longer, Invariant::TimeOutsFit, || format!("replica {id} has waited for view {view}, and waits anew"));
    }

    /// A replica has come back, and its clock begins anew.
    pub(super) fn clock_restarted(&mut self, id: u32) {
        self.suspicions.new_view_deadlines.remove(&id);
    }

    /// R10: a primary that is proven a liar in its view, or wants a higher one itself, has no time left. Whoever votes says so at once.
    pub(super) fn expect_faulty_primary_suspected(&mut self, id: u32, replica: &Replica) {
        let (view, primary) = (replica.view(), self.genesis.primary(replica.view()));
        let follows = primary.0 != id && replica.is_active() && replica.silence().is_none();
        let mut lies = replica.evidence().iter().map(|evidence| evidence.lie());
        let has_left = self.observed.changes.get(&(id, primary.0)).is_some_and(|change| change.view > view);
        let is_proven = follows && (has_left || lies.any(|(liar, _, in_view)| (liar, in_view) == (primary, view)));
        let holds = !is_proven || replica.progress().suspicion.is_some();
        self.expect(holds, Invariant::ProvenPrimariesAreLeft, || {
            format!("replica {id} stays with replica {primary} in view {view}, and holds proof that it lied there, or has left it")
        });
    }
}
