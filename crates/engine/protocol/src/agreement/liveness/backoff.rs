//! Doubles the timeout while correct primaries keep being replaced, and halves it once half would suffice (R10).
//!
//! A replica is *strained* while half of its timeout would be too short. Only a view that ends under strain counts against the
//! timeout, and only a *calm period* without strain lowers it.

use crate::agreement::config::Timing;
use pbft_message::ReplicaId;
use std::collections::BTreeSet;
use std::time::Duration;

/// The shortest and the longest calm period, in base timeouts.
const MIN_CALM: u32 = 8;
const MAX_CALM: u32 = 1024;
const CALM_FACTOR: u32 = 4;
/// A view that lasts this many base timeouts restores the shortest calm period.
const RESET_CALM_AFTER: u32 = 8 * MAX_CALM;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backoff {
    level: Level,
    /// The primary whose replacement changed the level last, and the level before that.
    last_replaced: Option<(ReplicaId, Level)>,
    view_began: Duration,
    strained_at: Option<Duration>,
    calm_since: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Level {
    doublings: u32,
    /// The primaries whose views have failed since the timeout last changed, or since the last calm period.
    failed: BTreeSet<ReplicaId>,
    /// Whether the last calm period has halved the timeout. If that was a mistake, a single failed view corrects it.
    was_halved: bool,
    /// The calm period, in base timeouts.
    calm: u32,
}

/// A view that ends although its primary has neither resigned nor been proven faulty.
#[derive(Clone, Copy)]
pub(crate) struct EndedView {
    pub primary: ReplicaId,
    pub was_entered: bool,
    pub at: Duration,
    pub timeout: Duration,
}

impl Backoff {
    pub const fn new(now: Duration) -> Self {
        let level = Level { doublings: 0, failed: BTreeSet::new(), was_halved: false, calm: MIN_CALM };
        Self { level, last_replaced: None, view_began: now, strained_at: None, calm_since: now }
    }

    /// Replica ids change with the epoch, but the cluster's speed does not.
    pub fn in_next_epoch(mut self) -> Self {
        self.last_replaced = None;
        self.level.failed.clear();
        self
    }

    pub const fn doublings(&self) -> u32 {
        self.level.doublings
    }

    pub const fn scale(&self, time: Duration) -> Duration {
        time.saturating_mul(2_u32.saturating_pow(self.level.doublings))
    }

    /// The time without strain that undoes one doubling.
    pub fn calm_period(&self, timing: &Timing) -> Duration {
        timing.base_timeout.saturating_mul(self.level.calm)
    }

    pub const fn begin_view(&mut self, now: Duration) {
        self.view_began = now;
        self.calm_since = now;
        self.strained_at = None;
    }

    /// Whether the view was never entered, or ends under strain.
    pub fn has_failed(&self, view: EndedView) -> bool {
        let is_strained = self.strained_at.is_some_and(|at| view.at.saturating_sub(at) <= view.timeout);
        is_strained || !view.was_entered
    }

    /// Once the views of f + 1 different primaries have failed, one of them was correct, so the timeout was too short.
    pub fn end_view(&mut self, view: EndedView, max_faulty: usize, timing: &Timing) {
        self.last_replaced = Some((view.primary, self.level.clone()));
        if view.was_entered && view.at.saturating_sub(self.view_began) >= self.calm_period(timing) {
            self.level.calm = self.level.calm.saturating_mul(CALM_FACTOR).min(MAX_CALM);
        }
        if !self.has_failed(view) {
            return;
        }
        self.level.failed.insert(view.primary);
        if self.level.was_halved || self.level.failed.len() > max_faulty {
            self.level.failed.clear();
            self.level.was_halved = false;
            self.level.doublings = self.level.doublings.saturating_add(1);
        }
    }

    /// Takes back the last view change if its primary turns out to have crashed: a longer timeout would not have helped.
    pub fn peer_restarted(&mut self, peer: ReplicaId) {
        if let Some((_, before)) = self.last_replaced.take_if(|(primary, _)| *primary == peer) {
            self.level = before;
        }
    }

    pub const fn record_strain(&mut self, now: Duration) {
        self.strained_at = Some(now);
        self.calm_since = now;
    }

    pub fn record_calm(&mut self, now: Duration, timing: &Timing) {
        if now.saturating_sub(self.calm_since) < self.calm_period(timing) {
            return;
        }
        self.calm_since = now;
        self.last_replaced = None;
        self.level.failed.clear();
        self.level.was_halved = self.level.doublings > 0;
        self.level.doublings = self.level.doublings.saturating_sub(1);
        if now.saturating_sub(self.view_began) >= timing.base_timeout.saturating_mul(RESET_CALM_AFTER) {
            self.level.calm = MIN_CALM;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r10_a_primary_that_fails_repeatedly_counts_once() {
        let mut backoff = Backoff::new(Duration::ZERO);
        let doublings = [0, 0, 0, 1, 1, 0].map(|primary| {
            let view = EndedView { primary: ReplicaId(primary), was_entered: false, at: Duration::ZERO, timeout: Duration::ZERO };
            backoff.end_view(view, 1, &Timing::default());
            backoff.doublings()
        });
        assert_eq!(doublings, [0, 0, 0, 1, 1, 2]);
    }
}
