//! The work around entering a view: evidence, the pool of requests, and the timers (R10, R13, R17).

use crate::agreement::effects::Event;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::requests::pool::Source;
use crate::agreement::rules::new_view::Dropped;
use crate::agreement::timers::Timer;
use pbft_crypto::Digest;
use pbft_message::{Evidence, NewView, PrePrepare, Signed, Statement, Verified, View};
use std::collections::BTreeSet;

impl Replica {
    pub(crate) fn own_new_view_durable(&mut self, view: View) {
        let Some(new_view) = self.view_changes.built().filter(|built| built.view == view).cloned() else { return };
        self.verify_all();
        if let Some(dropped) = self.rules().new_view_durable(view) {
            self.begin_view(&new_view, dropped);
        }
    }

    pub(crate) fn on_new_view(&mut self, new_view: &Verified<Signed<NewView>>) -> Result<(), Rejection> {
        if self.view_changes.current() == Some(new_view) {
            return Err(Rejection::Stale);
        }
        self.accuser().compare_new_view(new_view);
        if let Ok(false) = new_view.follows() {
            self.accuser().accuse(Evidence::FalseNewView(Box::new((**new_view).clone())));
        }
        let dropped = self.rules().accept_new_view(new_view)?;
        self.begin_view(new_view, dropped);
        Ok(())
    }

    /// Starts the timers of the view that was just entered, and votes for its re-proposals.
    fn begin_view(&mut self, new_view: &Signed<NewView>, dropped: Dropped) {
        self.forget_earlier_view(new_view, dropped);
        // Stop holding and fetching bodies that only a lower view proposed.
        self.collect_garbage();
        self.dispatch();
        self.relayer().relay_waiting();
        let now = self.context.now.monotonic;
        // A peer that lacks the new-view may wait only for the base timeout, however long this replica's timeout is.
        let longest = self.context.config.timing.base_timeout.checked_div(4).unwrap_or_default();
        let pause = self.context.retransmit_pause(new_view.size()).min(longest);
        self.peers.values_mut().for_each(|peer| peer.new_view_until = now.saturating_add(pause));
        if self.context.is_primary() {
            self.timers.set(Timer::Heartbeat, now);
            self.as_primary().restart_idle_timer();
        }
        self.timers.set(Timer::Status, now);
        self.output.report(Event::ViewEntered { view: self.context.view(), primary: self.context.primary() });
        self.retry_parked();
    }

    /// Resets what belonged to the earlier view. Journal replay repeats this part of entering a view.
    pub(crate) fn forget_earlier_view(&mut self, new_view: &NewView, dropped: Dropped) {
        self.follow_watermarks();
        self.requeue_requests(new_view, &dropped.proposals);
        if let Some(left) = dropped.new_view {
            self.equivocation_cache.insert(Statement::NewView(Box::new(left.into_inner())));
        }
        self.bodies.fetched_candidates.clear();
        self.times.enter_view();
        self.proposer.padding_paused_at = None;
    }

    /// Makes all requests wait for a proposal again, unless the new view has one for them (R10).
    fn requeue_requests(&mut self, new_view: &NewView, dropped: &[PrePrepare]) {
        let now = self.context.now.monotonic;
        let kept: BTreeSet<Digest> = new_view.pre_prepares.iter().map(|header| header.digest).collect();
        let left_out = dropped.iter().filter(|header| self.log.contains(header.sequence) && !kept.contains(&header.digest));
        for batch in left_out.filter_map(|header| self.bodies.get(&header.digest)) {
            for request in batch.verified_requests() {
                // If the pool is full, the client retransmits.
                let _ = self.requests.add(request, self.context.config.authenticator.request_domain(), now, true, Source::Relay);
            }
        }
        self.requests.requeue(now);
        let reproposed = new_view.pre_prepares.iter().filter(|header| self.log.contains(header.sequence));
        for batch in reproposed.filter_map(|header| self.bodies.get(&header.digest)) {
            self.requests.proposed(batch, now);
        }
    }
}
