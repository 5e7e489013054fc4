//! The open round: it counts the replicas' reports, and decides what becomes of it.
//!
//! Any quorum has f + 1 correct replicas. If their program gives one outcome in time, they confirm it before a quorum can abandon it.

use super::caller::Caller;
use super::queue::Share;
use super::step::Kind;
use pbft_crypto::Digest;
use pbft_message::call::OUTCOMES_DIFFER;
use pbft_message::round::{Failure, Part, ReportBody};
use pbft_message::{Epoch, Genesis, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Round {
    pub number: u64,
    pub epoch: Epoch,
    /// The time that the program sees, in microseconds since 1970.
    pub time: u64,
    pub kind: Kind,
    pub shares: Vec<Share>,
    /// The names of the accounts when it was opened. The policy may change before a replica runs it.
    pub accounts: Vec<String>,
    /// Whether its only call is that of a switch to another version.
    pub is_upgrade: bool,
    pub limit_micros: u64,
    pub tally: Tally,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// Each replica's first report of a run.
    pub runs: BTreeMap<ReplicaId, ReportedRun>,
    pub late: BTreeSet<ReplicaId>,
    pub lacking: BTreeSet<ReplicaId>,
    /// The outcome that f + 1 replicas have reported.
    pub confirmed: Option<Digest>,
    /// The first parts that came with reports, and the further parts of the confirmed outcome, each with its sender.
    parts: BTreeMap<Digest, (ReplicaId, Part)>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ReportedRun {
    pub outcome: Result<Digest, Failure>,
    micros: u64,
}

/// The end of a round.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The log holds this confirmed outcome.
    Apply(Vec<u8>),
    /// The round has no effect. A call that is alone in it gets this refusal.
    Abandon(&'static str),
    /// A correct replica has found the time too old. No call is to blame.
    Reopen,
}

/// The effect that a round has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// All calls have their results, and the state has all of the program's writes.
    Whole,
    /// A call's writes were refused or its timer was withdrawn, so only this many calls have results. The others may have seen those writes.
    Partial(usize),
    /// The outcome passed a limit, and had no effect.
    OverLimit,
    /// There was no outcome.
    Failed,
    /// The calls run again with a later time.
    Reopened,
}

impl Round {
    pub fn calls(&self) -> usize {
        self.shares.iter().map(|share| share.calls).sum()
    }

    /// The caller of all its calls, if they have the same.
    pub fn only_caller(&self) -> Option<Caller> {
        let (first, others) = self.shares.split_first()?;
        others.iter().all(|share| share.caller == first.caller).then_some(first.caller)
    }

    /// The time that the round took. Liars cannot raise it above that of a correct replica.
    pub fn micros(&self, members: &Genesis) -> u64 {
        let mut times = Vec::from_iter(self.tally.runs.values().map(|run| run.micros));
        times.sort_unstable();
        times.into_iter().rev().nth(members.max_faulty()).unwrap_or(0).min(self.limit_micros)
    }

    /// Counts a report.
    pub fn count(&mut self, replica: ReplicaId, report: ReportBody, members: &Genesis) {
        let tally = &mut self.tally;
        match report {
            ReportBody::Ran { .. } if tally.runs.contains_key(&replica) => {}
            ReportBody::Ran { outcome, micros, part } => {
                tally.runs.insert(replica, ReportedRun { outcome, micros });
                let Ok(digest) = outcome else { return };
                if tally.runs.values().filter(|run| run.outcome == outcome).count() >= members.weak_quorum() {
                    tally.confirmed.get_or_insert(digest);
                }
                if let Some(part) = part {
                    self.keep(digest, replica, part);
                }
            }
            ReportBody::Supplies(part) => {
                if let Some(missing) = tally.missing_part() {
                    self.keep(missing, replica, part);
                }
            }
            ReportBody::Late => _ = tally.late.insert(replica),
            ReportBody::Lacks if tally.confirmed.is_some() => _ = tally.lacking.insert(replica),
            ReportBody::Lacks => {}
        }
    }

    fn keep(&mut self, digest: Digest, sender: ReplicaId, part: Part) {
        if !self.tally.parts.contains_key(&digest) && part.digest(self.number) == digest {
            self.tally.parts.insert(digest, (sender, part));
        }
    }

    /// The end of the round, if the reports settle it. A round that takes more than `slow_micros` is charged to its caller.
    pub fn decide(&self, members: &Genesis, slow_micros: u64) -> Option<Decision> {
        let tally = &self.tally;
        let has_quorum = tally.runs.len() >= members.quorum();
        if tally.missing_part().is_some() {
            return (tally.lacking.len() >= members.quorum()).then_some(Decision::Abandon(OUTCOMES_DIFFER));
        }
        if tally.confirmed.is_some() {
            // Among only f + 1 reports, a liar could hide that its friend's call was slow.
            let is_disputed = self.micros(members) <= slow_micros && tally.runs.values().any(|run| run.micros > slow_micros);
            let outcome = || Vec::from_iter(tally.confirmed_parts().map(|(_, part)| &*part.bytes)).concat();
            return (has_quorum || !is_disputed).then(|| Decision::Apply(outcome()));
        }
        if has_quorum {
            return Some(Decision::Abandon(tally.reason(members)));
        }
        // With the reports of a quorum, the certified clock has reached that of a correct replica.
        let reporters = members.replica_ids().filter(|id| tally.runs.contains_key(id) || tally.late.contains(id));
        (tally.late.len() >= members.weak_quorum() && reporters.count() >= members.quorum()).then_some(Decision::Reopen)
    }
}

impl Tally {
    /// The digest of the first part of the confirmed outcome that the log lacks.
    pub fn missing_part(&self) -> Option<Digest> {
        self.confirmed_parts().last().map_or(self.confirmed, |(_, last)| last.next)
    }

    /// The parts of the confirmed outcome that the log holds, in order, each with its sender.
    pub fn confirmed_parts(&self) -> impl Iterator<Item = &(ReplicaId, Part)> {
        let first = self.confirmed.and_then(|digest| self.parts.get(&digest));
        std::iter::successors(first, |(_, part)| self.parts.get(&part.next?))
    }

    /// The commonest failure if a correct replica had one, and otherwise that the outcomes differ.
    fn reason(&self, members: &Genesis) -> &'static str {
        let failures = Vec::from_iter(self.runs.values().filter_map(|run| run.outcome.err()));
        let commonest = failures.iter().max_by_key(|kind| failures.iter().filter(|other| other == kind).count());
        commonest.filter(|_| failures.len() >= members.weak_quorum()).map_or(OUTCOMES_DIFFER, |failure| failure.refusal())
    }
}
