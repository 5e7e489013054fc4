//! A replica's raised timeout, as `pbft status` and `doctor` show it.

use pbft_message::{ReplicaId, TimeoutCause, TimeoutReport};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The replicas that report a raised timeout.
pub type RaisedTimeouts = BTreeMap<ReplicaId, RaisedTimeout>;

/// An unverified report of a timeout above the base timeout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RaisedTimeout {
    timeout_ms: u64,
    base_timeout_ms: u64,
    max_timeout_ms: u64,
    pub(crate) above_max: bool,
    /// At most one of each kind, so that a liar cannot flood the output.
    #[serde(serialize_with = "serialize_causes")]
    pub(crate) causes: Vec<TimeoutCause>,
}

impl RaisedTimeout {
    /// `None` if the timeout is not raised.
    pub(crate) fn of(report: &TimeoutReport) -> Option<Self> {
        if !report.is_raised() {
            return None;
        }
        let mut seen = BTreeSet::new();
        Some(Self {
            timeout_ms: report.timeout,
            base_timeout_ms: report.base_timeout,
            max_timeout_ms: report.max_timeout,
            above_max: report.exceeds_max(),
            causes: report.causes.iter().copied().filter(|cause| seen.insert(cause.name())).collect(),
        })
    }
}

/// Continues a sentence whose subject is the replica.
impl fmt::Display for RaisedTimeout {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "raised its timeout from {} to {} ms", self.base_timeout_ms, self.timeout_ms)?;
        if self.above_max {
            write!(formatter, ", above timing.max_timeout ({} ms)", self.max_timeout_ms)?;
        }
        let mut separator = ':';
        for cause in &self.causes {
            write!(formatter, "{separator} {cause}")?;
            separator = ',';
        }
        Ok(())
    }
}

fn serialize_causes<S: Serializer>(causes: &[TimeoutCause], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(causes.iter().map(cause_json))
}

fn cause_json(cause: &TimeoutCause) -> Value {
    let name = cause.name();
    match cause {
        TimeoutCause::ViewChanges(doublings) => json!({ "cause": name, "doublings": doublings }),
        TimeoutCause::SlowDisk(delay)
        | TimeoutCause::BusyCpu(delay)
        | TimeoutCause::SlowLinks(delay)
        | TimeoutCause::SlowSigner(delay) => {
            json!({ "cause": name, "delay_ms": delay })
        }
        _ => json!({ "cause": name }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::timeout_report;

    const CAUSES: [TimeoutCause; 2] = [TimeoutCause::SlowDisk(700), TimeoutCause::ViewChanges(1)];

    fn raised_timeout(timeout: u64, causes: &[TimeoutCause]) -> Option<RaisedTimeout> {
        RaisedTimeout::of(&timeout_report(timeout, causes))
    }

    #[test]
    fn the_base_timeout_and_an_empty_report_are_not_shown() {
        assert_eq!(raised_timeout(500, &CAUSES), None);
        assert_eq!(RaisedTimeout::of(&TimeoutReport::default()), None);
    }

    #[test]
    fn text_and_json_give_every_cause() {
        let raised = raised_timeout(5_600, &CAUSES).unwrap();
        let text = "raised its timeout from 500 to 5600 ms, above timing.max_timeout (4000 ms): \
                    slow disk (a sync took 700 ms), view changes (1 doubling)";
        assert_eq!(raised.to_string(), text);
        let expected = json!({
            "timeout_ms": 5600,
            "base_timeout_ms": 500,
            "max_timeout_ms": 4000,
            "above_max": true,
            "causes": [{ "cause": "slow_disk", "delay_ms": 700 }, { "cause": "view_changes", "doublings": 1 }],
        });
        assert_eq!(serde_json::to_value(raised).unwrap(), expected);
    }

    #[test]
    fn a_liar_gets_one_cause_of_each_kind() {
        let flood: Vec<TimeoutCause> = CAUSES.into_iter().chain((0..1_000).map(TimeoutCause::SlowDisk)).collect();
        assert_eq!(raised_timeout(u64::MAX, &flood).unwrap().causes, CAUSES);
    }
}
