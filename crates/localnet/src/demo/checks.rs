//! Collects the results of the demo's checks into its report.

use serde::Serialize;
use std::time::Duration;

/// The names of all checks, in the order of the acts. Programs rely on these names.
pub const NAMES: [&str; 16] = [
    "normal",
    "primary_killed",
    "restarted_replica_caught_up",
    "equivocation_evidence",
    "forged_signature_refused",
    "unknown_client_refused",
    "unpinned_key_refused",
    "replay_no_effect",
    "old_timestamp_refused",
    "liar_replaced",
    "survives_after_eviction",
    "state_roots_equal",
    "answers_match_model",
    "foreign_delete_refused",
    "joint_write_needs_approval",
    "sealed_value_hidden",
];

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// One of [`NAMES`].
    pub name: &'static str,
    /// Whether the check passed.
    pub ok: bool,
    /// Whether the check did not run, because an earlier one had failed.
    pub skipped: bool,
    /// A description of the observed result.
    pub detail: String,
    /// The duration that the check measured, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_ms: Option<u64>,
}

/// The result of the demo.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Whether every check passed.
    pub ok: bool,
    /// All checks, including those that were skipped.
    pub checks: Vec<Check>,
}

/// The checks that have passed so far.
#[derive(Debug, Default)]
pub struct Checks(Vec<Check>);

impl Checks {
    /// Records that a check has passed.
    pub fn pass(&mut self, name: &'static str, detail: String, time: Option<Duration>) {
        let value_ms = time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        self.0.push(Check { name, ok: true, skipped: false, detail, value_ms });
    }

    /// Builds the report. The `failure` that ended the demo belongs to the first check that has not passed, and the rest are skipped.
    pub fn report(&self, mut failure: Option<String>) -> Report {
        let mut checks = Vec::new();
        for name in NAMES {
            let passed = self.0.iter().find(|check| check.name == name).cloned();
            checks.push(passed.unwrap_or_else(|| Check::not_passed(name, failure.take())));
        }
        Report { ok: failure.is_none() && checks.iter().all(|check| check.ok), checks }
    }
}

impl Check {
    fn not_passed(name: &'static str, failure: Option<String>) -> Self {
        let skipped = failure.is_none();
        let detail = failure.unwrap_or_else(|| "skipped after an earlier failure".to_owned());
        Self { name, ok: false, skipped, detail, value_ms: None }
    }

    /// The result, as the table shows it.
    pub const fn verdict(&self) -> &'static str {
        match (self.ok, self.skipped) {
            (true, _) => "yes",
            (false, true) => "skipped",
            (false, false) => "NO",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(count: usize) -> Checks {
        let mut checks = Checks::default();
        for name in &NAMES[..count] {
            checks.pass(name, "fine".to_owned(), None);
        }
        checks
    }

    #[test]
    fn a_failure_fails_one_check_and_skips_the_rest() {
        let report = passed(2).report(Some("it is stuck".to_owned()));
        let verdicts: Vec<&str> = report.checks.iter().map(Check::verdict).collect();
        assert_eq!(verdicts, [&["yes", "yes", "NO"][..], &["skipped"; 13]].concat());
        assert_eq!((report.checks[2].name, report.checks[2].detail.as_str()), ("restarted_replica_caught_up", "it is stuck"));
        assert!(!report.ok);
    }

    #[test]
    fn the_report_is_ok_only_if_every_check_has_passed() {
        assert!(passed(NAMES.len()).report(None).ok);
        assert!(!passed(NAMES.len() - 1).report(None).ok);
        assert!(!passed(NAMES.len()).report(Some("it is stuck".to_owned())).ok);
    }
}
