//! Building, checking and entering a new view (R12, R13).
//!
//! As in the paper, V is a new-view's quorum of view-changes, and O is its list of re-proposals, which is computed from V.

use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Deferred, Event};
use crate::agreement::ordering::log::Header;
use crate::agreement::reason::Reason;
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::requests::pool::Source;
use crate::agreement::timers::Timer;
use pbft_crypto::Digest;
use pbft_message::{
    Evidence, Message, NewView, NewViewPlan, PrePrepare, SequenceNumber, Signed, Statement, TooManyFaults, Verified, View,
    ViewChange,
};
use std::collections::BTreeSet;

impl Replica {
    /// As the next primary, sends NEW-VIEW once V is complete and every body in O is held (R12).
    pub(crate) fn try_new_view(&mut self) {
        if self.context.active || !self.context.is_primary() || !self.context.is_voting() || self.view_changes.built.is_some() {
            return;
        }
        let Some(chosen) = self.choose_view_changes() else { return };
        let plan = match NewViewPlan::of(chosen.iter().map(|change| &***change)) {
            Ok(plan) => plan,
            Err(TooManyFaults { sequence }) => return self.halt(Alarm::TooManyFaults(sequence)),
        };
        let proposals: Vec<(SequenceNumber, Digest)> = plan.proposals().collect();
        if proposals.iter().any(|(sequence, digest)| self.lacks_body(*sequence, digest)) {
            return self.want_cited_bodies();
        }
        let (view, replica) = (self.context.view, self.context.id());
        let sign = |(sequence, digest)| self.context.signer.sign(PrePrepare { view, sequence, digest, replica }).into_inner();
        let pre_prepares = proposals.into_iter().map(sign).collect();
        let view_changes = chosen.into_iter().map(Verified::into_inner).collect();
        let new_view = self.context.signer.sign(NewView { view, view_changes, pre_prepares, replica });
        self.view_changes.built = Some(new_view.clone());
        let new_view = new_view.into_inner();
        self.output.record(Record::NewView(new_view.clone()));
        self.output.await_durable(Deferred::NewView(view));
        self.output.after(Action::Broadcast(Message::NewView(new_view)));
    }

    /// Chooses V: a quorum of view-changes, including this replica's, preferring those whose bodies are all held. A faulty replica
    /// can make candidates of all batches that any one other voted for, so those that back the most missing ones come last (R32).
    fn choose_view_changes(&self) -> Option<Vec<Verified<Signed<ViewChange>>>> {
        let own = self.view_changes.received.get(&self.context.id()).filter(|own| own.view == self.context.view)?;
        let lacks = |change: &Signed<ViewChange>| change.certificates().any(|entry| self.lacks_body(entry.sequence, &entry.digest));
        let mut others: Vec<_> = self
            .view_changes
            .received
            .values()
            .filter(|change| change.view == self.context.view && change.replica != self.context.id())
            .collect();
        let missing = self.missing_candidates();
        let backed =
            |change: &Signed<ViewChange>| change.votes().filter(|vote| missing.contains(&(vote.sequence, vote.digest))).count();
        others.sort_by_cached_key(|change| (lacks(change), backed(change), change.replica));
        let mut chosen: Vec<_> = std::iter::once(own).chain(others).take(self.context.genesis().quorum()).cloned().collect();
        chosen.sort_by_key(|change| change.replica);
        (chosen.len() == self.context.genesis().quorum()).then_some(chosen)
    }

    /// The candidates of the view-changes for this view whose bodies are missing.
    fn missing_candidates(&self) -> BTreeSet<(SequenceNumber, Digest)> {
        let changes =
            self.view_changes.received.values().map(|change| &***change).filter(|change| change.view == self.context.view);
        let candidates = NewViewPlan::candidates(changes, self.context.genesis().quorum(), self.log.low());
        candidates.map(|vote| (vote.sequence, vote.digest)).filter(|(_, digest)| !self.bodies.holds(digest)).collect()
    }

    /// Whether a needed body is missing. A view-change may cite a batch at or below h, which needs no votes and may be gone.
    fn lacks_body(&self, sequence: SequenceNumber, digest: &Digest) -> bool {
        sequence > self.log.low() && !self.bodies.holds(digest)
    }

    /// Fetches the missing bodies of all view-changes, not only of V: if one is unavailable, another V may do without it (R12).
    fn want_cited_bodies(&mut self) {
        let changes = self.view_changes.received.values().filter(|change| change.view == self.context.view);
        let cited = changes.flat_map(|change| change.certificates());
        let missing = cited.filter(|entry| self.lacks_body(entry.sequence, &entry.digest));
        let candidates = self.missing_candidates();
        let missing: BTreeSet<_> = missing.map(|entry| (entry.sequence, entry.digest)).chain(candidates.clone()).collect();
        self.view_changes.fetched_candidates.extend(candidates);
        self.view_changes.fetched_candidates.retain(|sequence, _| self.log.contains(*sequence));
        missing.into_iter().for_each(|(sequence, digest)| self.downloader().request_body(sequence, digest));
    }

    pub(crate) fn own_new_view_durable(&mut self, view: View) {
        if self.context.active || self.context.view != view {
            return;
        }
        if let Some(new_view) = self.view_changes.built.take() {
            self.view_changes.opened = Some(view);
            self.enter_view(new_view);
        }
    }

    pub(crate) fn on_new_view(&mut self, new_view: Verified<Signed<NewView>>) -> Result<(), Rejection> {
        let view = new_view.view;
        let current = self.view_changes.current.as_ref().filter(|current| current.view == view);
        if current == Some(&new_view) {
            return Err(Rejection::Stale);
        }
        let second = current.is_some_and(|current| ***current != **new_view);
        self.accuser().compare_new_view(&new_view);
        let follows = new_view.follows();
        if follows == Ok(false) {
            self.accuser().accuse(Evidence::FalseNewView(Box::new((*new_view).clone())));
        }
        if view < self.context.view || (view == self.context.view && self.context.active) {
            return Err(if second { Rejection::ConflictingVote } else { Rejection::Stale });
        }
        match follows {
            Ok(true) => {}
            Ok(false) => {
                if view == self.context.view {
                    self.view_changer().start_view_change(view.next(), Reason::FalseNewView);
                }
                return Err(Rejection::FalseNewView);
            }
            Err(TooManyFaults { sequence }) => {
                self.halt(Alarm::TooManyFaults(sequence));
                return Err(Rejection::FalseNewView);
            }
        }
        if new_view.replica == self.context.id() {
            // This replica's own new-view, unknown to it: the view was abandoned by a restart (R15).
            return Err(Rejection::Stale);
        }
        self.output.record(Record::NewView((*new_view).clone()));
        self.enter_view(new_view);
        Ok(())
    }

    /// Enters the new view and prepares its re-proposals (R13).
    fn enter_view(&mut self, new_view: Verified<Signed<NewView>>) {
        self.vote_verifier().verify_all();
        self.install_new_view(&new_view);
        // Stop holding and fetching bodies that only a lower view proposed.
        self.collect_garbage();
        self.dispatcher().dispatch();
        self.relayer().relay_waiting();
        let now = self.context.now.monotonic;
        // A peer that lacks the new-view may wait only for the base timeout, however long this replica's timeout is.
        let longest = self.context.config.timing.base_timeout.checked_div(4).unwrap_or_default();
        let pause = self.context.retransmit_pause(new_view.size()).min(longest);
        self.peers.values_mut().for_each(|peer| peer.new_view_until = now.saturating_add(pause));
        for timer in [Timer::NewView, Timer::Resend, Timer::PrimaryAlive, Timer::Request, Timer::Measure] {
            self.timers.clear(timer);
        }
        if self.context.is_primary() {
            self.timers.set(Timer::Heartbeat, now);
            self.timers.set(Timer::IdleCheckpoint, now.saturating_add(self.context.config.timing.idle_checkpoint));
        }
        self.begin_watching();
        self.timers.set(Timer::Status, now);
        self.output.report(Event::ViewEntered { view: self.context.view, primary: self.context.primary() });
        self.accuser().suspect_if_proven_faulty();
        self.retry_parked();
    }

    /// Applies a new-view to the state. Journal replay repeats this part of entering a view.
    pub(crate) fn install_new_view(&mut self, new_view: &Verified<Signed<NewView>>) {
        self.context.view = new_view.view;
        self.context.active = true;
        let changes: Vec<Verified<Signed<ViewChange>>> = new_view.view_changes().collect();
        let best = changes.iter().max_by_key(|change| change.low_watermark());
        let min = best.map_or(SequenceNumber::GENESIS, |change| change.low_watermark());
        if let Some(stable) = best.and_then(|change| change.stable()) {
            self.advance_stable(stable);
        }
        let max = new_view.pre_prepares.last().map_or(min, |header| header.sequence);
        self.drop_old_proposals(new_view);
        self.requests.requeue(self.context.now.monotonic);
        self.view_changes.suspicion = None;
        self.view_changes.built = None;
        self.view_changes.own = None;
        self.view_changes.fetched_candidates.clear();
        if let Some(left) = self.view_changes.current.replace(new_view.clone()) {
            self.equivocation_cache.insert(Statement::NewView(Box::new(left.into_inner())));
        }
        self.view_changes.reproposed_through = max;
        self.proposer.next_sequence = max.max(self.log.low()).next();
        self.proposer.padding_paused_at = None;
        for peer in self.peers.values_mut() {
            peer.heartbeat = 0;
        }
        for header in new_view.pre_prepares() {
            let (sequence, digest) = (header.sequence, header.digest);
            let Some(slot) = self.log.slot_mut(sequence) else { continue };
            slot.header = Some(Header { signed: header, accepted: false });
            if let Some(batch) = self.bodies.get(&digest) {
                self.requests.proposed(batch, self.context.now.monotonic);
            }
        }
    }

    /// Drops the proposals and prepares of lower views, but no certificate (R11). Requeues the requests that O omits (R10).
    fn drop_old_proposals(&mut self, new_view: &Signed<NewView>) {
        let view = self.context.view;
        let kept: BTreeSet<Digest> = new_view.pre_prepares.iter().map(|header| header.digest).collect();
        // The batch may have committed on the fast path, and this view may end before the replica votes for it again (R32).
        let carried = new_view.pre_prepares.iter().filter(|_| self.context.has_fast_path());
        let carried: BTreeSet<(SequenceNumber, Digest)> = carried.map(|header| (header.sequence, header.digest)).collect();
        let mut left_out = Vec::new();
        for (_, slot) in self.log.slots_mut() {
            slot.prepares.retain(|_, (prepare, _)| prepare.view == view);
            slot.own_prepare.take_if(|vote| vote.view != view && !carried.contains(&(vote.sequence, vote.digest)));
            if slot.header.as_ref().is_some_and(|header| header.signed.view == view) {
                continue;
            }
            let header = slot.header.take();
            slot.preparable_at = None;
            slot.own_commit = None;
            left_out.extend(header.map(|header| header.signed.digest).filter(|digest| !kept.contains(digest)));
        }
        let domain = *self.context.config.authenticator.request_domain();
        for digest in left_out {
            let Some(batch) = self.bodies.get(&digest).cloned() else { continue };
            for request in batch.verified_requests() {
                // If the pool is full, the client retransmits.
                let _ = self.requests.add(request, &domain, self.context.now.monotonic, true, Source::Relay);
            }
        }
    }
}
