//! Reports slow signers, and the replicas that have raised their timeout by much, with a remedy for each cause.

use super::finding::{Finding, Severity};
use super::observation::Observation;
use crate::diagnosis::observer::RaisedTimeout;
use pbft_message::{ReplicaId, TimeoutCause, TimeoutReport};

const GENERAL_REMEDY: &str = "check its log";
const SIGNER_REMEDY: &str = "check its ssh-agent, the token or HSM behind that, and the link to the HSM";

pub fn find(observed: &Observation) -> Vec<Finding> {
    let findings = observed.timeouts.iter().flat_map(|(id, report)| [slow_signer(*id, report), raised_timeout(*id, report)]);
    findings.flatten().collect()
}

fn slow_signer(id: ReplicaId, report: &TimeoutReport) -> Option<Finding> {
    let cause = report.causes.iter().find(|cause| matches!(cause, TimeoutCause::SlowSigner(_)))?;
    let message = format!("replica {id} has a {cause}");
    let action = format!("Its votes are late, and its turn as the primary may fail: {SIGNER_REMEDY}");
    Some(Finding::warning("SlowSigner", Some(id.0), message, action))
}

fn raised_timeout(id: ReplicaId, report: &TimeoutReport) -> Option<Finding> {
    let raised = RaisedTimeout::of(report).filter(|_| is_large_rise(report.timeout, report))?;
    let message = format!("replica {id} {raised}");
    let large_causes = raised.causes.iter().filter(|cause| is_large_cause(cause, report));
    let remedies: Vec<&str> = large_causes.map(remedy).collect();
    let advice = if remedies.is_empty() { GENERAL_REMEDY.to_owned() } else { remedies.join("; ") };
    if raised.above_max {
        let action = format!(
            "A failed primary is replaced slowly until the timeout falls: {advice}. \
             If such delays are normal here, raise timing.base_timeout and timing.max_timeout"
        );
        return Some(Finding::warning("TimeoutAboveMax", Some(id.0), message, action));
    }
    // Only a note, because a healthy replica raises its timeout under load.
    let action = format!("The timeout falls when the delays end. If it stays raised, {advice}");
    Some(Finding { severity: Severity::Ok, ..Finding::warning("TimeoutRaised", Some(id.0), message, action) })
}

/// The timeout follows the longest recent delay, so any hiccup raises it a little. A rise matters once it doubles the time in which
/// a failed primary is replaced, or reaches the limit up to which the timeout can follow the delays.
fn is_large_rise(timeout: u64, report: &TimeoutReport) -> bool {
    timeout >= report.base_timeout.saturating_mul(2).min(report.max_timeout)
}

/// Whether this cause alone would make the rise large.
fn is_large_cause(cause: &TimeoutCause, report: &TimeoutReport) -> bool {
    match cause {
        TimeoutCause::SlowDisk(delay) | TimeoutCause::BusyCpu(delay) | TimeoutCause::SlowLinks(delay) => {
            // The timeout allows for four such delays (R10).
            is_large_rise(delay.saturating_mul(4), report)
        }
        _ => true,
    }
}

const fn remedy(cause: &TimeoutCause) -> &'static str {
    match cause {
        TimeoutCause::ViewChanges(_) => {
            "look up the view_change events in its log, and check the load and links of those primaries"
        }
        TimeoutCause::SlowDisk(_) => "move its data to a faster disk, or stop other writers to that disk",
        TimeoutCause::BusyCpu(_) => "give the replica more CPU, or move other work off its host",
        TimeoutCause::SlowLinks(_) => "check its links for congestion and loss, and its peers for overload",
        TimeoutCause::SlowSigner(_) => SIGNER_REMEDY,
        _ => GENERAL_REMEDY,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::{codes, healthy, timeout_report};
    use crate::diagnosis::doctor::{Diagnosis, findings};
    use TimeoutCause::{BusyCpu, SlowDisk, SlowLinks, SlowSigner, ViewChanges};

    fn diagnosis(timeout: u64, causes: &[TimeoutCause]) -> Diagnosis {
        let mut observed = healthy();
        observed.timeouts.insert(ReplicaId(2), timeout_report(timeout, causes));
        Diagnosis::new(findings(&observed))
    }

    #[test]
    fn a_rise_is_reported_only_if_it_doubles_the_timeout_or_reaches_the_maximum() {
        assert_eq!(diagnosis(999, &[SlowDisk(249)]).findings, []);
        assert_eq!(codes(&diagnosis(1_000, &[SlowDisk(250)]).findings), [("TimeoutRaised", Some(2))]);
        let narrow = |timeout| TimeoutReport { base_timeout: 3_000, ..timeout_report(timeout, &[]) };
        assert_eq!([3_999, 4_000].map(|timeout| raised_timeout(ReplicaId(2), &narrow(timeout)).is_some()), [false, true]);
    }

    #[test]
    fn a_small_delay_beside_a_large_one_gets_no_advice() {
        let action = diagnosis(2_000, &[SlowDisk(130), SlowLinks(500)]).findings.remove(0).action;
        assert!(action.contains("congestion") && !action.contains("disk"), "{action}");
    }

    #[test]
    fn a_slow_signer_is_a_warning_even_before_it_raises_the_timeout() {
        let found = diagnosis(500, &[SlowSigner(40)]);
        assert_eq!((codes(&found.findings), found.severity), (vec![("SlowSigner", Some(2))], Severity::Warning));
        assert_eq!(found.findings[0].message, "replica 2 has a slow signer (a signature takes 40 ms)");
        let found = diagnosis(4_000, &[SlowSigner(400)]).findings;
        assert_eq!(codes(&found), [("SlowSigner", Some(2)), ("TimeoutRaised", Some(2))]);
        assert!(found.iter().all(|finding| finding.action.ends_with(SIGNER_REMEDY)), "{found:?}");
    }

    #[test]
    fn a_timeout_up_to_the_maximum_is_only_a_note() {
        let found = diagnosis(4_000, &[BusyCpu(1_000)]);
        assert!(found.ok);
        assert_eq!(codes(&found.findings), [("TimeoutRaised", Some(2))]);
        let expected = "replica 2 raised its timeout from 500 to 4000 ms: busy CPU (the replica ran 1000 ms late)";
        assert_eq!(found.findings[0].message, expected);
    }

    #[test]
    fn a_timeout_above_the_maximum_is_a_warning_with_a_remedy_for_each_cause() {
        let found = diagnosis(4_001, &[ViewChanges(1), SlowDisk(500), BusyCpu(250), SlowLinks(300)]);
        assert_eq!(found.severity, Severity::Warning);
        assert_eq!(codes(&found.findings), [("TimeoutAboveMax", Some(2))]);
        for words in ["view_change events", "faster disk", "more CPU", "congestion"] {
            assert!(found.findings[0].action.contains(words), "{words}");
        }
    }

    #[test]
    fn a_report_without_causes_still_gets_advice() {
        assert!(diagnosis(1_000, &[]).findings[0].action.ends_with(GENERAL_REMEDY));
    }
}
