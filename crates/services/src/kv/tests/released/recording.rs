//! The digests and refusals of all workloads of one version, as text.

use super::recorder::Recorder;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Recording {
    summaries: Vec<String>,
    refusals: BTreeSet<String>,
}

impl Recording {
    pub fn add(&mut self, name: &str, recorder: Recorder) {
        self.summaries.push(format!("{name}: {}", recorder.summary()));
        self.refusals.extend(recorder.refusals);
        assert_eq!(recorder.executor.into_service().check_invariants(), Ok(()), "{name}");
    }

    pub fn assert_equals(self, released: &str) {
        let lines: Vec<String> = self.summaries.into_iter().chain(self.refusals).collect();
        let found = lines.join("\n");
        let missing: Vec<&str> = released.lines().filter(|line| !found.contains(line)).collect();
        assert!(found.lines().eq(released.lines()), "this build gives\n{found}\nand lacks {missing:#?}");
    }
}
