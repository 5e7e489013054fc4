//! Builds the `state` line from the replicas' reports and the devnet's own knowledge.

use super::evidence::Proofs;
use super::supervisor::{Local, ProcessState};
use super::throughput::vouched;
use crate::live_view::{now, shorten};
use pbft_admin::ceremony::Names;
use pbft_admin::diagnosis::doctor::Finding;
use pbft_admin::diagnosis::doctor::observation::{is_fetching_state, is_voting, non_voting_reason};
use pbft_admin::diagnosis::observer::Reports;
use pbft_message::{Chain, ReplicaReport};
use serde_json::{Value, json};

/// Maximum number of characters shown of a replica's claim, and of a finding, which may quote one.
const MAX_CLAIM: usize = 200;
const MAX_FINDING: usize = 2000;

pub fn line(
    chain: &Chain,
    reports: &Reports,
    addresses: &[String],
    names: &Names,
    findings: &[Finding],
    proofs: &Proofs,
    local: Option<&Local>,
) -> Value {
    let (current, members) = (chain.head(), chain.head().amended());
    let (f, quorum) = (members.max_faulty(), members.quorum());
    let executed = vouched(reports.values().map(|report| report.executed.0), f);
    let (mut replicas, mut listed, mut faults) = (Vec::new(), Vec::new(), 0_usize);
    for ((id, entry), address) in members.replica_ids().zip(&members.replicas).zip(current.addresses()) {
        let (key, own) = (entry.signing_key, local.and_then(|local| local.replicas.get(&id)));
        let report = reports.get(&id).filter(|_| own.is_none_or(|own| own.process == ProcessState::Running));
        let role = |report: &ReplicaReport| match report.learner {
            true => "learner",
            false if members.primary(report.view) == id => "primary",
            false => "backup",
        };
        let is_faulty = match local {
            Some(local) => local.is_faulty(id, members.replica_count(), quorum) || report.is_some_and(never_votes),
            None => {
                let is_away = |report: &ReplicaReport| !is_voting(report) && non_voting_reason(report) != "recovering";
                report.is_none_or(|report| is_away(report) || is_fetching_state(report)) || proofs.accuses(key)
            }
        };
        faults = faults.saturating_add(is_faulty.into());
        listed.push(json!({ "id": id, "key": key, "organisation": names.of_key(key), "address": address.for_clients(addresses) }));
        replicas.push(json!({
            "id": id,
            "key": key,
            "organisation": names.of_key(key),
            "process": own.map(|own| own.process),
            "reachable": report.is_some(),
            "role": report.map(role),
            "view": report.map(|report| report.view),
            "active": report.is_some_and(|report| report.active),
            "executed": report.map(|report| report.executed),
            "low_watermark": report.map(|report| report.stable_checkpoint),
            "high_watermark": report.map(|report| report.condition.high_watermark),
            "lag": report.zip(executed).map(|(report, executed)| executed.saturating_sub(report.executed.0)),
            "health": report.map_or_else(|| "does not answer".to_owned(), health),
            "strategy": own.and_then(|own| own.lie.as_ref()),
            "traced": own.is_some_and(|own| own.is_traced),
            "accused": proofs.accuses(key),
        }));
    }
    let finding = |Finding { severity, code, message, action, .. }: &Finding| json!({ "severity": severity, "code": code, "message": shorten(message, MAX_FINDING), "advice": action });
    json!({
        "type": "state",
        "time": now(),
        "mode": if local.is_some() { "devnet" } else { "cluster" },
        "name": members.display_name(),
        "service": members.service.name,
        "protocol_version": members.protocol_version(),
        "epoch": chain.epoch(),
        "f": f,
        "quorum": quorum,
        "load": local.is_some_and(|local| local.load),
        "busy": local.and_then(|local| local.busy.as_ref()),
        "replicas": replicas,
        "cut": local.map(|local| local.cut.clone()).unwrap_or_default(),
        "faults": faults,
        "strategies": local.map(|local| local.strategies.as_slice()).unwrap_or_default(),
        "findings": findings.iter().map(finding).collect::<Vec<_>>(),
        "members": listed,
        "evidence": proofs.items(current),
    })
}

/// Whether a replica reports that it has stopped voting for good.
pub fn never_votes(report: &ReplicaReport) -> bool {
    matches!(report.condition.silence.as_deref(), Some("learner" | "halted"))
}

fn health(report: &ReplicaReport) -> String {
    let unready = report.condition.unready.as_ref().map(|(_, words)| words);
    shorten(report.alarm.as_ref().or(unready).or(report.condition.silence.as_ref()).map_or("ok", String::as_str), MAX_CLAIM)
}
