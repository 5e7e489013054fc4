//! Runs the model checker and reports its results.

use crate::model::{PbftModel, Step};
use crate::properties;
use stateright::{Checker, HasDiscoveries, Model};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The properties that must hold in every state.
const SAFETY: [&str; 7] = [
    properties::AGREEMENT,
    properties::ONE_PROMISE,
    properties::ONE_CERTIFICATE,
    properties::NOTHING_GOES_BACK,
    properties::EVIDENCE_IS_TRUE,
    properties::NOBODY_HALTS,
    properties::READS_ARE_FRESH,
];

/// The result of exploring a model.
pub struct Outcome {
    /// Number of distinct states examined.
    pub states: usize,
    /// Length of the longest shortest path to an examined state.
    depth: usize,
    /// Number of distinct single-replica states.
    local_states: u32,
    /// Wall-clock time.
    took: Duration,
    /// The steps that lead to each violated safety property and each satisfied reachability property.
    words: BTreeMap<&'static str, Vec<String>>,
}

impl PbftModel {
    /// Visits every state within `depth` steps of the initial state, or all states if `depth` is `None`.
    /// The search is breadth-first on one thread, so the counts are reproducible.
    pub fn explore(self, depth: Option<usize>) -> Outcome {
        self.run(depth, HasDiscoveries::All)
    }

    /// Explores until the property `broken` is violated.
    pub fn explore_until(self, broken: &'static str) -> Outcome {
        self.run(None, HasDiscoveries::AllOf([broken].into()))
    }

    fn run(self, depth: Option<usize>, finish: HasDiscoveries) -> Outcome {
        let started = Instant::now();
        let mut builder = self.checker().finish_when(finish);
        if let Some(depth) = depth {
            // Stateright's depth counts states, not steps, and it does not examine the states at the last depth.
            builder = builder.target_max_depth(depth + 2);
        }
        let checker = builder.spawn_bfs().join();
        let model = checker.model();
        let states = model.examined.load(Ordering::Relaxed);
        let found: BTreeMap<_, Vec<Step>> =
            checker.discoveries().into_iter().map(|(name, path)| (name, path.into_actions())).collect();
        let words = found.iter().map(|(name, path)| (*name, path.iter().map(|step| model.describe(*step)).collect()));
        Outcome {
            states,
            depth: depth.unwrap_or(usize::MAX).min(checker.max_depth() - 1),
            local_states: model.local_states(),
            took: started.elapsed(),
            words: words.collect(),
        }
    }
}

impl Outcome {
    /// A summary line, followed by the path length for each property that was violated or reached.
    pub fn report(&self, name: &str) -> String {
        let Self { states, depth, local_states, took, .. } = self;
        let mut report = format!("{name}: {states} states, depth {depth}, {local_states} local states, {took:.1?}\n");
        for (property, path) in &self.words {
            report += &format!("  {property} after {} steps\n", path.len());
        }
        report
    }

    /// Panics if a safety property is violated, printing the counterexample, or if a property in `reached` was not reached.
    pub fn assert_safe(&self, reached: &[&str]) {
        for property in SAFETY {
            assert!(!self.words.contains_key(property), "{property} is broken:\n{}", self.words[property].join("\n"));
        }
        for property in reached {
            assert!(self.words.contains_key(property), "not reachable: {property}");
        }
    }

    /// The steps, as readable text, to a state that violates or reaches `property`. Empty if there is no such path.
    pub fn words(&self, property: &str) -> &[String] {
        self.words.get(property).map_or(&[], Vec::as_slice)
    }
}
