//! Finds out why ordering has stalled: pending view changes, overdue requests and suspected primaries.

use super::finding::Finding;
use super::observation::{Observation, format_seconds, name_replicas};
use pbft_message::{Awaited, ReplicaId, ReplicaReport, View};
use std::collections::BTreeMap;

/// A request is overdue once it has waited longer than both this and twice the replica's current timeout.
const MIN_OVERDUE_MS: u64 = 2_000;

pub fn find(observed: &Observation) -> Vec<Finding> {
    // A replica that is cut off stalls and suspects its primary, whatever the others do.
    if observed.cut_off_observer().is_some() {
        return Vec::new();
    }
    view_changes(observed).into_iter().chain(overdue_request(observed)).chain(suspected(observed)).collect()
}

/// Reports view changes that have started but not completed.
fn view_changes(observed: &Observation) -> Vec<Finding> {
    let voters = observed.voters();
    let voting = || observed.reports.values().filter(|report| voters.contains(&report.replica));
    let mut wanted: BTreeMap<View, Vec<&ReplicaReport>> = BTreeMap::new();
    voting().filter(|report| !report.active).for_each(|report| wanted.entry(report.view).or_default().push(report));
    let active_in = |view| voting().filter(|report| report.active && report.view == view).count();
    let has_active_quorum = voting().any(|report| report.active && active_in(report.view) >= observed.genesis.quorum());
    let finding = |(view, reports): (&View, &Vec<&ReplicaReport>)| {
        let primary = observed.genesis.primary(*view);
        let missing: Vec<String> = reports.iter().filter_map(|report| waiting_for(observed, report)).take(1).collect();
        let message = format!(
            "{} cannot yet enter view {view}, whose primary is replica {primary}{}: {}",
            name_replicas(reports.iter().map(|report| report.replica)),
            observed.status_suffix(primary),
            missing.join("")
        );
        let action = match reports.first().and_then(|report| report.condition.awaited) {
            Some(Awaited::ViewChanges(_)) => {
                "A view change needs a quorum: bring back missing replicas and check the connections between replicas"
            }
            _ => {
                "Wait for the timeout: the next view has a different primary. If views keep changing, check the network \
                 between replicas"
            }
        };
        match has_active_quorum {
            true => Finding::warning("ViewChange", reports.first().map(|report| report.replica.0), message, action),
            false => Finding::critical("ViewChange", None, message, action),
        }
    };
    wanted.iter().map(finding).collect()
}

/// Reports the overdue request that has waited longest for the primary to order it.
fn overdue_request(observed: &Observation) -> Option<Finding> {
    let late = |report: &&ReplicaReport| report.condition.owed > MIN_OVERDUE_MS.max(report.condition.timeout.saturating_mul(2));
    let worst = observed.reports.values().filter(late).max_by_key(|report| report.condition.owed)?;
    let (id, view) = (worst.replica, worst.view);
    let primary = observed.genesis.primary(view);
    let missing = waiting_for(observed, worst).unwrap_or_else(|| "the replica does not report what it is waiting for".to_owned());
    let message = format!(
        "replica {id} has waited {} for a request to be ordered in view {view}, whose primary is replica {primary}{}: {missing}",
        format_seconds(worst.condition.owed),
        observed.status_suffix(primary)
    );
    let action = match observed.voters().len() < observed.genesis.quorum() {
        true => "Bring back a quorum: waiting requests are then ordered, or retransmitted by their clients",
        false => {
            "Wait for the primary to be replaced. If this persists, check the network and the replicas' load (pbft_queue_length)"
        }
    };
    // One replica may only be slow, or lying.
    let waiting = observed.reports.values().filter(late).map(|report| report.replica).collect();
    let finding = if observed.needs_any_of(&waiting) { Finding::critical } else { Finding::warning };
    Some(finding("RequestOwed", None, message, action))
}

/// Reports each primary that a replica suspects.
fn suspected(observed: &Observation) -> Vec<Finding> {
    let mut by_view: BTreeMap<View, Vec<&ReplicaReport>> = BTreeMap::new();
    for report in observed.reports.values().filter(|report| report.active && report.condition.suspicion.is_some()) {
        by_view.entry(report.view).or_default().push(report);
    }
    let finding = |(view, reports): (View, Vec<&ReplicaReport>)| {
        let primary = observed.genesis.primary(view);
        let why = reports.first().and_then(|report| report.condition.suspicion.as_deref()).unwrap_or_default();
        let who: Vec<ReplicaId> = reports.iter().map(|report| report.replica).collect();
        let message = format!(
            "replica {primary}, the primary of view {view}, is suspected by {}: {}; it is replaced once {} replicas suspect it",
            name_replicas(who),
            why.escape_debug(),
            observed.genesis.weak_quorum()
        );
        Finding::warning(
            "Suspected",
            Some(primary.0),
            message,
            "Check the primary's load and its connections to the replicas that suspect it",
        )
    };
    by_view.into_iter().map(finding).collect()
}

/// Describes what a replica needs in order to make progress, and its most relevant running timer.
fn waiting_for(observed: &Observation, report: &ReplicaReport) -> Option<String> {
    let quorum = observed.genesis.quorum();
    let missing = match report.condition.awaited? {
        Awaited::ViewChanges(received) => format!("{received} of {quorum} VIEW-CHANGEs received"),
        Awaited::NewView => "the primary's NEW-VIEW has not arrived".to_owned(),
        Awaited::PrePrepare(sequence) => format!("the primary has not proposed sequence number {sequence}"),
        Awaited::Batch(sequence) => format!("the batch for sequence number {sequence} is missing"),
        Awaited::Time(sequence) => {
            format!("the time proposed for sequence number {sequence} is too far ahead of replica {}'s clock", report.replica)
        }
        Awaited::Prepares(sequence, received) => {
            format!("sequence number {sequence} has {received} of {quorum} PREPAREs, counting the proposal")
        }
        Awaited::Commits(sequence, received) => format!("sequence number {sequence} has {received} of {quorum} COMMITs"),
        Awaited::Checkpoints(sequence, received) => {
            format!("the checkpoint at {sequence} has {received} of {quorum} CHECKPOINTs that match")
        }
    };
    let decisive = ["pace", "resend"];
    let timer = decisive.iter().find_map(|name| report.condition.timers.iter().find(|(timer, _)| timer == name));
    let timer = timer.map(|(name, left)| format!("; the timer {name} expires in {}", format_seconds(*left)));
    Some(missing + &timer.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy, without};
    use super::*;

    fn wants(observed: &mut Observation, id: u32, view: u64, awaited: Awaited) {
        let report = observed.reports.get_mut(&ReplicaId(id)).unwrap();
        (report.view, report.active) = (View(view), false);
        report.condition.awaited = Some(awaited);
        report.condition.timers = vec![("resend".to_owned(), 100), ("pace".to_owned(), 1_250)];
    }

    #[test]
    fn a_view_change_names_the_primary_and_what_is_missing() {
        let mut stuck = without(&[1, 3]);
        wants(&mut stuck, 0, 5, Awaited::ViewChanges(2));
        wants(&mut stuck, 2, 5, Awaited::ViewChanges(2));
        let found = find(&stuck);
        assert_eq!(codes(&found), [("ViewChange", None)]);
        let expected = "replicas 0 and 2 cannot yet enter view 5, whose primary is replica 1 (does not answer): 2 of 3 \
            VIEW-CHANGEs received; the timer pace expires in 1.2 s";
        assert_eq!(found[0].message, expected);
        let mut alone = healthy();
        wants(&mut alone, 3, 1, Awaited::ViewChanges(1));
        let found = find(&alone);
        assert_eq!(codes(&found), [("ViewChange", Some(3))], "the other replicas continue without it");
        assert_eq!(found[0].severity, super::super::finding::Severity::Warning);
    }

    #[test]
    fn an_overdue_request_names_the_missing_votes() {
        let mut observed = without(&[2, 3]);
        let condition = &mut observed.reports.get_mut(&ReplicaId(1)).unwrap().condition;
        (condition.owed, condition.timeout) = (12_340, 500);
        condition.awaited = Some(Awaited::Commits(pbft_message::SequenceNumber(17), 2));
        let found = find(&observed);
        assert_eq!(codes(&found), [("RequestOwed", None)]);
        assert_eq!(found[0].severity, super::super::finding::Severity::Critical);
        let mut alone = healthy();
        alone.reports.get_mut(&ReplicaId(1)).unwrap().condition.owed = 12_340;
        assert_eq!(find(&alone)[0].severity, super::super::finding::Severity::Warning, "the others order requests");
        assert!(found[0].message.contains("12.3 s") && found[0].message.contains("number 17 has 2 of 3 COMMITs"), "{found:?}");
        observed.reports.get_mut(&ReplicaId(1)).unwrap().condition.owed = 900;
        assert_eq!(find(&observed), []);
    }

    #[test]
    fn a_suspicion_names_who_suspects_whom() {
        let mut observed = healthy();
        observed.reports.get_mut(&ReplicaId(3)).unwrap().condition.suspicion = Some("the primary is silent".to_owned());
        let found = find(&observed);
        assert_eq!(codes(&found), [("Suspected", Some(0))]);
        assert!(found[0].message.contains("suspected by replica 3"));
    }
}
