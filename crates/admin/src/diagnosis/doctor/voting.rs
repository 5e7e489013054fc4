//! Finds replicas that are running but stalled or not voting.

use super::finding::Finding;
use super::observation::{FORK_ADVICE, Observation, non_voting_reason, unready_message, unready_reason};
use crate::diagnosis::observer::NOT_VOTING;
use pbft_message::ReplicaReport;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let current = observed.reports.values().filter(|report| !observed.outdated.contains(&report.replica) || report.alarm.is_some());
    current.flat_map(|report| stalled(observed, report).into_iter().chain(finding(observed, report))).collect()
}

fn stalled(observed: &Observation, report: &ReplicaReport) -> Option<Finding> {
    hanging_program(observed, report).or_else(|| stalled_thread(report))
}

/// Whether any replica waits for a program that hangs.
pub fn has_hanging_program(observed: &Observation) -> bool {
    observed.reports.values().any(|report| hanging_program(observed, report).is_some())
}

/// Before the migration to rounds, the executor waits for the program without a time limit.
fn hanging_program(observed: &Observation, report: &ReplicaReport) -> Option<Finding> {
    let has_rounds = observed.programs.values().any(|program| program.call_millis.is_some());
    if !observed.genesis.service.program || has_rounds || unready_reason(report) != "still" {
        return None;
    }
    let words = unready_message(report);
    let (duration, _) = words.strip_prefix("the executor has been stalled for ")?.split_once(':')?;
    let id = report.replica;
    let message = format!("replica {id} has waited {duration} for its program, which hangs after batch {}", report.executed);
    let action = "Look in the replica's log for the program's last output. Check that it has no endless loop, and that it flushes each \
                  line. Correct the program before you restart the replica, which runs the same calls again";
    Some(Finding::critical("ProgramHangs", Some(id.0), message, action))
}

fn stalled_thread(report: &ReplicaReport) -> Option<Finding> {
    let (id, action) = (report.replica, "Check its disk first, then its log; then restart it");
    let is_stalled = matches!(unready_reason(report), "still" | "snapshot_stalled");
    is_stalled.then(|| Finding::critical("Still", Some(id.0), format!("replica {id}: {}", unready_message(report)), action))
}

fn finding(observed: &Observation, report: &ReplicaReport) -> Option<Finding> {
    let id = report.replica;
    let warning =
        |code, message: &str, action: &str| Some(Finding::warning(code, Some(id.0), format!("replica {id} {message}"), action));
    match non_voting_reason(report) {
        "learner" => warning(
            "Learner",
            "lost its journal: it follows the cluster as a learner and never votes under this key again",
            &observed.advise_change("It counts as one of the f faults. Stop it, and give it new keys with pbft member restore"),
        ),
        NOT_VOTING => warning("NotVoting", "does not vote", "Run pbft doctor with its home or a client's home to learn why"),
        "repairing" => warning(
            "Repairing",
            "is being repaired: it does not vote until it has stored a certified state",
            "Wait for the other replicas to reach a stable checkpoint. If their states differ too, see docs/operate/recovery.md",
        ),
        "recovering" => warning(
            "Recovering",
            "has restarted or entered a new epoch, and has not heard from a quorum about its earlier votes",
            "Wait for a quorum of replicas to reach it; if this persists, check their connections",
        ),
        // The alarm's own advice assumes that the certified state is the true one.
        "halted" if observed.suspects_fork() => {
            let message = format!("replica {id} stopped voting, and the cluster's certificates may contradict each other");
            Some(Finding::critical("Halted", Some(id.0), message, FORK_ADVICE))
        }
        "halted" => {
            let alarm = report.alarm.as_deref().unwrap_or_default().escape_debug();
            let action = "Copy its data/ directory first, then find the cause and follow the advice in the alarm";
            Some(Finding::critical("Halted", Some(id.0), format!("replica {id} stopped voting: {alarm}"), action))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy, unready};
    use super::*;
    use pbft_message::ReplicaId;

    #[test]
    fn each_non_voting_reason_has_a_finding() {
        assert_eq!(find(&healthy()), []);
        let names = [("learner", "Learner"), ("repairing", "Repairing"), ("recovering", "Recovering"), ("halted", "Halted")];
        for (name, code) in names {
            let mut observed = healthy();
            let report = observed.reports.get_mut(&ReplicaId(2)).unwrap();
            report.condition.silence = Some(name.to_owned());
            report.alarm = Some("went\nastray".to_owned());
            let found = find(&observed);
            assert_eq!(codes(&found), [(code, Some(2))]);
            assert!(!found[0].message.contains('\n'), "a replica must not be able to inject lines: {}", found[0].message);
        }
    }

    #[test]
    fn a_stalled_executor_is_blamed_on_the_program_and_a_stalled_journal_is_not() {
        let mut observed = healthy();
        std::sync::Arc::make_mut(&mut observed.genesis).service.program = true;
        let mut stall = |worker: &str| {
            let words = format!("the {worker} has been stalled for 7 s: the disk or the service is not responding");
            observed.reports.get_mut(&ReplicaId(2)).unwrap().condition.unready = Some(("still".to_owned(), words));
            find(&observed)
        };
        assert_eq!(codes(&stall("journal")), [("Still", Some(2))]);
        assert_eq!(stall("executor")[0].message, "replica 2 has waited 7 s for its program, which hangs after batch 64");
    }

    #[test]
    fn a_stall_is_reported_even_for_a_replica_that_does_not_vote() {
        for reason in ["still", "snapshot_stalled"] {
            let mut observed = unready(2, reason);
            assert_eq!(codes(&find(&observed)), [("Still", Some(2))]);
            assert_eq!(observed.voters().contains(&ReplicaId(2)), reason == "snapshot_stalled");
            observed.reports.get_mut(&ReplicaId(2)).unwrap().condition.silence = Some("learner".to_owned());
            assert_eq!(codes(&find(&observed)), [("Still", Some(2)), ("Learner", Some(2))]);
        }
    }
}
