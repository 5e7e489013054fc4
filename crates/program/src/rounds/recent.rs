//! The rounds that have ended lately, and the incidents among them. None of this is replicated state.

use super::round::{Effect, Round};
use pbft_crypto::Digest;
use pbft_message::round::Failure;
use pbft_message::{Claim, ClientId, Incident, ReplicaId};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A slower replica's report still counts for an incident this many rounds later.
const MAX_ROUNDS: usize = 16;
/// The most incidents of refused calls, and the most of differing reports. A liar's reports thus cannot displace a refusal.
const MAX_INCIDENTS: usize = 16;
const MAX_CALLERS: usize = 4;
/// An outcome of at most this size travels in every report, which then is still small enough to be timed (R18).
pub(crate) const SMALL_OUTCOME_BYTES: usize = 640;

#[derive(Debug, Default)]
pub(crate) struct Recent {
    rounds: VecDeque<EndedRound>,
    pub incidents: VecDeque<Incident>,
    /// The rounds of the incidents that are not in the log yet.
    unannounced: BTreeSet<u64>,
    /// The replicas whose reports confirmed the last outcome.
    pub confirmers: Vec<ReplicaId>,
    /// The replica that sent the last large outcome.
    pub supplier: Option<ReplicaId>,
}

#[derive(Debug)]
struct EndedRound {
    number: u64,
    time: u64,
    callers: Vec<ClientId>,
    is_refused: bool,
    outcomes: BTreeMap<ReplicaId, Result<Digest, Failure>>,
    confirmed: Option<Digest>,
    /// The revision after it, if the confirmed outcome took effect as a whole.
    revision: Option<u64>,
}

impl Recent {
    pub fn add(&mut self, round: &Round, clients: &[ClientId], effect: Effect, revision: u64) {
        let tally = &round.tally;
        let outcomes = BTreeMap::from_iter(tally.runs.iter().map(|(replica, run)| (*replica, run.outcome)));
        let confirmed = tally.confirmed.filter(|_| effect != Effect::Failed);
        self.confirmers = outcomes.iter().filter(|(_, outcome)| confirmed.map(Ok) == Some(**outcome)).map(|(id, _)| *id).collect();
        if let Some((sender, part)) = tally.confirmed_parts().last()
            && (part.bytes.len() > SMALL_OUTCOME_BYTES || tally.confirmed_parts().count() > 1)
        {
            self.supplier = Some(*sender);
        }
        let mut callers = Vec::new();
        for client in clients {
            if callers.len() < MAX_CALLERS && !callers.contains(client) {
                callers.push(*client);
            }
        }
        if self.rounds.len() == MAX_ROUNDS {
            self.rounds.pop_front();
        }
        self.rounds.push_back(EndedRound {
            number: round.number,
            time: round.time,
            callers,
            is_refused: effect == Effect::Failed && round.calls() == 1,
            outcomes,
            confirmed,
            revision: (effect == Effect::Whole).then_some(revision),
        });
        self.review(round.number);
    }

    /// Adds a replica's outcome to a round that has ended.
    pub fn add_outcome(&mut self, number: u64, replica: ReplicaId, outcome: Result<Digest, Failure>) {
        let Some(round) = self.rounds.iter_mut().rfind(|round| round.number == number) else { return };
        if let Entry::Vacant(place) = round.outcomes.entry(replica) {
            place.insert(outcome);
            self.review(number);
        }
    }

    /// The revision that is exactly the effect of this outcome of a round, if there is one.
    pub fn revision_after(&self, number: u64, outcome: Digest) -> Option<u64> {
        self.rounds.iter().rfind(|round| round.number == number && round.confirmed == Some(outcome))?.revision
    }

    /// Forgets the rounds, because the state has been replaced.
    pub fn forget_rounds(&mut self) {
        self.rounds.clear();
    }

    /// The incidents since the last call.
    pub fn take_new_incidents(&mut self) -> Vec<Incident> {
        let rounds = std::mem::take(&mut self.unannounced);
        self.incidents.iter().filter(|incident| rounds.contains(&incident.round)).cloned().collect()
    }

    /// Adds or updates the incident of a round, if it has one.
    fn review(&mut self, number: u64) {
        let Some(incident) = self.rounds.iter().rfind(|round| round.number == number).and_then(EndedRound::incident) else {
            return;
        };
        if let Some(known) = self.incidents.iter_mut().find(|known| known.round == number) {
            *known = incident;
            return;
        }
        let is_alike = |other: &Incident| other.is_refused == incident.is_refused;
        if self.incidents.iter().filter(|other| is_alike(other)).count() >= MAX_INCIDENTS
            && let Some(oldest) = self.incidents.iter().position(is_alike)
            && let Some(dropped) = self.incidents.remove(oldest)
        {
            self.unannounced.remove(&dropped.round);
        }
        self.unannounced.insert(number);
        self.incidents.push_back(incident);
    }
}

impl EndedRound {
    /// Several calls that fail everywhere are no incident yet, because smaller rounds will find the cause.
    fn incident(&self) -> Option<Incident> {
        let first_outcome = self.outcomes.values().find(|outcome| outcome.is_ok());
        let differ = first_outcome.is_some_and(|first| self.outcomes.values().any(|outcome| outcome != first));
        if !self.is_refused && !differ {
            return None;
        }
        let mut others = BTreeMap::new();
        let mut claims = Vec::new();
        for (replica, outcome) in &self.outcomes {
            let next = (others.len() as u32).saturating_add(1);
            let claim = match *outcome {
                Ok(digest) if self.confirmed == Some(digest) => Claim::Confirmed,
                Ok(digest) => Claim::Other(*others.entry(digest).or_insert(next)),
                Err(failure) => Claim::Failed(failure),
            };
            claims.push((*replica, claim));
        }
        Some(Incident { round: self.number, time: self.time, callers: self.callers.clone(), is_refused: self.is_refused, claims })
    }
}
