//! The input to `pbft doctor`'s checks, and helpers for reading replica reports.

use super::paths::Path;
use crate::diagnosis::observer::{EarlierLiar, MAX_SILENCE_MS, Programs, accused};
use pbft_crypto::Digest;
use pbft_message::{
    Epoch, Genesis, Lie, LinkReport, MAX_EPOCH, PeerReport, ReplicaId, ReplicaReport, SequenceNumber, TimeoutReport,
};
use pbft_network::DialProblem;
use pbft_services::kv::AccountStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The advice if more than f replicas may be faulty.
pub(super) const FORK_ADVICE: &str = "Change no replica's data yet. Keep a copy of every data/ directory, and compare them with \
    pbft audit, which names the replicas that signed both versions";

/// One observation of a cluster: the replicas' unverified reports and this client's connection errors.
#[derive(Clone, Debug)]
pub struct Observation {
    /// The members and parameters of the current epoch.
    pub genesis: Arc<Genesis>,
    /// This client's address for each replica, indexed by replica id.
    pub(crate) addresses: Vec<String>,
    /// Reports of the replicas that answered.
    pub reports: BTreeMap<ReplicaId, ReplicaReport>,
    /// Link reports of the replicas that gave one.
    pub(crate) links: BTreeMap<ReplicaId, LinkReport>,
    pub(crate) timeouts: BTreeMap<ReplicaId, TimeoutReport>,
    /// The quota of the current epoch, if the service has one.
    pub(crate) quota: Option<u64>,
    /// The bytes that count towards it, according to each replica that answered.
    pub(crate) used_bytes: BTreeMap<ReplicaId, u64>,
    /// The number of accounts that may write every key, according to each replica that answered.
    pub(crate) unrestricted_accounts: BTreeMap<ReplicaId, u64>,
    /// The accounts, according to each replica that answered.
    pub(crate) accounts: BTreeMap<ReplicaId, Vec<AccountStatus>>,
    /// Whether the home is a client's, and not an operator's or a replica's.
    pub(crate) uses_data: bool,
    /// The ids of the posted proposals.
    pub(crate) pending_proposals: Vec<Digest>,
    pub(crate) programs: Programs,
    /// The version of Landlock that confines the program of each replica that answered, or 0 if there is none.
    pub(crate) landlock_versions: BTreeMap<ReplicaId, u32>,
    /// This machine's clock, in microseconds since 1970.
    pub(crate) own_clock: u64,
    pub(crate) epoch: Epoch,
    pub(crate) store_version: u32,
    /// The agreed time of the last batch, according to each replica that answered.
    pub(crate) agreed_times: BTreeMap<ReplicaId, u64>,
    /// The reason for each failed connection from this client.
    pub(crate) problems: BTreeMap<ReplicaId, DialProblem>,
    /// The way to each replica that this client is not connected to.
    pub(super) paths: BTreeMap<ReplicaId, Path>,
    /// A sentence for each of this client's routes that has no effect.
    pub(crate) unused_routes: Vec<String>,
    /// The faults that verified evidence proves.
    pub(crate) lies: BTreeSet<Lie>,
    /// The keys that have lied and left.
    pub(crate) earlier_liars: Vec<EarlierLiar>,
    /// The replicas that answered from an earlier epoch.
    pub(crate) outdated: BTreeSet<ReplicaId>,
    /// The replica whose view this is, if it is not a client's.
    pub(crate) seen_by: Option<ReplicaId>,
}

impl Observation {
    /// Sets aside what the replicas that have not entered the epoch, which began at `start`, say about the others. Their ids and
    /// keys are out of date.
    pub(super) fn set_aside_earlier_epochs(&mut self, start: SequenceNumber) {
        let is_outdated = |report: &ReplicaReport| report.stable_checkpoint < start && unready_reason(report) != "starting";
        for report in self.reports.values_mut().filter(|report| is_outdated(report)) {
            self.outdated.insert(report.replica);
            self.links.remove(&report.replica);
            report.condition.peers.clear();
            report.condition.owed = 0;
            report.condition.suspicion = None;
            report.condition.awaited = None;
        }
    }

    /// The address at which a replica is dialled, with the protocol if this client has no connection to it.
    pub(crate) fn address(&self, replica: ReplicaId) -> String {
        match self.paths.get(&replica) {
            Some(path) => path.link.route.to_string(),
            None => self.addresses.get(replica.0 as usize).cloned().unwrap_or_default(),
        }
    }

    /// The highest value that f + 1 replicas claim, so that a correct one does. A replica's home trusts its own replica.
    pub(crate) fn supported(&self, claims: &BTreeMap<ReplicaId, u64>) -> Option<u64> {
        let mut claims: Vec<u64> = claims.values().copied().collect();
        claims.sort_unstable();
        let untrusted = if self.seen_by.is_some() { 0 } else { self.genesis.max_faulty() };
        claims.into_iter().rev().nth(untrusted)
    }

    /// The replicas that gave no report.
    pub(crate) fn missing(&self) -> impl Iterator<Item = ReplicaId> {
        self.genesis.replica_ids().filter(|id| !self.reports.contains_key(id))
    }

    /// The replicas whose reports came through other replicas, because this client has no connection to them.
    pub(super) fn relayed(&self) -> BTreeSet<ReplicaId> {
        self.paths.keys().copied().filter(|id| self.reports.contains_key(id)).collect()
    }

    /// The number of replicas that gave a report over a connection of this client.
    pub(super) fn direct_reports(&self) -> usize {
        self.reports.len().saturating_sub(self.relayed().len())
    }

    /// The replicas that report that they vote.
    pub(crate) fn voters(&self) -> BTreeSet<ReplicaId> {
        let current = self.reports.iter().filter(|(id, _)| !self.outdated.contains(id));
        current.filter(|(_, report)| is_voting(report)).map(|(id, _)| *id).collect()
    }

    /// The replicas that will vote once a quorum has reported their earlier votes.
    pub(crate) fn recovering(&self) -> BTreeSet<ReplicaId> {
        let current = self.reports.iter().filter(|(id, _)| !self.outdated.contains(id));
        current.filter(|(_, report)| non_voting_reason(report) == "recovering").map(|(id, _)| *id).collect()
    }

    /// The replicas that gave no report but may still be voting: other replicas hear from them, or the connection problem may be
    /// on the side of the observing client or replica.
    pub(crate) fn undetermined(&self) -> BTreeSet<ReplicaId> {
        self.missing()
            .filter(|id| {
                let may_be_local = self.problems.get(id).is_some_and(may_be_client_side) || self.may_be_blocked(*id);
                self.seen_by.is_some() || !self.heard_by(*id).is_empty() || may_be_local
            })
            .collect()
    }

    /// Whether only this client's network may keep a replica from answering: its machine does not say that the port is closed, and
    /// too few others answer to have a correct witness.
    pub(super) fn may_be_blocked(&self, replica: ReplicaId) -> bool {
        let is_silent = |path: &Path| !path.is_port_closed && !path.link.problem.as_ref().is_some_and(may_be_client_side);
        self.reports.len() <= self.genesis.max_faulty() && self.paths.get(&replica).is_some_and(is_silent)
    }

    /// Whether too few replicas vote even if the recovering and undetermined ones are counted.
    pub(super) fn has_lost_quorum(&self) -> bool {
        self.needs_any_of(&BTreeSet::new())
    }

    /// Whether the other replicas would be no quorum without these.
    pub(super) fn needs_any_of(&self, replicas: &BTreeSet<ReplicaId>) -> bool {
        let possible: BTreeSet<ReplicaId> = [self.voters(), self.recovering(), self.undetermined()].into_iter().flatten().collect();
        possible.difference(replicas).count() < self.genesis.quorum()
    }

    /// Whether anything suggests that more than f replicas are faulty. A certified state may then be a false one.
    pub(super) fn suspects_fork(&self) -> bool {
        self.reports.values().any(has_conflicting_certificates)
            || self.proven_faulty().len() > self.genesis.max_faulty()
            || self.differing_states().is_some_and(|states| states.smaller.len() > self.genesis.max_faulty())
    }

    /// Two groups of replicas that report different states at one stable checkpoint.
    pub(super) fn differing_states(&self) -> Option<DifferingStates> {
        let mut checkpoints: BTreeMap<SequenceNumber, BTreeMap<Digest, Vec<ReplicaId>>> = BTreeMap::new();
        for report in self.reports.values() {
            checkpoints.entry(report.stable_checkpoint).or_default().entry(report.state_root).or_default().push(report.replica);
        }
        let (sequence, roots) = checkpoints.into_iter().find(|(_, roots)| roots.len() > 1)?;
        let mut groups: Vec<Vec<ReplicaId>> = roots.into_values().collect();
        groups.sort_by_key(Vec::len);
        let larger = groups.pop()?;
        Some(DifferingStates { sequence, smaller: groups.pop()?, larger })
    }

    /// Completes advice that ends in a membership change, which only a quorum can order.
    pub(super) fn advise_change(&self, advice: &str) -> String {
        if self.genesis.operators.is_empty() || self.epoch.0 >= MAX_EPOCH {
            format!("{advice}. This cluster can make no such change, so it needs a successor first (pbft recover)")
        } else if self.has_lost_quorum() {
            format!("{advice}, which needs a quorum first")
        } else {
            advice.to_owned()
        }
    }

    /// The observing replica, if it hears from too few peers to form a quorum with them.
    pub(crate) fn cut_off_observer(&self) -> Option<ReplicaId> {
        self.seen_by.filter(|_| self.reports.len() < self.genesis.quorum())
    }

    /// The replicas that are connected to `replica` and have heard from it recently.
    pub(crate) fn heard_by(&self, replica: ReplicaId) -> Vec<ReplicaId> {
        let hears_it =
            |peer: &PeerReport| peer.replica == replica && peer.up && peer.silent.is_some_and(|silent| silent < MAX_SILENCE_MS);
        let hearing = self.reports.values().filter(|report| report.condition.peers.iter().any(hears_it));
        hearing.map(|report| report.replica).collect()
    }

    /// Whether neither this client nor any reporting replica hears from `replica`.
    pub(crate) fn is_down(&self, replica: ReplicaId) -> bool {
        !self.reports.contains_key(&replica) && self.heard_by(replica).is_empty()
    }

    /// The replicas accused by verified evidence.
    pub(crate) fn proven_faulty(&self) -> BTreeSet<ReplicaId> {
        accused(&self.lies)
    }

    /// Whether the replica is a learner or has halted, so that neither a restart nor a repair restores its vote.
    pub(crate) fn never_votes_again(&self, replica: ReplicaId) -> bool {
        self.reports
            .get(&replica)
            .is_some_and(|report| matches!(non_voting_reason(report), "learner" | "halted") && !is_repairable(report))
    }

    /// A note in parentheses to print after the id of an unhealthy replica. Empty for a healthy one.
    pub(crate) fn status_suffix(&self, replica: ReplicaId) -> &'static str {
        match self.reports.get(&replica) {
            None => " (does not answer)",
            Some(report) if non_voting_reason(report) == "learner" => " (a learner)",
            Some(_) if self.outdated.contains(&replica) => " (in an earlier epoch)",
            Some(report) if is_repairable(report) && !self.suspects_fork() => " (stopped voting, and needs pbftd repair)",
            Some(report) if non_voting_reason(report) == "halted" => " (stopped voting)",
            Some(report) if unready_reason(report) == "disk_full" => " (its disk is full)",
            Some(report) if unready_reason(report) == "still" => " (stalled)",
            Some(report) if unready_reason(report) == "slow_signer" => " (its signer is slow)",
            Some(report) if !is_voting(report) => " (not voting)",
            Some(_) if self.proven_faulty().contains(&replica) => " (proven faulty)",
            Some(_) => "",
        }
    }
}

/// The two largest groups of replicas that disagree on the state at a stable checkpoint.
pub(super) struct DifferingStates {
    pub sequence: SequenceNumber,
    pub smaller: Vec<ReplicaId>,
    pub larger: Vec<ReplicaId>,
}

/// Whether a connection problem may be caused by this client's configuration or keys.
const fn may_be_client_side(problem: &DialProblem) -> bool {
    matches!(
        problem,
        DialProblem::WrongKey
            | DialProblem::Hello
            | DialProblem::Refused
            | DialProblem::Version
            | DialProblem::Unresolved
            | DialProblem::NoRoom
    )
}

/// The name of the reason why a replica is not ready. Empty if it is ready.
pub(crate) fn unready_reason(report: &ReplicaReport) -> &str {
    report.condition.unready.as_ref().map_or("", |(name, _)| name)
}

/// The replica's explanation of why it is not ready, escaped because it is untrusted.
pub(crate) fn unready_message(report: &ReplicaReport) -> String {
    report.condition.unready.as_ref().map(|(_, words)| words.escape_debug().to_string()).unwrap_or_default()
}

/// Whether a replica reports that it signs votes. Before taking a vote away, use [`able_voters`](crate::diagnosis::voters::able_voters) instead.
pub fn is_voting(report: &ReplicaReport) -> bool {
    report.condition.silence.is_none() && !["starting", "disk_full", "still"].contains(&unready_reason(report))
}

/// Whether a replica reports that it reaches no quorum of voting peers.
pub(crate) fn is_cut_off(report: &ReplicaReport) -> bool {
    unready_reason(report) == "no_quorum"
}

/// Whether a replica is fetching a state. Its reason for being unready may be another.
pub fn is_fetching_state(report: &ReplicaReport) -> bool {
    report.condition.transferring.is_some() || matches!(unready_reason(report), "transferring" | "damaged")
}

/// Whether a replica has halted because two valid certificates contradict each other.
fn has_conflicting_certificates(report: &ReplicaReport) -> bool {
    report.alarm.as_ref().is_some_and(|alarm| alarm.contains("certificates contradict each other"))
}

/// Whether a repair ends a replica's halt. The released report has only the alarm's text.
fn is_repairable(report: &ReplicaReport) -> bool {
    non_voting_reason(report) == "halted" && report.alarm.as_ref().is_some_and(|alarm| alarm.contains("pbftd repair"))
}

/// The name of the reason why a replica does not vote. Empty if it reports none.
pub fn non_voting_reason(report: &ReplicaReport) -> &str {
    report.condition.silence.as_deref().unwrap_or_default()
}

/// Formats ids as "replica 1", "replicas 1 and 3" or "replicas 0, 1 and 3".
pub fn name_replicas(ids: impl IntoIterator<Item = ReplicaId>) -> String {
    let names: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    match names.split_last() {
        None => "no replica".to_owned(),
        Some((last, [])) => format!("replica {last}"),
        Some((last, others)) => format!("replicas {} and {last}", others.join(", ")),
    }
}

/// Formats milliseconds as seconds with one decimal, such as "1.2 s".
pub(crate) fn format_seconds(milliseconds: u64) -> String {
    format!("{}.{} s", milliseconds / 1000, milliseconds % 1000 / 100)
}
