//! Finds broken or misconfigured connections between replicas, using the reports from both ends.

use super::finding::Finding;
use super::observation::Observation;
use pbft_message::{PeerReport, ReplicaId};
use pbft_network::DialProblem;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let mut found = Vec::new();
    for (id, report) in &observed.reports {
        for peer in report.condition.peers.iter().filter(|peer| is_unexplained(observed, peer)) {
            found.extend(misconfigured(*id, peer).or_else(|| broken_link(observed, *id, peer.replica)));
        }
    }
    found.extend(
        observed.reports.values().filter(|report| is_isolated(observed, report.replica)).map(|report| isolated(report.replica)),
    );
    found
}

/// Whether a connection is down, and no other finding gives the cause.
fn is_unexplained(observed: &Observation, peer: &PeerReport) -> bool {
    !peer.up && !is_unresolved_because_down(observed, peer) && !observed.outdated.contains(&peer.replica)
}

/// A stopped container's name no longer resolves. The replica is already reported as unreachable, so this is not reported.
fn is_unresolved_because_down(observed: &Observation, peer: &PeerReport) -> bool {
    observed.is_down(peer.replica) && peer.problem.as_deref() == Some(DialProblem::Unresolved.name())
}

/// Whether the replica has no peer connections, although this client reaches it and at least two others.
fn is_isolated(observed: &Observation, id: ReplicaId) -> bool {
    let peers = observed.reports.get(&id).map_or(&[][..], |report| &report.condition.peers);
    let others = observed.reports.len().saturating_sub(1);
    others > 1 && !peers.is_empty() && peers.iter().all(|peer| !peer.up && misconfigured(id, peer).is_none())
}

fn isolated(id: ReplicaId) -> Finding {
    let message = format!("replica {id} is connected to no other replica, though this client reaches it");
    let action = format!(
        "Let replica {id} reach the others' UDP ports, or let them reach the port of its `listen`. Where UDP must stay blocked, \
         add [[routes]] over TCP to its config.toml"
    );
    Finding::warning("Disconnected", Some(id.0), message, action)
}

/// Reports a configuration error that a replica has met when it dialled.
fn misconfigured(id: ReplicaId, peer: &PeerReport) -> Option<Finding> {
    let other = peer.replica;
    let problem = peer.problem.as_deref()?;
    let (code, message, action) = if problem == DialProblem::WrongKey.name() {
        (
            "WrongAddress",
            format!("the server at the address that replica {id} has for replica {other} presents a different transport key"),
            format!(
                "Correct `replicas` or [[routes]] in config.toml of replica {id}. If it has missed a change of keys, it may need the file from pbft member export"
            ),
        )
    } else if problem == DialProblem::Refused.name() || problem == DialProblem::Hello.name() {
        (
            "DifferentGenesis",
            format!("replica {other} refuses replica {id}: their genesis files differ, one has missed a change of keys, or the address is its client port"),
            "Compare their cluster ids (pbft genesis show), then check the ports. A replica that has missed a change may need the file from pbft member export".to_owned(),
        )
    } else if problem == DialProblem::Unresolved.name() {
        (
            "UnresolvedName",
            format!("replica {id} cannot resolve the host name that it has for replica {other}"),
            format!("Correct `replicas` or [[routes]] in config.toml of replica {id}, or fix its DNS"),
        )
    } else if problem == DialProblem::Version.name() {
        (
            "OtherWireVersion",
            format!("replicas {id} and {other} have no wire version in common"),
            DialProblem::VERSION_ADVICE.to_owned(),
        )
    } else {
        return None;
    };
    Some(Finding::warning(code, Some(id.0), message, action))
}

/// Reports two running replicas that cannot reach each other, once per pair.
fn broken_link(observed: &Observation, id: ReplicaId, other: ReplicaId) -> Option<Finding> {
    let theirs = observed.reports.get(&other)?;
    if is_isolated(observed, id) || is_isolated(observed, other) {
        return None;
    }
    if id > other && theirs.condition.peers.iter().any(|peer| peer.replica == id && !peer.up) {
        return None;
    }
    let message = format!("replicas {id} and {other} have no connection to each other, though this client reaches both");
    let action = "Let one of them reach the UDP port of the other's `listen`. If one has moved, or UDP must stay blocked, add [[routes]] \
                  to the other's config.toml. Their logs name the addresses that they dial";
    Some(Finding::warning("Disconnected", Some(id.min(other).0), message, action))
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy, without};
    use super::*;

    fn cut_between(observed: &mut Observation, id: u32, other: u32, problem: Option<DialProblem>) {
        let peers = &mut observed.reports.get_mut(&ReplicaId(id)).unwrap().condition.peers;
        let peer = peers.iter_mut().find(|peer| peer.replica == ReplicaId(other)).unwrap();
        peer.up = false;
        peer.problem = problem.map(|problem| problem.name().to_owned());
    }

    #[test]
    fn a_broken_link_is_reported_once() {
        assert_eq!(find(&healthy()), []);
        let mut both = healthy();
        cut_between(&mut both, 1, 2, Some(DialProblem::Unreachable));
        cut_between(&mut both, 2, 1, None);
        assert_eq!(codes(&find(&both)), [("Disconnected", Some(1))]);
        let mut one = healthy();
        cut_between(&mut one, 2, 1, None);
        assert_eq!(codes(&find(&one)), [("Disconnected", Some(1))]);
    }

    #[test]
    fn an_isolated_replica_is_reported_once_whichever_side_dials() {
        for isolated in [1, 3] {
            let mut observed = healthy();
            for other in (0..4).filter(|other| *other != isolated) {
                cut_between(&mut observed, isolated, other, (isolated < other).then_some(DialProblem::Unreachable));
                cut_between(&mut observed, other, isolated, (other < isolated).then_some(DialProblem::Unreachable));
            }
            let found = find(&observed);
            assert_eq!(codes(&found), [("Disconnected", Some(isolated))]);
            assert!(found[0].message.contains("connected to no other replica"), "{:?}", found[0]);
        }
    }

    #[test]
    fn a_wrong_address_and_a_different_genesis_are_named() {
        for (problem, code) in [
            (DialProblem::WrongKey, "WrongAddress"),
            (DialProblem::Refused, "DifferentGenesis"),
            (DialProblem::Hello, "DifferentGenesis"),
            (DialProblem::Version, "OtherWireVersion"),
            (DialProblem::Unresolved, "UnresolvedName"),
        ] {
            let mut observed = healthy();
            cut_between(&mut observed, 0, 3, Some(problem));
            observed.reports.remove(&ReplicaId(3));
            assert_eq!(codes(&find(&observed)), [(code, Some(0))]);
        }
    }

    #[test]
    fn the_unresolved_name_of_a_down_replica_is_not_reported() {
        let mut observed = without(&[3]);
        cut_between(&mut observed, 0, 3, Some(DialProblem::Unresolved));
        assert_eq!(find(&observed), []);
    }
}
