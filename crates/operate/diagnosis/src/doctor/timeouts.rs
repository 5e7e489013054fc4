//! Reports the replicas that have raised their timeout, with a remedy for each cause.

use super::finding::{Finding, Severity};
use super::observation::Observation;
use crate::observer::RaisedTimeout;
use pbft_message::{ReplicaId, TimeoutCause};

const GENERAL_REMEDY: &str = "check its log";

pub fn find(observed: &Observation) -> Vec<Finding> {
    observed.raised_timeouts.iter().map(|(id, raised)| finding(*id, raised)).collect()
}

fn finding(id: ReplicaId, raised: &RaisedTimeout) -> Finding {
    let message = format!("replica {id} {raised}");
    let remedies: Vec<&str> = raised.causes.iter().map(remedy).collect();
    let advice = if remedies.is_empty() { GENERAL_REMEDY.to_owned() } else { remedies.join("; ") };
    if raised.above_max {
        let action = format!(
            "A failed primary is replaced slowly until the timeout falls: {advice}. \
             If such delays are normal here, raise timing.base_timeout and timing.max_timeout"
        );
        return Finding::warning("TimeoutAboveMax", Some(id.0), message, action);
    }
    // Only a note, because a healthy replica raises its timeout under load.
    let action = format!("The timeout falls when the delays end. If it stays raised, {advice}");
    Finding { severity: Severity::Ok, ..Finding::warning("TimeoutRaised", Some(id.0), message, action) }
}

const fn remedy(cause: &TimeoutCause) -> &'static str {
    match cause {
        TimeoutCause::ViewChanges(_) => {
            "look up the view_change events in its log, and check the load and links of those primaries"
        }
        TimeoutCause::SlowDisk(_) => "move its data to a faster disk, or stop other writers to that disk",
        TimeoutCause::BusyCpu(_) => "give the replica more CPU, or move other work off its host",
        TimeoutCause::SlowLinks(_) => "check its links for congestion and loss, and its peers for overload",
        _ => GENERAL_REMEDY,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::fixture::{codes, healthy, raised_timeout};
    use crate::doctor::{Diagnosis, findings};

    fn diagnosis(timeout: u64, causes: &[TimeoutCause]) -> Diagnosis {
        let mut observed = healthy();
        observed.raised_timeouts.insert(ReplicaId(2), raised_timeout(timeout, causes).unwrap());
        Diagnosis::new(findings(&observed))
    }

    #[test]
    fn a_timeout_up_to_the_maximum_is_only_a_note() {
        let found = diagnosis(4_000, &[TimeoutCause::BusyCpu(1_000)]);
        assert!(found.ok);
        assert_eq!(codes(&found.findings), [("TimeoutRaised", Some(2))]);
        let expected = "replica 2 raised its timeout from 500 to 4000 ms: busy CPU (the replica ran 1000 ms late)";
        assert_eq!(found.findings[0].message, expected);
    }

    #[test]
    fn a_timeout_above_the_maximum_is_a_warning_with_a_remedy_for_each_cause() {
        use TimeoutCause::{BusyCpu, SlowDisk, SlowLinks, ViewChanges};
        let found = diagnosis(4_001, &[ViewChanges(1), SlowDisk(500), BusyCpu(200), SlowLinks(300)]);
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
