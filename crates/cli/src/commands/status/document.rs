//! The JSON output of `pbft status`.

use pbft_admin::ceremony::Names;
use pbft_admin::diagnosis::observer::{NOT_VOTING, RaisedTimeout};
use pbft_admin::diagnosis::programs::describe_builds;
use pbft_admin::diagnosis::status::{Problem, Status};
use pbft_admin::options::rotation_note;
use pbft_crypto::Digest;
use pbft_message::{Chain, Genesis, ReplicaId, ReplicaReport};
use pbft_os::CodedError;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The output of `pbft status -o json`.
#[derive(Debug, Serialize)]
pub struct StatusDocument {
    pub ok: bool,
    pub cluster_id: Digest,
    pub epoch: u64,
    pub n: usize,
    pub f: usize,
    pub quorum: usize,
    pub replicas: Vec<ReplicaStatus>,
    /// The replicas against which there is verified evidence.
    pub proven_faulty: BTreeSet<ReplicaId>,
    /// The replica whose view this is, if the home is a replica's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seen_by: Option<ReplicaId>,
    /// The builds of the program, in words for the table.
    #[serde(skip)]
    pub builds: Vec<String>,
    /// Only the table has this note.
    #[serde(skip)]
    pub rotation_note: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<StatusError>,
}

/// The reason why `ok` is false.
#[derive(Debug, Serialize)]
pub struct StatusError {
    pub code: &'static str,
    pub message: String,
}

/// The status of one replica. An unreachable replica has no report.
#[derive(Debug, Serialize)]
pub struct ReplicaStatus {
    pub replica: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub organisation: Option<String>,
    pub reachable: bool,
    #[serde(flatten)]
    pub report: Option<Report>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raised_timeout: Option<RaisedTimeout>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub program: Option<Program>,
}

/// A replica's unverified report of its program.
#[derive(Debug, Serialize)]
pub struct Program {
    /// The highest version that it implements. `None` if it is not running.
    pub version: Option<u32>,
    pub build: Option<String>,
    /// The time limit of a call. `None` if the cluster has not migrated to rounds.
    pub call_time_ms: Option<u64>,
    /// The version of the service that the cluster runs.
    pub state_version: Option<u32>,
}

/// A replica's unverified report.
#[derive(Debug, Serialize)]
pub struct Report {
    /// primary, backup, learner or halted; `not voting` for another replica's peer that gave no reason.
    pub role: &'static str,
    pub view: u64,
    pub active: bool,
    pub executed: u64,
    pub stable_checkpoint: u64,
    /// The root at the stable checkpoint. `None` if it is unknown.
    pub state_root: Option<Digest>,
    /// `None` if the report comes from another replica.
    #[serde(flatten)]
    pub details: Option<Details>,
}

/// The part of a report that only the replica itself can give.
#[derive(Debug, Serialize)]
pub struct Details {
    pub pid: u32,
    pub version: String,
    /// The reason why it halted, if it did.
    pub alarm: Option<String>,
    /// The reason why it is not ready, if it is not.
    pub unready: Option<String>,
    /// Number of other replicas that it is connected to.
    pub peers_up: usize,
    pub view_changes: u64,
    pub requests_executed: u64,
    pub evidence: u64,
    pub disk_full: bool,
    pub refused: BTreeMap<String, u64>,
}

impl StatusDocument {
    pub fn new(chain: &Chain, names: &Names, status: Status, seen_by: Option<ReplicaId>) -> Self {
        let Status { reports, raised_timeouts, programs, proven_faulty, problem, cause } = status;
        let genesis = chain.head().amended();
        let replica = |id: ReplicaId| ReplicaStatus {
            replica: id.0,
            organisation: names.of_replica(genesis, id),
            reachable: reports.contains_key(&id),
            report: reports.get(&id).map(|report| Report::new(report, genesis, seen_by.is_none_or(|own| own == id))),
            raised_timeout: raised_timeouts.get(&id).cloned(),
            program: programs.get(&id).map(|program| Program {
                version: program.version,
                build: program.build.clone(),
                call_time_ms: program.call_millis,
                state_version: program.state_version,
            }),
        };
        Self {
            ok: problem.is_none(),
            cluster_id: chain.cluster_id(),
            epoch: chain.epoch().0,
            n: genesis.replica_count(),
            f: genesis.max_faulty(),
            quorum: genesis.quorum(),
            replicas: genesis.replica_ids().map(replica).collect(),
            proven_faulty,
            seen_by,
            builds: describe_builds(&programs),
            rotation_note: rotation_note(genesis, reports.values()),
            error: problem.map(|problem| StatusError::new(problem, cause)),
        }
    }
}

impl StatusError {
    fn new(problem: Problem, cause: Option<String>) -> Self {
        let (_, code) = problem.codes();
        let cause = cause.map(|cause| format!("; {cause}")).unwrap_or_default();
        Self { code, message: format!("{problem}{cause}") }
    }
}

impl Report {
    fn new(report: &ReplicaReport, genesis: &Genesis, is_own: bool) -> Self {
        let role = match report.learner {
            true => "learner",
            false if report.alarm.is_some() => "halted",
            false if report.condition.silence.as_deref() == Some(NOT_VOTING) => NOT_VOTING,
            false if genesis.primary(report.view) == report.replica => "primary",
            false => "backup",
        };
        let details = || Details {
            pid: report.pid,
            version: report.version.clone(),
            alarm: report.alarm.clone(),
            unready: report.condition.unready.as_ref().map(|(_, reason)| reason.clone()),
            peers_up: report.peers_up.len(),
            view_changes: report.view_changes,
            requests_executed: report.requests_executed,
            evidence: report.evidence,
            disk_full: report.disk_full,
            refused: report.refused.iter().cloned().collect(),
        };
        Self {
            role,
            view: report.view.0,
            active: report.active,
            executed: report.executed.0,
            stable_checkpoint: report.stable_checkpoint.0,
            state_root: Some(report.state_root).filter(|root| is_own || *root != Digest::ZERO),
            details: is_own.then(details),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_admin::diagnosis::doctor::fixture::healthy;

    #[test]
    fn a_replica_status_serialises_with_its_json_keys() {
        let status =
            ReplicaStatus { replica: 2, organisation: None, reachable: false, report: None, raised_timeout: None, program: None };
        assert_eq!(serde_json::to_value(&status).unwrap(), serde_json::json!({ "replica": 2, "reachable": false }));
        let report = ReplicaReport { refused: vec![("TooOld".to_owned(), 2)], ..healthy().reports.remove(&ReplicaId(1)).unwrap() };
        let json = |is_own| serde_json::to_value(Report::new(&report, &healthy().genesis, is_own)).unwrap();
        assert_eq!((json(false).get("pid"), &json(false)["executed"]), (None, &64.into()));
        let text = json(true);
        assert_eq!(text["state_root"], "07".repeat(32));
        assert_eq!(text["refused"], serde_json::json!({ "TooOld": 2 }));
        assert_eq!((&text["peers_up"], &text["role"]), (&3.into(), &"backup".into()));
    }
}
