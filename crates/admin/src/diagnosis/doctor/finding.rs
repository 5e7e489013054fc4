//! The types that `pbft doctor` reports: findings and their severities.

use crate::ceremony::Names;
use pbft_message::{Genesis, ReplicaId};
use serde::Serialize;

/// Severity of a finding, in increasing order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// A note on a healthy cluster.
    Ok,
    /// The cluster works, but tolerates fewer faults than it should.
    Warning,
    /// The cluster does not work, or needs attention now.
    Critical,
}

/// One problem and its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The urgency of the problem.
    pub severity: Severity,
    /// Stable identifier for scripts.
    pub code: &'static str,
    /// The affected replica, if the finding concerns a single one.
    pub replica: Option<u32>,
    /// Description of the problem.
    pub message: String,
    /// Recommended action.
    pub action: String,
}

impl Finding {
    /// A problem despite which the cluster works.
    pub fn warning(code: &'static str, replica: Option<u32>, message: impl Into<String>, action: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, code, replica, message: message.into(), action: action.into() }
    }

    /// A problem that needs attention now.
    pub fn critical(code: &'static str, replica: Option<u32>, message: impl Into<String>, action: impl Into<String>) -> Self {
        Self { severity: Severity::Critical, ..Self::warning(code, replica, message, action) }
    }

    /// Names the organisation that runs the affected replica, or that owns a key in the message.
    #[must_use]
    pub fn named(self, names: &Names, members: &Genesis) -> Self {
        if self.replica.is_none() {
            return Self { message: names.annotate(&self.message), ..self };
        }
        let Some((id, name)) = self.replica.and_then(|id| Some((id, names.of_replica(members, ReplicaId(id))?))) else {
            return self;
        };
        let message = match self.message.strip_prefix(&format!("replica {id} ")) {
            Some(rest) => format!("replica {id} ({name}) {rest}"),
            None => format!("{} ({name} runs replica {id})", self.message),
        };
        Self { message, ..self }
    }

    /// Whether both findings describe the same problem. Messages are ignored because their figures change over time.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.code, self.replica) == (other.code, other.replica)
    }
}

/// All findings about a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// True if there are no warnings or critical findings.
    pub ok: bool,
    /// The highest severity among the findings.
    pub severity: Severity,
    /// Sorted by severity, most severe first.
    pub findings: Vec<Finding>,
}

impl Diagnosis {
    /// Sorts the findings, and sums them up.
    pub fn new(mut findings: Vec<Finding>) -> Self {
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        let severity = findings.first().map_or(Severity::Ok, |finding| finding.severity);
        Self { ok: severity == Severity::Ok, severity, findings }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_severe_finding_comes_first_and_sets_the_severity() {
        assert_eq!(Diagnosis::new(vec![]), Diagnosis { ok: true, severity: Severity::Ok, findings: vec![] });
        let (warning, critical) = (Finding::warning("A", None, "", ""), Finding::critical("B", Some(1), "", ""));
        let diagnosis = Diagnosis::new(vec![warning.clone(), critical.clone()]);
        assert_eq!((diagnosis.severity, diagnosis.findings), (Severity::Critical, vec![critical, warning]));
        let text = serde_json::to_value(Diagnosis::new(vec![Finding::warning("A", Some(3), "m", "a")])).unwrap();
        let finding = serde_json::json!({ "severity": "warning", "code": "A", "replica": 3, "message": "m", "action": "a" });
        assert_eq!(text, serde_json::json!({ "ok": false, "severity": "warning", "findings": [finding] }));
    }
}
