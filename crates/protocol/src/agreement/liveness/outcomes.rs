//! Decides from the outcomes of past views whether the timeout doubles or halves (R10).
//!
//! Up to f primaries may lie, and up to f correct ones may be skipped, so the liars can lead almost half of the views. The rules
//! therefore count different primaries: among f + 1 of them, one is correct.

use pbft_message::ReplicaId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A view's evidence about the timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The timeout was too short for the primary.
    Failed,
    /// The timeout sufficed, but half of it might not.
    Strained,
    /// Half of the timeout would have sufficed too.
    Calm,
}

/// A change of the timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Double,
    Halve,
}

/// The sizes of the cluster.
#[derive(Clone, Copy)]
pub(super) struct Sizes {
    pub replicas: usize,
    pub quorum: usize,
    pub max_faulty: usize,
}

/// The outcomes since the timeout last changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Outcomes {
    /// The last n views, oldest first, each with its primary.
    recent: VecDeque<(ReplicaId, Outcome)>,
    /// The number of views in a row that each primary has failed.
    failures: BTreeMap<ReplicaId, usize>,
}

impl Outcomes {
    /// Records a view, and returns the step that is now due. The caller starts a new record after each step.
    pub fn record(&mut self, sizes: Sizes, primary: ReplicaId, outcome: Outcome) -> Option<Step> {
        self.recent.push_back((primary, outcome));
        if self.recent.len() > sizes.replicas {
            self.recent.pop_front();
        }
        let failures = self.failures.entry(primary).or_default();
        *failures = if outcome == Outcome::Failed { failures.saturating_add(1) } else { 0 };
        match outcome {
            Outcome::Failed => self.is_too_short(sizes).then_some(Step::Double),
            Outcome::Strained => None,
            Outcome::Calm => self.is_too_long(sizes).then_some(Step::Halve),
        }
    }

    /// A whole quorum has failed, or a correct primary has failed twice in a row. One failure of a correct primary may be chance.
    fn is_too_short(&self, sizes: Sizes) -> bool {
        let failed = |times| self.failures.values().filter(|failures| **failures >= times).count();
        failed(1) >= sizes.quorum || failed(2) > sizes.max_faulty
    }

    /// A correct primary must have had only calm views, and those that had others may all be liars.
    fn is_too_long(&self, sizes: Sizes) -> bool {
        let troubled = self.recent.iter().filter(|(_, outcome)| *outcome != Outcome::Calm);
        let troubled: BTreeSet<ReplicaId> = troubled.map(|(primary, _)| *primary).collect();
        let all: BTreeSet<ReplicaId> = self.recent.iter().map(|(primary, _)| *primary).collect();
        let calm = all.difference(&troubled).count();
        self.recent.len() == sizes.replicas && troubled.len() <= sizes.max_faulty && calm > sizes.max_faulty
    }
}

#[cfg(test)]
mod tests;
