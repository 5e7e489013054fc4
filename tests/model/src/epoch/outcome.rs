//! Runs the checker on the epoch model and reports its results.

use super::model::EpochModel;
use super::node::EpochEvent;
use stateright::{Checker, Expectation, HasDiscoveries, Model};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The result of exploring an [`EpochModel`].
#[derive(Debug)]
pub struct EpochOutcome {
    /// Number of distinct states.
    pub states: usize,
    /// Wall-clock time.
    pub took: Duration,
    /// A path to each violated safety property.
    pub violated: BTreeMap<&'static str, Vec<EpochEvent>>,
    /// A path to each satisfied reachability property.
    reached: BTreeMap<&'static str, Vec<EpochEvent>>,
}

impl EpochModel {
    /// Visits all states, or stops soon after the first violation. The search is breadth-first on one thread, so the count is
    /// reproducible.
    pub fn explore(self) -> EpochOutcome {
        let started = Instant::now();
        let checker = self.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let paths = checker.discoveries().into_iter().map(|(name, path)| (name, path.into_actions()));
        let (violated, reached) = paths.partition(|(name, _)| checker.model().property(name).expectation == Expectation::Always);
        EpochOutcome { states: checker.unique_state_count(), took: started.elapsed(), violated, reached }
    }
}

impl EpochOutcome {
    /// Panics if a safety property is violated, printing the counterexample, or unless exactly `reached` were reached.
    pub fn assert_safe(&self, reached: &[&str]) {
        assert!(self.violated.is_empty(), "violated: {:#?}", self.violated);
        let mut expected = reached.to_vec();
        expected.sort_unstable();
        assert_eq!(self.reached.keys().copied().collect::<Vec<_>>(), expected);
    }
}
