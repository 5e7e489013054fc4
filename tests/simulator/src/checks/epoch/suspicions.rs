//! Tracks wishes and view changes, and checks that a replica leaves a view only as the pacemaker's rules allow (R10).

use super::Checker;
use crate::checks::invariant::Invariant;
use pbft_message::{Message, Pace, ROTATION_PROTOCOL, ReplicaId, View};
use pbft_protocol::agreement::{Reason, Replica, Timer};
use std::collections::BTreeSet;

impl Checker {
    /// The number of times that correct replicas suspected a primary, or left a view other than by rotation.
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

    /// Whether primaries take turns in this epoch.
    pub fn rotates(&self) -> bool {
        self.chain().head().protocol_version() >= ROTATION_PROTOCOL
    }

    /// Maximum number of primaries that one view change may skip.
    pub fn max_skipped(&self) -> u64 {
        if self.rotates() { self.genesis.max_faulty() as u64 } else { 0 }
    }

    fn suspected(&mut self, id: u32) {
        if !self.suspicions.misled.contains(&id) {
            *self.suspicions.counts.entry(id).or_default() += 1;
        }
    }

    /// Checks a correct replica's PACE.
    pub(super) fn sent_pace(&mut self, id: u32, pace: &Pace) {
        self.expect_known_message(id, self.rotates());
        self.expect(pace.avoided.len() <= self.genesis.max_faulty(), Invariant::NoViewIsSkipped, || {
            format!("replica {id} avoids more than f replicas: {:?}", pace.avoided)
        });
        for avoided in &pace.avoided {
            self.suspicions.avoiders.entry(*avoided).or_default().insert(id);
        }
        if pace.suspects {
            self.suspected(id);
        }
        if let Some(wish) = pace.wish {
            self.wished(id, wish);
        }
    }

    /// Checks a correct replica's SUSPECT.
    pub(super) fn sent_suspect(&mut self, id: u32, view: View) {
        self.expect_known_message(id, !self.rotates());
        self.suspected(id);
        self.wished(id, view.next());
    }

    fn wished(&mut self, id: u32, view: View) {
        self.suspicions.wished.insert(id, view);
        self.expect_no_needless_skip(id, view);
    }

    pub(super) fn wishes_to_leave(&self, id: u32, view: View) -> bool {
        self.suspicions.wished.get(&id).is_some_and(|wish| *wish > view)
    }

    /// An epoch without rotation may have replicas that do not know PACE.
    fn expect_known_message(&self, id: u32, is_known: bool) {
        self.expect(is_known, Invariant::CorrectMessagesVerify, || {
            format!("replica {id} sends its wish in the message of another protocol version")
        });
    }

    /// Checks that only primaries that a quorum has avoided lie between the highest view so far and `view`.
    fn expect_no_needless_skip(&self, id: u32, view: View) {
        let highest = self.suspicions.highest;
        // Of that quorum, f may be faulty, and this replica may not have sent its own list yet.
        let is_avoided = |skipped: u64| {
            let avoiders = self.suspicions.avoiders.get(&self.genesis.primary(View(skipped)));
            avoiders.is_some_and(|avoiders| avoiders.len() >= self.genesis.max_faulty())
        };
        let is_allowed = view.0 <= highest.0 + 1 + self.max_skipped() && (highest.0 + 1..view.0).all(is_avoided);
        self.expect(is_allowed, Invariant::NoViewIsSkipped, || {
            format!("replica {id} wants view {view}, but no correct replica had requested more than {highest}")
        });
    }

    /// Records the wish in a message that is about to reach a correct replica.
    pub fn heard(&mut self, id: u32, from: ReplicaId, message: &Message) {
        let (wisher, wish) = match message {
            Message::Pace(Pace { wish: Some(wish), .. }) => (from, *wish),
            Message::Suspect { view } => (from, view.next()),
            Message::ViewChange(change) => (change.replica, change.view),
            _ => return,
        };
        let view = self.replicas[id as usize].view;
        let is_from_primary = matches!(message, Message::ViewChange(_)) && wisher == self.genesis.primary(view);
        let has_wished = self.rotates() && self.wishes_to_leave(wisher.0, view);
        let known = self.suspicions.heard.entry(id).or_default().entry(wisher).or_default();
        if is_from_primary && has_wished && *known <= view && wish > view {
            self.suspicions.misled.insert(id);
        }
        *known = wish.max(*known);
    }

    fn knows_quorum_for(&self, id: u32, view: View) -> bool {
        let wishes = self.suspicions.heard.get(&id).into_iter().flatten();
        let peers = wishes.filter(|(peer, wish)| peer.0 != id && **wish >= view).count();
        peers + 1 >= self.genesis.quorum()
    }

    /// Checks that a correct replica leaves the view `left` for `view` only with a quorum of wishes, or as its primary.
    pub(super) fn left_view(&mut self, id: u32, left: View, view: View) {
        let may_leave = self.genesis.primary(left).0 == id || self.knows_quorum_for(id, view);
        self.expect(may_leave, Invariant::ViewsAreLeftTogether, || {
            format!("the backup {id} leaves view {left} for view {view} without a quorum of wishes")
        });
        self.expect_no_needless_skip(id, view);
        self.entered(view);
    }

    /// Checks the reason that a correct replica reports for requesting `view`.
    pub fn reported_view_change(&mut self, id: u32, view: View, reason: Reason) {
        let resigns = matches!(reason, Reason::Restarted | Reason::HandedOver);
        self.expect(resigns || self.knows_quorum_for(id, view), Invariant::ViewsAreLeftTogether, || {
            format!("replica {id} requests view {view} without a quorum of wishes, because {reason}")
        });
        if !reason.is_rotation() {
            self.suspected(id);
        }
        self.suspicions.misled.remove(&id);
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

    /// Checks that a voting backup either has a deadline for the primary, or suspects it (R10).
    pub(super) fn check_timers(&mut self, id: u32, replica: &Replica) {
        let progress = replica.progress();
        let follows = progress.active && progress.primary.0 != id && replica.non_voting_reason().is_none();
        let has_deadline = replica.timers().any(|(timer, _)| timer == Timer::Pace);
        self.expect(!follows || progress.suspicion.is_some() || has_deadline, Invariant::SilentPrimariesAreLeft, || {
            format!("replica {id} has no deadline for the primary of view {}", progress.view)
        });
    }

    /// Forgets the wishes that a replica has lost in a restart.
    pub(super) fn forget_wishes(&mut self, id: u32) {
        self.suspicions.wished.remove(&id);
        self.suspicions.heard.remove(&id);
    }

    /// Checks that a voting backup immediately suspects a primary that has provably lied, and follows one that has left the view (R10).
    pub(super) fn expect_faulty_primary_suspected(&mut self, id: u32, replica: &Replica) {
        let (view, primary) = (replica.view(), self.genesis.primary(replica.view()));
        let follows = primary.0 != id && replica.is_active() && replica.non_voting_reason().is_none();
        let liars: BTreeSet<ReplicaId> = replica.evidence().iter().map(|evidence| evidence.accused().0).collect();
        let is_convicted = liars.contains(&primary) && liars.len() <= self.genesis.max_faulty();
        let has_left = self.observed.changes.get(&(id, primary.0)).is_some_and(|change| change.view > view);
        let suspects = replica.progress().suspicion.is_some();
        // A primary that leaves in rotation is not suspected, but the backup must repeat its own wish.
        let wishes = suspects || replica.timers().any(|(timer, _)| timer == Timer::Resend);
        let holds = !follows || ((suspects || !is_convicted) && (wishes || !has_left));
        self.expect(holds, Invariant::ProvenPrimariesAreLeft, || {
            format!("replica {id} does not suspect replica {primary}, which has provably lied or has left view {view}")
        });
    }
}
