//! Finds unreachable replicas, loss of quorum, and more faults than the cluster tolerates.

use super::epochs::EXPORT_ADVICE;
use super::finding::{Finding, Severity};
use super::observation::{FORK_ADVICE, Observation, is_cut_off, is_fetching_state, name_replicas};
use super::paths::Path;
use super::voting::has_hanging_program;
use pbft_message::ReplicaId;
use pbft_network::DialProblem;
use std::collections::BTreeSet;

pub fn find(observed: &Observation) -> Vec<Finding> {
    if let Some(id) = observed.cut_off_observer() {
        return [cut_off(observed, id)].into_iter().chain(faults(observed)).collect();
    }
    let of_replicas = observed.missing().map(|id| missing(observed, id));
    of_replicas
        .chain(observed.relayed().into_iter().map(|id| relayed(observed, id)))
        .chain(quorum(observed))
        .chain(faults(observed))
        .chain(observed.unused_routes.iter().map(|text| unused_route(text)))
        .collect()
}

fn unused_route(message: &str) -> Finding {
    let action = "Set its `member` in this client's config.toml to an address that pbft member list shows, or remove the route";
    Finding::warning("UnusedRoute", None, message.to_owned(), action)
}

/// A replica cannot tell whether its peers are down or it is cut off from them.
fn cut_off(observed: &Observation, id: ReplicaId) -> Finding {
    let message = format!(
        "replica {id} hears from too few peers to tell whether the cluster works: nothing from {}",
        name_replicas(observed.missing())
    );
    let action = format!(
        "Check this replica's network and any [[routes]]: the events dial_failed and dial_unanswered in its log name the cause. Then run pbft doctor with a client's home to ask the other replicas. If it was away while all \
         others changed their keys, {EXPORT_ADVICE}"
    );
    Finding::warning("CannotJudge", Some(id.0), message, action)
}

fn missing(observed: &Observation, id: ReplicaId) -> Finding {
    dial_mistake(observed, id).unwrap_or_else(|| unreachable(observed, id))
}

/// A replica that accepts no connections is a full member, so this is only a note. Its signed report shows that it runs.
fn relayed(observed: &Observation, id: ReplicaId) -> Finding {
    if let Some(mistake) = dial_mistake(observed, id) {
        return mistake;
    }
    let message = format!("replica {id} answers this client only through other replicas, and not at {}", observed.address(id));
    let advice = observed.paths.get(&id).map(Path::advice).unwrap_or_default();
    let action = format!("Nothing is needed if it only dials out. Otherwise: {advice}");
    Finding { severity: Severity::Ok, ..Finding::warning("Relayed", Some(id.0), message, action) }
}

/// The mistake that a failed connection from this client shows, if it shows more than that the replica is out of reach.
fn dial_mistake(observed: &Observation, id: ReplicaId) -> Option<Finding> {
    let address = observed.address(id);
    let warning = |code, message: String, action: &str| Some(Finding::warning(code, Some(id.0), message, action));
    match observed.problems.get(&id) {
        Some(DialProblem::WrongKey) => warning(
            "WrongKey",
            format!("the server at {address} does not have the transport key that the genesis lists for replica {id}"),
            "Check `replicas` and [[routes]] in this client's config.toml, that its genesis.toml is for this cluster, and that the \
             replica runs with the right home (pbftd check). If all replicas have changed their keys since this home was last used, \
             give it the file from pbft member export",
        ),
        Some(DialProblem::Hello) => warning(
            "OtherCluster",
            format!("replica {id} at {address} and this client belong to different clusters"),
            "Compare the cluster ids of both genesis files with pbft genesis show",
        ),
        Some(DialProblem::Refused) => warning(
            "RefusesClient",
            format!("replica {id} at {address} refuses this client's transport key"),
            "Check that both use the same genesis (pbft genesis show), that the client is not revoked or suspended (an operator's pbft client list), that no \
             key rotation is unfinished (pbft key rotate-transport --finish), and that the address is the replica's client port",
        ),
        Some(DialProblem::Version) => warning(
            "OtherWireVersion",
            format!("replica {id} at {address} has no wire version in common with this program"),
            DialProblem::VERSION_ADVICE,
        ),
        Some(DialProblem::NoRoom) => warning(
            "NoRoomForClient",
            format!("replica {id} at {address} refuses this client because a connection limit is reached"),
            "Stop other processes that use this client's keys, or raise limits.client_connections on that replica",
        ),
        // A member that only dials out may have a name that only its own site knows.
        Some(DialProblem::Unresolved) if !observed.is_down(id) && !observed.reports.contains_key(&id) => warning(
            "UnresolvedName",
            format!("this client cannot resolve {address}, its address for replica {id}"),
            "Correct the `replicas` list in this client's config.toml, or fix DNS",
        ),
        Some(DialProblem::Unresolved | DialProblem::Unreachable | DialProblem::Failed) | None => None,
    }
}

fn unreachable(observed: &Observation, id: ReplicaId) -> Finding {
    let address = observed.address(id);
    if let Some(observer) = observed.seen_by {
        let message = format!("replica {observer} does not hear from replica {id} at {address}");
        let action = format!("Check that replica {id} is running, and the network between the two");
        return Finding::warning("Unreachable", Some(id.0), message, action);
    }
    let path = observed.paths.get(&id);
    let network_advice = path.map_or_else(|| "Check the network between this client and the replica".to_owned(), Path::advice);
    let seen_by = observed.heard_by(id);
    if seen_by.is_empty() && observed.may_be_blocked(id) {
        return Finding::warning(
            "Unreachable",
            Some(id.0),
            format!("this client cannot reach replica {id} at {address}"),
            network_advice,
        );
    }
    if seen_by.is_empty() {
        let message = format!("replica {id} does not answer at {address}, and no reachable replica hears from it");
        let action = match observed.problems.get(&id) {
            // A container's name stops resolving when the container stops.
            Some(DialProblem::Unresolved) => {
                "Check that it is running. Its host name does not resolve: either its container is stopped, or the `replicas` list \
                 in this client's config.toml is wrong"
            }
            // A replacement needs a quorum. The finding NoQuorum says what to do about lost disks.
            _ if observed.has_lost_quorum() => {
                "Check that it is running. If it is not, look in its log for the cause and start it again"
            }
            _ => &observed.advise_change(
                "Check that it is running. If it is not, look in its log for the cause and start it again; if its disk is lost, \
                  run pbft member restore",
            ),
        };
        let if_moved = path.filter(|path| path.is_announced).map(|path| format!(". {}", path.advice_for_move()));
        return Finding::warning("Unreachable", Some(id.0), message, format!("{action}{}", if_moved.unwrap_or_default()));
    }
    let hear = if seen_by.len() == 1 { "hears" } else { "hear" };
    let message = format!("replica {id} does not answer this client at {address}, but {} {hear} from it", name_replicas(seen_by));
    Finding::warning("Unreachable", Some(id.0), message, network_advice)
}

/// Checks that a quorum is voting or recovering. Replicas whose state this client cannot determine are not counted as down.
fn quorum(observed: &Observation) -> Option<Finding> {
    let (voters, quorum, undetermined) = (observed.voters(), observed.genesis.quorum(), observed.undetermined());
    let present: BTreeSet<ReplicaId> = voters.union(&observed.recovering()).copied().collect();
    if present.len() >= quorum {
        return stateless_quorum(observed).or_else(|| partition(observed, &present)).or_else(|| too_few_connections(observed));
    }
    if !observed.has_lost_quorum() && undetermined.iter().any(|id| observed.may_be_blocked(*id)) {
        return Some(cannot_reach(observed));
    }
    if !observed.has_lost_quorum() {
        let observer = observed.seen_by.map_or_else(|| "this client".to_owned(), |id| format!("replica {id}"));
        let message = format!("{observer} cannot tell whether the cluster works: no report from {}", name_replicas(undetermined));
        let action = format!("Fix {observer}'s connections to those replicas first, or run pbft doctor with another home");
        return Some(Finding::warning("CannotJudge", None, message, action));
    }
    if observed.reports.len() <= observed.genesis.max_faulty() {
        return Some(too_few_answers(observed));
    }
    let lacking = quorum.saturating_sub(present.len());
    let away = |id: &ReplicaId| !present.contains(id);
    let candidates: Vec<ReplicaId> =
        observed.genesis.replica_ids().filter(away).filter(|id| !observed.never_votes_again(*id)).collect();
    let named: Vec<String> = candidates.iter().map(|id| format!("{id}{}", observed.status_suffix(*id))).collect();
    let message = format!(
        "no quorum: {} of {} replicas vote, {quorum} are required; ordering has stopped",
        voters.len(),
        observed.genesis.replica_count()
    );
    let action = if observed.suspects_fork() {
        FORK_ADVICE.to_owned()
    } else if has_hanging_program(observed) {
        "Correct the program, and then restart the replicas that wait for it, as ProgramHangs says. Ordering then resumes"
            .to_owned()
    } else if candidates.len() < lacking {
        let gone = observed.genesis.replica_ids().filter(|id| observed.never_votes_again(*id));
        format!(
            "The quorum is short by {lacking}, and {} will never vote again: see \"Permanent loss of quorum\" in \
             docs/operate/recovery.md",
            name_replicas(gone)
        )
    } else {
        format!(
            "Bring back {lacking} of these: {}. Ordering then resumes. If too few of them still have their disks, run pbft recover",
            named.join(", ")
        )
    };
    Some(Finding::critical("NoQuorum", None, message, action))
}

/// With no answer from a correct replica, a client cannot tell a healthy cluster from one whose machines are off.
fn cannot_reach(observed: &Observation) -> Finding {
    let message = format!(
        "this client reaches only {} of {} replicas, which is too few to use the cluster or to tell whether it works",
        observed.reports.len(),
        observed.genesis.replica_count()
    );
    let action = "Follow the advice for each replica, and see docs/operate/firewalls.md. To learn whether the cluster works, run pbft doctor \
                  with a replica's home, on its machine";
    Finding::critical("CannotReach", None, message, action)
}

/// Relays carry no results of requests, so a client needs f + 1 connections of its own.
fn too_few_connections(observed: &Observation) -> Option<Finding> {
    let (connected, needed) = (observed.direct_reports(), observed.genesis.weak_quorum());
    let message =
        format!("a quorum votes, but this client is connected to only {connected} of the {needed} replicas that it needs");
    let action = "Follow the advice for each replica, and see docs/operate/firewalls.md";
    (connected < needed).then(|| Finding::critical("CannotReach", None, message, action))
}

/// The evidence is only that ports are closed, which is too little to advise a recovery.
fn too_few_answers(observed: &Observation) -> Finding {
    let stopped = observed.missing().filter(|id| !observed.undetermined().contains(id));
    let message = format!(
        "no quorum: {} of {} replicas answer, and nothing listens on the UDP port of {}",
        observed.reports.len(),
        observed.genesis.replica_count(),
        name_replicas(stopped)
    );
    let action = "Start the replicas that have stopped. If they run, this client has wrong addresses, or a firewall rejects its UDP packets: \
                  see `replicas` and [[routes]] in its config.toml";
    Finding::critical("NoQuorum", None, message, action)
}

/// Reports a quorum that needs replicas which have no state yet. They sign no checkpoint, so the log fills.
fn stateless_quorum(observed: &Observation) -> Option<Finding> {
    let fetching: BTreeSet<ReplicaId> =
        observed.reports.values().filter(|report| is_fetching_state(report)).map(|report| report.replica).collect();
    let has = if fetching.len() == 1 { "has" } else { "have" };
    let message =
        format!("no quorum until {} {has} fetched the state: writes pause once the log is full", name_replicas(fetching.clone()));
    let action = "Wait for the state transfer, or bring back a replica that is down";
    (!fetching.is_empty() && observed.needs_any_of(&fetching)).then(|| Finding::critical("NoQuorum", None, message, action))
}

/// Reports replicas that would be a quorum if they reached each other.
fn partition(observed: &Observation, present: &BTreeSet<ReplicaId>) -> Option<Finding> {
    let cut_off: Vec<ReplicaId> = present.iter().copied().filter(|id| observed.reports.get(id).is_some_and(is_cut_off)).collect();
    let others = present.len().saturating_sub(cut_off.len()).saturating_add(observed.undetermined().len());
    let message = format!("no quorum: {} cannot reach enough of the others; ordering has stopped", name_replicas(cut_off));
    let action = "Repair the network between the replicas. Ordering then resumes";
    (others < observed.genesis.quorum()).then(|| Finding::critical("NoQuorum", None, message, action))
}

fn faults(observed: &Observation) -> Option<Finding> {
    let (voters, recovering, undetermined) = (observed.voters(), observed.recovering(), observed.undetermined());
    let not_faulty = |id: &ReplicaId| voters.contains(id) || recovering.contains(id) || undetermined.contains(id);
    let silent = observed.genesis.replica_ids().filter(|id| !not_faulty(id));
    let faulty: BTreeSet<ReplicaId> = silent.chain(observed.proven_faulty()).collect();
    let f = observed.genesis.max_faulty();
    if faulty.len() <= f {
        return None;
    }
    let named: Vec<String> = faulty.iter().map(|id| format!("{id}{}", observed.status_suffix(*id))).collect();
    let message = format!("{} replicas are faulty, but the cluster tolerates only {f}: {}", faulty.len(), named.join(", "));
    let action = match observed.proven_faulty().len() > f {
        true => "More than f replicas are Byzantine, so no result can be trusted. Keep every data/ directory and run pbft audit",
        false => "Bring back the replicas that are down or not voting; Byzantine replicas count as faulty until they are replaced",
    };
    Some(Finding::critical("TooManyFaults", None, message, action))
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy, relaying, without};
    use super::*;

    #[test]
    fn replicas_that_answer_the_client_but_not_each_other_are_no_quorum() {
        let mut observed = without(&[]);
        for (id, expected) in [(0, vec![]), (1, vec![("NoQuorum", None)])] {
            observed.reports.get_mut(&ReplicaId(id)).unwrap().condition.unready = Some(("no_quorum".to_owned(), String::new()));
            assert_eq!(codes(&find(&observed)), expected);
        }
    }

    #[test]
    fn a_client_tells_replicas_that_it_cannot_reach_from_stopped_ones() {
        let last_finding = |is_port_closed| {
            let mut observed = without(&[0, 1, 2, 3]);
            let link = pbft_client::MissingLink { route: pbft_network::Route::udp("a:7100"), problem: None, detail: None };
            observed
                .paths
                .extend((0..4).map(|id| (ReplicaId(id), Path { link: link.clone(), is_port_closed, is_announced: false })));
            find(&observed)
        };
        let blocked = last_finding(false);
        assert_eq!(codes(&blocked[3..]), [("Unreachable", Some(3)), ("CannotReach", None)]);
        assert!(
            blocked[0].action.starts_with("Let this machine reach a:7100 over UDP. Where UDP must stay blocked, add [[routes]]")
        );
        let stopped = last_finding(true);
        assert_eq!(
            stopped[4].message,
            "no quorum: 0 of 4 replicas answer, and nothing listens on the UDP port of replicas 0, 1, 2 and 3"
        );
    }

    #[test]
    fn a_quorum_that_a_repair_restores_is_not_given_up() {
        let mut observed = without(&[]);
        for report in observed.reports.values_mut().take(2) {
            report.condition.silence = Some("halted".to_owned());
            report.alarm = Some(pbft_protocol::agreement::Alarm::Diverged(report.executed).to_string());
        }
        assert!(find(&observed)[0].action.starts_with("Bring back 1 of these: 0 (stopped voting, and needs pbftd repair)"));
    }

    #[test]
    fn one_missing_replica_is_a_warning_and_two_are_no_quorum() {
        assert_eq!(codes(&find(&healthy())), [("Unreachable", None); 0]);
        assert_eq!(codes(&find(&without(&[2]))), [("Unreachable", Some(2))]);
        let found = find(&without(&[1, 2]));
        let expected = [("Unreachable", Some(1)), ("Unreachable", Some(2)), ("NoQuorum", None), ("TooManyFaults", None)];
        assert_eq!(codes(&found), expected);
        assert!(found[2].action.contains("Bring back 1 of these: 1 (does not answer), 2 (does not answer)"), "{:?}", found[2]);
    }

    #[test]
    fn each_dial_problem_maps_to_a_finding() {
        for (problem, code) in [
            (DialProblem::WrongKey, "WrongKey"),
            (DialProblem::Hello, "OtherCluster"),
            (DialProblem::Refused, "RefusesClient"),
            (DialProblem::Version, "OtherWireVersion"),
            (DialProblem::NoRoom, "NoRoomForClient"),
            (DialProblem::Unresolved, "Unreachable"),
            (DialProblem::Unreachable, "Unreachable"),
        ] {
            let mut observed = without(&[3]);
            observed.problems.insert(ReplicaId(3), problem);
            assert_eq!(codes(&find(&observed)), [(code, Some(3))]);
        }
    }

    #[test]
    fn an_unresolved_name_is_reported_only_if_the_replica_is_up() {
        let mut observed = without(&[3]);
        observed.problems.insert(ReplicaId(3), DialProblem::Unresolved);
        assert!(find(&observed)[0].action.contains("its container is stopped"));
        let peers = observed.reports.values_mut().flat_map(|report| &mut report.condition.peers);
        peers.for_each(|peer| (peer.up, peer.silent) = (true, Some(100)));
        assert_eq!(codes(&find(&observed)), [("UnresolvedName", Some(3))]);
    }

    #[test]
    fn a_replica_that_answers_through_relays_is_only_a_note_unless_the_client_has_a_mistake() {
        let mut observed = relaying(&[3]);
        for problem in [DialProblem::Unreachable, DialProblem::Unresolved] {
            observed.problems.insert(ReplicaId(3), problem);
            let found = find(&observed);
            assert_eq!((codes(&found), found[0].severity), (vec![("Relayed", Some(3))], Severity::Ok));
        }
        observed.problems.insert(ReplicaId(3), DialProblem::WrongKey);
        assert_eq!(codes(&find(&observed)), [("WrongKey", Some(3))]);
        assert_eq!(codes(&find(&relaying(&[1, 2, 3]))).last(), Some(&("CannotReach", None)));
    }

    #[test]
    fn a_replica_that_others_hear_is_behind_a_firewall() {
        let mut observed = without(&[2]);
        let peers = &mut observed.reports.get_mut(&ReplicaId(0)).unwrap().condition.peers;
        peers.iter_mut().for_each(|peer| peer.silent = Some(100));
        assert!(find(&observed)[0].message.contains("no reachable replica hears from it"), "it has only just stopped");
        let peers = &mut observed.reports.get_mut(&ReplicaId(0)).unwrap().condition.peers;
        peers.iter_mut().for_each(|peer| peer.up = true);
        assert!(find(&observed)[0].message.contains("but replica 0 hears from it"));
    }

    #[test]
    fn learners_and_halted_replicas_cannot_restore_the_quorum() {
        let mut observed = without(&[2]);
        observed.reports.get_mut(&ReplicaId(0)).unwrap().condition.silence = Some("learner".to_owned());
        let found = find(&observed);
        assert_eq!(codes(&found), [("Unreachable", Some(2)), ("NoQuorum", None), ("TooManyFaults", None)]);
        assert!(found[1].action.contains("Bring back 1 of these: 2 (does not answer)."), "{:?}", found[1]);
        observed.reports.get_mut(&ReplicaId(1)).unwrap().condition.silence = Some("halted".to_owned());
        let found = find(&observed);
        assert!(found[1].action.contains("replicas 0 and 1 will never vote again"), "{:?}", found[1]);
    }

    #[test]
    fn recovering_replicas_count_towards_restoring_the_quorum() {
        let mut observed = without(&[2, 3]);
        observed.reports.values_mut().for_each(|report| report.condition.silence = Some("recovering".to_owned()));
        let found = find(&observed);
        assert!(found[2].message.contains("0 of 4 replicas vote"), "{:?}", found[2]);
        assert!(found[2].action.contains("Bring back 1 of these: 2 (does not answer), 3 (does not answer)."), "{:?}", found[2]);
    }

    #[test]
    fn client_side_problems_are_not_cluster_faults() {
        let mut revoked = without(&[0, 1, 2, 3]);
        revoked.problems.extend((0..4).map(|id| (ReplicaId(id), DialProblem::Refused)));
        let mut expected: Vec<_> = (0..4).map(|id| ("RefusesClient", Some(id))).collect();
        expected.push(("CannotJudge", None));
        assert_eq!(codes(&find(&revoked)), expected);
        let mut crowded = without(&[0, 1, 2, 3]);
        crowded.problems.extend((0..4).map(|id| (ReplicaId(id), DialProblem::NoRoom)));
        assert_eq!(codes(&find(&crowded)).last(), Some(&("CannotJudge", None)));
        let mut firewalled = without(&[2, 3]);
        let peers = firewalled.reports.values_mut().flat_map(|report| &mut report.condition.peers);
        peers.for_each(|peer| (peer.up, peer.silent) = (true, Some(100)));
        assert_eq!(codes(&find(&firewalled)), [("Unreachable", Some(2)), ("Unreachable", Some(3)), ("CannotJudge", None)]);
    }
}
