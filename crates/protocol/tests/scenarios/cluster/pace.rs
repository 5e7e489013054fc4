//! Helpers that drive and observe the changes of primary (R10).

use super::{Cluster, signed};
use pbft_message::*;
use pbft_protocol::agreement::{Event, Reason};

/// A PACE that wishes for `view` and says nothing else.
pub fn wish(view: u64) -> Message {
    Message::Pace(Pace { wish: Some(View(view)), ..Pace::default() })
}

/// Whether the message finds fault with the primary, in any protocol version.
pub const fn is_suspicion(message: &Message) -> bool {
    matches!(message, Message::Suspect { .. } | Message::Pace(Pace { suspects: true, .. }))
}

impl Cluster {
    /// A cluster with a checkpoint after each batch, so that no term has to wait for one.
    pub fn with_exact_terms(n: u64) -> Self {
        Self::with(n, Parameters { checkpoint_interval: 1, log_window: 16, ..Parameters::default() })
    }

    /// The number of messages so far that found fault with a primary.
    pub fn suspicions(&self) -> usize {
        self.count_sent(|_, _, message| is_suspicion(message))
    }

    /// The views for which a replica has sent VIEW-CHANGE, each with its reason.
    pub fn departures(&self, id: u32) -> Vec<(u64, Reason)> {
        let departure = |(from, event): &(u32, Event)| match event {
            Event::ViewChange { view, reason } if *from == id => Some((view.0, *reason)),
            _ => None,
        };
        self.events.iter().filter_map(departure).collect()
    }

    /// The primary according to the last running replica.
    pub fn primary(&self) -> u32 {
        self.replica(*self.alive().last().unwrap()).progress().primary.0
    }

    /// Sends all replicas a request every 200 ms until the primary changes. Returns its time in office, in tenths of a second.
    pub fn serve_turn(&mut self) -> u64 {
        let primary = self.primary();
        for millis in (0..100_000).step_by(10) {
            if millis % 200 == 0 {
                self.submit_to_all("load");
            }
            self.run(10);
            if self.primary() != primary {
                self.run(10);
                // The term may have begun a few steps before this call.
                return (millis + 40) / 100;
            }
        }
        panic!("the primary stays in office: {}", self.describe());
    }

    /// Serves `N` turns, and returns the primary of each and its time in office.
    pub fn turns<const N: usize>(&mut self) -> [(u32, u64); N] {
        std::array::from_fn(|_| (self.primary(), self.serve_turn()))
    }

    /// Serves `N` turns, and returns their primaries.
    pub fn primaries<const N: usize>(&mut self) -> [u32; N] {
        self.turns().map(|(primary, _)| primary)
    }

    /// Runs until the condition holds, and returns the time that this took, in milliseconds.
    pub fn millis_until(&mut self, limit: u64, condition: impl Fn(&Self) -> bool) -> u128 {
        let start = self.now;
        self.run_until(limit, condition);
        (self.now - start).as_millis()
    }

    /// Delays the proposals of one replica.
    pub fn hold_proposals(&mut self, id: u32, millis: u32) {
        let is_held = move |from, message: &Message| from == id && matches!(message, Message::PrePrepare { .. });
        self.delay = Box::new(move |from, _, message| super::MS * if is_held(from, message) { millis } else { 1 });
    }

    /// Gives all replicas evidence against the primary of `view`.
    pub fn convict(&mut self, view: u64) {
        let [first, second] = [signed::other_digest(), NULL_DIGEST].map(|digest| signed::header(self, view, signed::ONE, digest));
        self.inject(2, 3, Message::Evidence(Evidence::PrePrepares(first, second)));
        self.run(20);
    }

    /// Makes one replica leave its view alone, as if the others had lost their wishes in a restart.
    pub fn strand(&mut self, id: u32) {
        let next = self.replica(id).view().next();
        let others = self.genesis.replica_ids().filter(|other| other.0 != id);
        for from in others.take(self.genesis.quorum() - 1).collect::<Vec<_>>() {
            self.inject(from.0, id, wish(next.0));
        }
        self.run(5);
        assert_eq!(self.views().iter().filter(|view| **view == next.0).count(), 1, "{}", self.describe());
    }
}
