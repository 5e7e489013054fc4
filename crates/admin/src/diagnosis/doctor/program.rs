//! Finds programs that do not run or differ, and the calls on which they have failed (R40).

use super::finding::{Finding, Severity};
use super::observation::{Observation, unready_message, unready_reason};
use crate::diagnosis::programs::describe_builds;
use pbft_message::{Claim, Incident, ReplicaId};
use std::collections::BTreeMap;

/// The most findings about refused calls, and the most about differing outcomes.
const MAX_SHOWN: usize = 3;
/// An older incident is only a note.
const RECENT_MICROS: u64 = 3_600_000_000;
/// A correct replica reports no more incidents, and no more callers in one.
const MAX_INCIDENTS: usize = 32;
const MAX_CALLERS: usize = 4;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let mut findings = not_running(observed);
    findings.extend(not_migrated(observed));
    findings.extend(not_loaded(observed));
    findings.extend(different_builds(observed));
    let incidents = credible_incidents(observed);
    for is_refused in [true, false] {
        let latest = incidents.iter().rev().filter(|incident| incident.is_refused == is_refused).take(MAX_SHOWN);
        findings.extend(latest.map(|incident| incident_finding(incident, observed)));
    }
    findings
}

fn not_running(observed: &Observation) -> Vec<Finding> {
    let stopped = Vec::from_iter(observed.reports.values().filter(|report| unready_reason(report) == "program"));
    let mut findings = Vec::new();
    for report in &stopped {
        let message = format!("replica {} is not ready: {}", report.replica, unready_message(report));
        let action = "Run pbftd check with its home, which starts the program and gives the cause. Meanwhile it counts as one of the f faults";
        findings.push(Finding::warning("ProgramNotRunning", Some(report.replica.0), message, action));
    }
    let needed = observed.genesis.quorum();
    if observed.genesis.replica_count().saturating_sub(stopped.len()) < needed {
        let message = format!("fewer than {needed} replicas run the program, so a call can hold up all others");
        findings.push(Finding::critical("TooFewPrograms", None, message, "Get the programs running. The waiting calls then go on"));
    }
    findings
}

fn not_migrated(observed: &Observation) -> Option<Finding> {
    let inline = observed.programs.values().filter(|program| program.call_millis.is_none()).count();
    let message = "this cluster has not migrated to rounds, so a bug in its program can stop or split all replicas".to_owned();
    let action = match observed.genesis.allows_rounds() {
        true => "Run pbft change call-time 5s, or give a longer time if calls need it",
        false => "Once all replicas are upgraded, run pbft change version --protocol-version 4, and then pbft change call-time 5s",
    };
    (inline >= observed.genesis.weak_quorum()).then(|| Finding::warning("NotMigrated", None, message, action))
}

fn not_loaded(observed: &Observation) -> Option<Finding> {
    let waiting = observed.programs.values().filter(|program| program.call_millis.is_some() && program.state_version.is_none());
    let message = "the cluster lacks the state from which it starts, so it refuses all calls".to_owned();
    let action = "Run pbft service load FILE with a client's home";
    (waiting.count() >= observed.genesis.weak_quorum()).then(|| Finding::critical("NotLoaded", None, message, action))
}

fn different_builds(observed: &Observation) -> Option<Finding> {
    let builds = describe_builds(&observed.programs);
    let message = format!("the replicas run different builds of the program: {}", builds.join("; "));
    let action = "That is expected during an upgrade. Otherwise install the agreed build everywhere, and restart those replicas";
    (builds.len() > 1).then(|| Finding::warning("BuildsDiffer", None, message, action))
}

/// The incidents that f + 1 replicas report, or in which a replica admits its own deviation. They are in the order of their rounds.
fn credible_incidents(observed: &Observation) -> Vec<Incident> {
    let mut rounds: BTreeMap<u64, BTreeMap<ReplicaId, &Incident>> = BTreeMap::new();
    for (replica, program) in &observed.programs {
        for incident in program.incidents.iter().take(MAX_INCIDENTS).filter(|incident| incident.callers.len() <= MAX_CALLERS) {
            rounds.entry(incident.round).or_default().insert(*replica, incident);
        }
    }
    rounds.values().filter_map(|accounts| merge(accounts, observed)).collect()
}

/// Joins the replicas' accounts of one round. A claim about a replica needs f + 1 of them, or that replica's own.
fn merge(accounts: &BTreeMap<ReplicaId, &Incident>, observed: &Observation) -> Option<Incident> {
    let claim_in =
        |incident: &Incident, about| incident.claims.iter().find(|(replica, _)| *replica == about).map(|(_, claim)| *claim);
    let has_support = |is_shared: &dyn Fn(&Incident) -> bool| {
        accounts.values().filter(|other| is_shared(other)).count() >= observed.genesis.weak_quorum()
    };
    let agreed = accounts.values().find(|one| {
        has_support(&|other| (other.time, other.is_refused, &other.callers) == (one.time, one.is_refused, &one.callers))
    });
    let Some(agreed) = agreed else {
        let deviates = |(replica, own): (&ReplicaId, &&Incident)| {
            Some((*replica, claim_in(own, *replica).filter(|claim| *claim != Claim::Confirmed)?))
        };
        let claims = Vec::from_iter(accounts.iter().filter_map(deviates));
        let admitted = accounts.get(&claims.first()?.0)?;
        return Some(Incident { is_refused: false, claims, ..(*admitted).clone() });
    };
    let claim_about = |replica| {
        let mut claims = accounts.values().filter_map(|incident| claim_in(incident, replica));
        let shared = claims.find(|claim| has_support(&|other| claim_in(other, replica) == Some(*claim)));
        Some((replica, shared.or_else(|| claim_in(accounts.get(&replica)?, replica))?))
    };
    Some(Incident { claims: observed.genesis.replica_ids().filter_map(claim_about).collect(), ..(*agreed).clone() })
}

fn incident_finding(incident: &Incident, observed: &Observation) -> Finding {
    let look = format!("See the calls and the program's output with pbft service round {} --home REPLICA-HOME", incident.round);
    let finding = if incident.is_refused {
        Finding::warning("CallFailed", None, incident.to_string(), format!("The call had no effect. {look}"))
    } else {
        Finding::warning("OutcomesDiffer", None, incident.to_string(), format!("All replicas still have one state. {look}"))
    };
    let is_recent = observed.own_clock.saturating_sub(incident.time) < RECENT_MICROS;
    if is_recent { finding } else { Finding { severity: Severity::Ok, ..finding } }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{healthy, unready};
    use super::*;
    use pbft_message::ProgramStatus;
    use pbft_message::round::Failure;

    fn status(build: &str, incidents: &[Incident]) -> ProgramStatus {
        ProgramStatus {
            version: Some(1),
            build: Some(build.to_owned()),
            call_millis: Some(5000),
            state_version: Some(1),
            incidents: incidents.to_vec(),
        }
    }

    fn incident(is_refused: bool, claims: &[(u32, Claim)]) -> Incident {
        let claims = claims.iter().map(|(replica, claim)| (ReplicaId(*replica), *claim)).collect();
        Incident { round: 7, time: healthy().own_clock, callers: Vec::new(), is_refused, claims }
    }

    fn messages(programs: [ProgramStatus; 4]) -> Vec<String> {
        let observed = Observation { programs: (0..).map(ReplicaId).zip(programs).collect(), ..healthy() };
        find(&observed).into_iter().map(|finding| finding.message).collect()
    }

    #[test]
    fn r40_a_refused_call_needs_f_plus_one_witnesses_and_a_liar_cannot_add_to_it() {
        let slow = Claim::Failed(Failure::TooSlow);
        let real = [incident(true, &[(0, slow), (1, slow)])];
        let forged = [incident(true, &[(0, Claim::Other(1)), (2, Claim::Other(2))])];
        let [quiet, witness, liar] = [&[][..], &real, &forged].map(|incidents| status("a", incidents));
        assert_eq!(messages([quiet.clone(), quiet.clone(), quiet.clone(), liar.clone()]), [""; 0]);
        let expected = "round 7 refused a call of another client or a timer (replica 0: too slow; replica 1: too slow)";
        assert_eq!(messages([witness.clone(), witness, quiet, liar]), [expected]);
    }

    #[test]
    fn r40_a_replica_may_name_its_own_deviation_and_its_build() {
        let own = [incident(false, &[(0, Claim::Confirmed), (1, Claim::Confirmed), (3, Claim::Other(1))])];
        let expected = [
            "the replicas run different builds of the program: build a at replicas 0, 1 and 2; build b\\n at replica 3",
            "the replicas differ on round 7, with calls of another client or a timer (replica 3: unconfirmed outcome 1)",
        ];
        assert_eq!(messages([status("a", &[]), status("a", &[]), status("a", &[]), status("b\n", &own)]), expected);
    }

    #[test]
    fn r40_a_replica_without_its_program_still_votes() {
        let observed = unready(2, "program");
        assert_eq!(Vec::from_iter(find(&observed).iter().map(|finding| finding.code)), ["ProgramNotRunning"]);
        assert!(observed.voters().contains(&ReplicaId(2)));
    }
}
