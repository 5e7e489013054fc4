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
    /// All checks, including those that were not reached.
    pub checks: Vec<Check>,
}

/// The checks made so far.
#[derive(Debug, Default)]
pub struct Checks(Vec<Check>);

impl Checks {
    /// Records a check. `outcome` is `Ok` if it passed, and holds the detail text in either case.
    pub fn record(&mut self, name: &'static str, outcome: Result<String, String>, time: Option<Duration>) {
        let (ok, detail) = match outcome {
            Ok(detail) => (true, detail),
            Err(detail) => (false, detail),
        };
        let value_ms = time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        self.0.push(Check { name, ok, detail, value_ms });
    }

    /// Builds the report. Checks that were never recorded count as failed, with `interruption` as the reason.
    pub fn report(&self, interruption: Option<&str>) -> Report {
        let reason = interruption.unwrap_or("the check did not run");
        let missing = |name| Check { name, ok: false, detail: format!("not reached: {reason}"), value_ms: None };
        let recorded = |name| self.0.iter().find(|check| check.name == name).cloned();
        let checks: Vec<Check> = NAMES.into_iter().map(|name| recorded(name).unwrap_or_else(|| missing(name))).collect();
        Report { ok: interruption.is_none() && checks.iter().all(|check| check.ok), checks }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_did_not_run_counts_as_failed() {
        let mut checks = Checks::default();
        NAMES.into_iter().skip(1).for_each(|name| checks.record(name, Ok("fine".to_owned()), None));
        let report = checks.report(None);
        assert!(!report.ok);
        assert_eq!(report.checks.iter().map(|check| check.name).collect::<Vec<_>>(), NAMES);
        assert!(!report.checks[0].ok);
        checks.record("normal", Ok("fine".to_owned()), Some(Duration::from_millis(7)));
        assert!(checks.report(None).ok);
        assert!(!checks.report(Some("interrupted")).ok);
    }

    #[test]
    fn one_failed_check_fails_the_report() {
        let mut checks = Checks::default();
        NAMES.into_iter().for_each(|name| checks.record(name, Ok("fine".to_owned()), None));
        checks.0[10] = Check { name: NAMES[10], ok: false, detail: "a mismatch".to_owned(), value_ms: None };
        assert!(!checks.report(None).ok);
    }
}
