//! Switching to a new epoch on a hand-off, or retiring if that removes this replica's key (R22).
//!
//! The journal is ordered, so the hand-off is durable before any vote of the new epoch leaves. The replica then asks its peers
//! for its earlier votes, as after a restart: a disk that was rolled back looks just like one that slept through the change.

use super::state::{Epochs, Retirement};
use crate::Now;
use crate::agreement::config::Config;
use crate::agreement::effects::{Action, Event};
use crate::agreement::record::Record;
use crate::agreement::recovery::state::{Recovery, VotingState};
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::{Timer, Timers};
use crate::execution::Ordered;
use pbft_message::{Chain, Epoch, Evidence, HandOff, Message, ReplicaId, Signer, VerifiedMessage};
use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

/// Status periods for which a replica that holds the hand-off waits for the epoch's last batches. They are usually in flight, and
/// would otherwise cost a state transfer.
const GRACE_PERIODS: u32 = 2;

/// The most batches that a switch passes to the executor at once. They must fit into its queue, or the core would block.
const MAX_FINAL_BATCHES: u64 = 256;

impl Replica {
    /// The hand-offs that lead to this replica's epoch.
    pub const fn chain(&self) -> &Chain {
        self.config.authenticator.chain()
    }

    /// Set once a change has removed this replica's key. From then on it only passes the hand-off on.
    pub const fn retirement(&self) -> Option<&Retirement> {
        self.epochs.retirement.as_ref()
    }

    /// The evidence kept from earlier epochs: one proof for each accused key.
    pub fn past_evidence(&self) -> impl ExactSizeIterator<Item = (Epoch, &Evidence)> {
        self.epochs.past_evidence.iter().map(|past| (past.epoch, &*past.evidence))
    }

    /// Handles hand-offs from the executor or a file. Those that do not extend the chain are ignored.
    pub fn handle_hand_offs(&mut self, now: Now, hand_offs: &[HandOff]) {
        self.now = now;
        if let Ok(chain) = self.chain().extend(hand_offs) {
            let _ = self.on_chain(chain);
        }
    }

    pub(crate) fn on_hand_offs(&mut self, from: ReplicaId, chain: Chain) -> Result<(), Rejection> {
        if chain.epoch() > self.chain().epoch() {
            self.epochs.informed.insert(from);
        }
        self.on_chain(chain)
    }

    fn on_chain(&mut self, chain: Chain) -> Result<(), Rejection> {
        let newest = self.epochs.next.as_ref().map_or(self.chain(), |(next, _)| next).epoch();
        if chain.epoch() <= newest || self.epochs.retirement.is_some() {
            return Err(Rejection::Stale);
        }
        let deadline = self.now.monotonic.saturating_add(self.config.timing.status.saturating_mul(GRACE_PERIODS));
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
        let (now, frontier, is_recovering) = (self.now.monotonic, self.ordering.frontier, self.is_recovering());
        let is_due = |(chain, deadline): &mut (Chain, Duration)| frontier >= chain.start() || is_recovering || *deadline <= now;
        let Some((chain, _)) = self.epochs.next.take_if(is_due) else { return };
        let hand_offs = chain.since(self.chain().epoch());
        if let Some(first) = hand_offs.first() {
            self.dispatch_through(first);
        }
        hand_offs.iter().for_each(|hand_off| self.output.record(Record::HandOff(Box::new(hand_off.clone()))));
        self.output.after(Action::Broadcast(Message::HandOffs(chain.page(self.chain().epoch()))));
        match self.signer.in_epoch(chain.head()) {
            Some(signer) => self.enter_epoch(chain, signer),
            None => self.retire(chain),
        }
    }

    /// Passes the held batches of the ending epoch to the executor, because the next epoch cannot verify or serve them. A replica
    /// that is further behind fetches the state.
    fn dispatch_through(&mut self, hand_off: &HandOff) {
        let last = self.ordering.frontier.min(hand_off.end());
        let is_near = last.above(self.ordering.dispatched) <= MAX_FINAL_BATCHES;
        let may_execute = is_near && self.ordering.transferring.is_none() && !self.has_diverged();
        while may_execute && self.ordering.dispatched < last {
            let sequence = self.ordering.dispatched.next();
            let Some(digest) = self.ordering.committed_digest(sequence).filter(|digest| self.bodies.holds(digest)) else { break };
            self.ordering.dispatched = sequence;
            self.output.at_once(Action::Execute(Ordered { view: self.view, sequence, body: self.bodies.get(&digest).cloned() }));
        }
        self.ordering.dispatched = self.ordering.dispatched.min(hand_off.end());
    }

    /// Replaces this replica with a new one that starts at the hand-off. Waiting requests, alarms and evidence carry over.
    fn enter_epoch(&mut self, chain: Chain, signer: Signer) {
        let config = Config { authenticator: self.config.authenticator.with_chain(chain.clone()), ..self.config.clone() };
        let mut old = std::mem::replace(self, Self::empty(config, signer, self.now));
        self.epochs = Epochs { past_evidence: take(&mut old.epochs.past_evidence), ..Epochs::default() };
        for evidence in take(&mut old.evidence) {
            self.epochs.keep_evidence(&chain, old.chain().epoch(), evidence);
        }
        let recovery = (!old.voting.learner).then(|| Recovery { asked: self.now.wall, answered: BTreeSet::new() });
        self.voting = VotingState { recovery, ..old.voting };
        (self.bandwidth, self.compaction, self.output) = (old.bandwidth, old.compaction, old.output);
        self.output.forget_deferred();
        self.view_changes.count = old.view_changes.count;
        self.ordering.executed = old.ordering.executed;
        self.ordering.dispatched = old.ordering.dispatched.max(old.ordering.executed);
        self.ordering.frontier = self.ordering.dispatched;
        self.requests = old.requests;
        self.requests.retain_within(&chain.head().amended().parameters, self.now.monotonic);
        self.requests.requeue(self.now.monotonic);

        // Each of the two streams of actions needs the marker, because ids and frames differ from here on.
        self.output.after(Action::Tell(Event::EpochEntered(chain.clone())));
        self.report(Event::EpochEntered(chain));
        if let Some(stable) = self.checkpoints.stable.clone() {
            self.output.at_once(Action::Stable(stable));
        }
        if !self.has_diverged() && self.ordering.frontier < self.log.low() {
            self.fetch_newest_state();
        }
        self.timers.set(Timer::Status, self.now.monotonic);
    }

    fn retire(&mut self, chain: Chain) {
        self.output.after(Action::Tell(Event::Retired(chain.clone())));
        let (informed, weak_quorum) = (take(&mut self.epochs.informed), self.genesis().weak_quorum());
        self.epochs.retirement = Some(Retirement { chain, informed, weak_quorum });
        self.timers = Timers::default();
    }

    /// Handles a message after retirement. A peer's status shows that it still lacks the hand-off.
    pub(crate) fn on_message_in_retirement(&mut self, from: ReplicaId, message: &VerifiedMessage) -> Result<(), Rejection> {
        let (epoch, now, gap) = (self.chain().epoch(), self.now.monotonic, self.config.timing.status);
        let (Some(retirement), Some(peer)) = (&mut self.epochs.retirement, self.peers.get_mut(&from)) else {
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
