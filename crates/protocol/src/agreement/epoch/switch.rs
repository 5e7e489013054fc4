//! Switching to a new epoch on a hand-off, or retiring if that removes this replica's key (R22).
//!
//! The journal is ordered, so the hand-off is durable before any vote of the new epoch leaves. The replica then asks its peers
//! for its earlier votes, as after a restart: a disk that was rolled back looks just like one that slept through the change.

use super::state::{Epochs, Retirement};
use crate::Now;
use crate::agreement::config::Config;
use crate::agreement::effects::{Action, Event};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::rules::voter::Voter;
use crate::agreement::timers::{Timer, Timers};
use crate::agreement::voting::{Recovery, VotingState};
use pbft_message::{Chain, Epoch, Evidence, HandOff, Message, ReplicaId, SequenceNumber, VerifiedMessage};
use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

/// Status periods for which a replica that holds the hand-off waits for the epoch's last batches. They are usually in flight, and
/// would otherwise cost a state transfer.
const GRACE_PERIODS: u32 = 2;

impl Replica {
    /// Set once a change has removed this replica's key. From then on it only passes the hand-off on.
    pub const fn retirement(&self) -> Option<&Retirement> {
        self.context.retirement.as_ref()
    }

    /// The evidence kept from earlier epochs: one proof for each accused key.
    pub fn past_evidence(&self) -> impl ExactSizeIterator<Item = (Epoch, &Evidence)> {
        self.epochs.past_evidence.iter().map(|past| (past.epoch, &*past.evidence))
    }

    /// Handles hand-offs from the executor or a file. Those that do not extend the chain are ignored.
    pub fn handle_hand_offs(&mut self, now: Now, hand_offs: &[HandOff]) {
        self.context.now = now;
        if let Ok(chain) = self.context.chain().extend(hand_offs) {
            let _ = self.on_chain(chain);
        }
    }

    pub(crate) fn on_hand_offs(&mut self, from: ReplicaId, chain: Chain) -> Result<(), Rejection> {
        if chain.epoch() > self.context.chain().epoch() {
            self.epochs.informed.insert(from);
        }
        self.on_chain(chain)
    }

    fn on_chain(&mut self, chain: Chain) -> Result<(), Rejection> {
        let newest = self.epochs.next.as_ref().map_or(self.context.chain(), |(next, _)| next).epoch();
        if chain.epoch() <= newest || self.context.retirement.is_some() {
            return Err(Rejection::Stale);
        }
        let deadline = self.context.now.monotonic.saturating_add(self.context.config.timing.status.saturating_mul(GRACE_PERIODS));
        let deadline = self.switch_deadline().unwrap_or(deadline);
        self.epochs.next = Some((chain, deadline));
        self.switch_if_due();
        Ok(())
    }

    pub(crate) fn switch_deadline(&self) -> Option<Duration> {
        self.epochs.next.as_ref().map(|(_, deadline)| *deadline)
    }

    /// Runs at every poll.
    pub(crate) fn switch_if_due(&mut self) {
        let (now, frontier, is_recovering) = (self.context.now.monotonic, self.ordering.frontier, self.context.is_recovering());
        let is_due = |(chain, deadline): &mut (Chain, Duration)| frontier >= chain.start() || is_recovering || *deadline <= now;
        let Some((chain, _)) = self.epochs.next.take_if(is_due) else { return };
        let hand_offs = chain.since(self.context.chain().epoch());
        let Some(first) = hand_offs.first() else { return };
        // The hand-off may be the only certificate that this replica sees for the epoch's last state.
        self.rules().halt_if_diverged(&first.certificate);
        self.dispatch_final_batches(first);
        let end = first.end();
        hand_offs.iter().for_each(|hand_off| self.output.record(Record::HandOff(Box::new(hand_off.clone()))));
        self.output.after(Action::Broadcast(Message::HandOffs(chain.page(self.context.chain().epoch()))));
        match self.context.voter.in_epoch(&chain) {
            Some(voter) => self.enter_epoch(chain, voter, end),
            None => self.retire(chain),
        }
    }

    /// Replaces this replica with a new one that starts at the hand-off. Waiting requests, alarms and evidence carry over.
    fn enter_epoch(&mut self, chain: Chain, voter: Voter, end: SequenceNumber) {
        let config =
            Config { authenticator: self.context.config.authenticator.with_chain(chain.clone()), ..self.context.config.clone() };
        let mut old = std::mem::replace(self, Self::empty(config, voter, self.context.now));
        self.epochs = Epochs { past_evidence: take(&mut old.epochs.past_evidence), ..Epochs::default() };
        for evidence in take(&mut old.evidence) {
            self.epochs.keep_evidence(&chain, old.chain().epoch(), evidence);
        }
        let recovery = (!old.context.voting.learner).then(|| Recovery { asked: self.context.now.wall, answered: BTreeSet::new() });
        self.context.voting = VotingState { recovery, ..old.context.voting };
        (self.context.bandwidth, self.compaction, self.output) = (old.context.bandwidth, old.compaction, old.output);
        self.output.forget_deferred();
        self.pacemaker.declines = old.pacemaker.declines;
        self.context.local_delays = old.context.local_delays;
        self.context.doublings = old.context.doublings;
        self.context.view_change_count = old.context.view_change_count;
        self.ordering = old.ordering.after_epoch(end);
        self.requests = old.requests;
        self.requests.retain_within(&chain.head().amended().parameters, self.context.now.monotonic);
        self.requests.requeue(self.context.now.monotonic);

        // Each of the two streams of actions needs the marker, because ids and frames differ from here on.
        self.output.after(Action::Tell(Event::EpochEntered(chain.clone())));
        self.output.report(Event::EpochEntered(chain));
        if let Some(stable) = self.checkpoints.stable().cloned() {
            self.output.at_once(Action::Stable(stable));
        }
        if !self.context.has_diverged() && self.ordering.frontier < self.log.low() {
            self.dispatcher().fetch_newest_state();
        }
        self.timers.set(Timer::Status, self.context.now.monotonic);
    }

    fn retire(&mut self, chain: Chain) {
        self.output.leave_epoch();
        self.output.after(Action::Tell(Event::Retired(chain.clone())));
        let (informed, weak_quorum) = (take(&mut self.epochs.informed), self.context.members().weak_quorum());
        self.context.retirement = Some(Retirement { chain, informed, weak_quorum });
        self.context.voting.is_retired = true;
        self.timers = Timers::default();
    }

    /// Handles a message after retirement. A peer's status shows that it still lacks the hand-off.
    pub(crate) fn on_message_in_retirement(&mut self, from: ReplicaId, message: &VerifiedMessage) -> Result<(), Rejection> {
        let (epoch, now, gap) = (self.context.chain().epoch(), self.context.now.monotonic, self.context.config.timing.status);
        let (Some(retirement), Some(peer)) = (&mut self.context.retirement, self.peers.get_mut(&from)) else {
            return Err(Rejection::Unsolicited);
        };
        match message {
            VerifiedMessage::HandOffs(chain) if chain.epoch() > epoch => _ = retirement.informed.insert(from),
            VerifiedMessage::Status(_) if peer.answered_at.is_none_or(|at| now.saturating_sub(at) >= gap) => {
                peer.answered_at = Some(now);
                self.output.after(Action::Send(from, Message::HandOffs(retirement.chain.page(epoch))));
            }
            _ => return Err(Rejection::Stale),
        }
        Ok(())
    }
}
