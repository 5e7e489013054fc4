//! Computes the store's results for the reference model.
//!
//! The oracle runs real stores, and checks each of their results against the [`Model`] and the [`Deadlines`]. It also checks each
//! expiry against the promise of R25, in the time of the correct replicas.

mod access;
mod floors;
mod register;

use super::deadlines::{Deadlines, SECOND};
use super::model::Model;
use super::pair::StorePair;
use crate::checks::invariant::Invariant;
use crate::checks::situation::{Situation, Situations};
use crate::checks::verdict::Verdict;
use crate::genesis::{AUDITOR, client_entry};
use pbft_message::{ClientId, Configuration, SequenceNumber, ServiceSettings, codec};
use pbft_protocol::service::{Clock, ClockReading, Context, OnDisk, Queries, Quota, Service};
use pbft_services::kv::{
    Command, Cursor, Invocation, KvError, KvResult, LeaseId, Operation, Query, Refusal, Response, ResponseBody, StoreError,
};
use std::collections::BTreeMap;

/// The number of batches after which a store is reopened.
const REOPEN_INTERVAL: u64 = 16;
/// Maximum number of steps in which the history is compacted at the end of a run.
const MAX_COMPACTIONS: usize = 16;

pub struct Oracle {
    pub model: Model,
    stores: StorePair,
    /// For each lease, the time on a correct replica's clock before which it must not expire.
    promised: BTreeMap<LeaseId, u64>,
    deadlines: Deadlines,
    /// The latest reading of any correct replica's clock.
    clock: u64,
    /// The batch that is running.
    sequence: SequenceNumber,
    /// The client in whose name the oracle sends its own commands.
    observer: ClientId,
    /// Whether a refused change of the policy has left a debt of work. The model does not follow debts.
    may_be_busy: bool,
    verdict: Verdict,
    situations: Situations,
}

impl Oracle {
    pub fn new(configuration: &Configuration, verdict: Verdict, situations: Situations) -> Self {
        let mut oracle = Self {
            model: Model::new(),
            stores: StorePair::new(&configuration.genesis().service, verdict.clone(), situations.clone()),
            promised: BTreeMap::new(),
            deadlines: Deadlines::new(situations.clone()),
            clock: 0,
            sequence: SequenceNumber::GENESIS,
            may_be_busy: false,
            observer: client_entry(AUDITOR).signing_key,
            verdict,
            situations,
        };
        oracle.configure(configuration.service_settings());
        oracle.admit_founders(configuration.genesis());
        oracle
    }

    pub fn configure(&mut self, settings: ServiceSettings) {
        self.stores.call(|store| store.set_version(settings.version));
        self.stores.call(|store| store.set_quota(settings.quota_bytes));
        self.model.configure(settings);
        self.deadlines.ignores_short_gaps = settings.version >= 4;
    }

    pub fn has_leases(&self) -> bool {
        !self.promised.is_empty()
    }

    /// Starts a batch with its proposed and its agreed time. `clock` is the latest reading of any correct replica's clock.
    pub fn begin_batch(&mut self, sequence: SequenceNumber, proposed: u64, agreed: u64, clock: u64) {
        self.check_next_report();
        // Most migrations would end between two of the usual reopenings.
        let is_migrating = self.stores.call(|store| store.unmigrated_entries() > 0);
        if is_migrating || sequence.0.is_multiple_of(REOPEN_INTERVAL) {
            self.stores.reopen();
            let events = Query::Events(Cursor {
                revision: self.model.revision().saturating_sub(20).max(self.model.floor().oldest_event),
                index: 0,
            });
            self.stores.call(|store| store.query(self.observer, &events.encode(), &mut 0));
        }
        self.stores.call(|store| store.observe_clock(ClockReading::Proposal { sequence, clock: proposed, agreed }));
        self.clock = clock;
        self.sequence = sequence;
        if self.model.version() >= 3 {
            self.deadlines.begin_proposal(sequence, proposed);
        } else {
            self.deadlines.batch_time = agreed;
        }
        // A switch of the version may have made zones.
        self.follow_floors();
    }

    fn check_next_report(&mut self) {
        let found = self.stores.call(|store| store.next_deadline());
        let expected = self.deadlines.next_report();
        // Reports also drive the upkeep of the map.
        let may_be_upkeep = self.model.version() >= 3 && found == Some(0);
        self.verdict.expect(found == expected || may_be_upkeep, Invariant::LeasesExpire, || {
            format!("the store wants clock reports from {found:?}; the model from {expected:?}")
        });
    }

    /// Stops recording the situations that count only if a cluster reaches them.
    pub fn leave_cluster(&mut self) {
        self.situations = Situations::default();
    }

    pub fn observe_report(&mut self, report: ClockReading) {
        self.stores.call(|store| store.observe_clock(report));
        self.deadlines.observe(report);
    }

    /// Passes the certified clock to the store, and checks that exactly the due leases expire.
    pub fn advance_clock(&mut self, certified: u64, time: u64) {
        self.stores.call(|store| store.advance_clock(certified, time));
        let expired = self.deadlines.advance(certified);
        for id in self.promised.keys().copied().collect::<Vec<_>>() {
            match (self.has_ended(id, time), expired.contains(&id)) {
                (true, false) => {
                    self.verdict.fail(Invariant::LeasesLast, || format!("lease {id} expires at {certified}, too early"))
                }
                (false, true) => {
                    self.verdict.fail(Invariant::LeasesExpire, || format!("lease {id} is due at {certified}, but stays"))
                }
                _ => {}
            }
        }
        self.model.sender = None;
        self.model.time = time;
        for id in expired {
            self.situations.reach(Situation::LeaseExpired);
            self.model.apply(&Command::Revoke { id }).expect("the model has every promised lease");
            let early = self.promised.remove(&id).unwrap_or(0).saturating_sub(self.clock);
            self.verdict.expect(early == 0, Invariant::LeasesLast, || format!("lease {id} expires {early} µs early"));
        }
        self.follow_floors();
    }

    const fn observer_context(&self, time: u64) -> Context {
        Context { client: self.observer, time, sequence: self.sequence, max_result_bytes: 1 << 20 }
    }

    fn has_ended(&mut self, id: LeaseId, time: u64) -> bool {
        let (context, command) = (self.observer_context(time), Command::TimeToLive { id, keys: false });
        Response::decode(&self.stores.call(|store| store.execute(&context, &command.encode()))) == Err(StoreError::LeaseNotFound)
    }

    /// Runs a client's operation, and returns the result that every correct replica must give.
    pub fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        let result = self.stores.call(|store| store.execute(context, operation));
        self.model.time = context.time;
        match Invocation::decode(operation).filter(|_| self.model.version() >= 2) {
            Some(_) if self.may_be_busy && Response::decode(&result) == Err(StoreError::Busy) => {}
            None if self.may_be_busy && matches!(KvResult::decode(&result), Ok(KvResult::Error(error)) if error.is_busy()) => {}
            Some(Invocation { login, command }) => {
                self.follow_if_allowed((context.client, login), &command, Response::decode(&result))
            }
            None if !self.is_operation_allowed(context.client, operation, &result) => {}
            None => self.follow_operation(operation, &result),
        }
        self.follow_floors();
        result
    }

    /// Compacts the history in steps, and checks that the store reports every chunk that a step changes. In a run, other writes
    /// change the same chunks and would hide an omission. The store then differs from the replicas', so this must come last.
    pub fn check_compactions(&mut self) {
        let (first, last) = (self.model.floor().compacted + 1, self.model.revision());
        if self.model.version() < 2 || first > last {
            return;
        }
        let context = self.observer_context(self.deadlines.batch_time);
        self.stores.compare();
        for revision in (first..=last).step_by((last - first) as usize / MAX_COMPACTIONS + 1) {
            self.execute(&context, &Command::Compact { revision }.encode());
            self.stores.compare();
        }
    }

    fn follow_operation(&mut self, operation: &[u8], result: &[u8]) {
        let operation = Operation::decode(operation);
        let expected =
            operation.as_ref().map_or(KvResult::Error(KvError::Malformed), |operation| self.model.apply_operation(operation));
        let mut found: Option<KvResult> = codec::decode(result).ok();
        if let Some(KvResult::Error(error)) = &mut found
            && matches!(error.refusal(), Some(Refusal::StoreFull | Refusal::AccountFull))
            && let KvError::TooLarge { limit, .. } = error
        {
            self.situations.reach(Situation::QuotaReached);
            limit.clear();
        }
        self.verdict.expect(found.as_ref() == Some(&expected), Invariant::AnswersAreRight, || {
            format!("{operation:?} gave {found:?}; the model gives {expected:?}")
        });
    }

    fn follow_refused_stamp(&mut self, command: &Command) {
        let is_ahead = match command {
            Command::Grant { sent, .. } | Command::Renew { sent, .. } | Command::Propose { sent, .. } => {
                !self.deadlines.accept_stamp(*sent)
            }
            _ => false,
        };
        self.verdict.expect(is_ahead, Invariant::AnswersAreRight, || format!("{command:?} is refused, but is not too far ahead"));
    }

    fn start_lease(&mut self, id: LeaseId, ttl: u64, sent: u64) {
        let is_near = self.deadlines.accept_stamp(sent);
        self.verdict.expect(is_near, Invariant::AnswersAreRight, || format!("lease {id} accepts {sent}, which is too far ahead"));
        self.deadlines.start(id, ttl, sent);
        let promised = self.promised.entry(id).or_default();
        *promised = (sent + ttl * SECOND).max(*promised);
    }

    fn end_lease(&mut self, id: LeaseId) {
        self.deadlines.end(id);
        self.promised.remove(&id);
    }

    /// Completes a response of the model with what depends on the deadlines.
    fn add_times(&self, command: &Command, mut response: Response) -> Response {
        match (command, &mut response.body) {
            (Command::TimeToLive { .. }, ResponseBody::Lease(lease)) => lease.ttl = self.deadlines.seconds_left(lease.id),
            (_, ResponseBody::Lease(lease)) => lease.ttl = lease.granted_ttl,
            (Command::LeasesByExpiry, ResponseBody::Leases(ids)) => ids.sort_by_key(|id| self.deadlines.of(*id)),
            _ => {}
        }
        response
    }

    fn follow_command(&mut self, command: &Command, found: Result<Response, StoreError>) {
        if found == Err(StoreError::ClockAhead) {
            return self.follow_refused_stamp(command);
        }
        let expected = self.model.apply(command).map(|response| self.add_times(command, response));
        self.verdict.expect(found == expected, Invariant::AnswersAreRight, || {
            format!("{command:?} gave {found:?}; the model gives {expected:?}")
        });
        match (command, expected) {
            (Command::Grant { sent, .. } | Command::Renew { sent, .. }, Ok(Response { body: ResponseBody::Lease(lease), .. })) => {
                self.start_lease(lease.id, lease.granted_ttl, *sent);
                self.situations.reach_if(self.deadlines.batch_time + SECOND < *sent, Situation::RenewalAtFalseTime);
            }
            (Command::Revoke { id }, Ok(_)) if !self.model.proposals.contains_key(id) => self.end_lease(*id),
            (Command::Renew { .. }, Err(StoreError::LeaseNotFound)) => self.situations.reach(Situation::LateRenewal),
            (_, Err(StoreError::NoSpace { .. })) => self.situations.reach(Situation::QuotaReached),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::genesis::genesis;
    use crate::options::Options;
    use crate::plan::Plan;

    #[test]
    fn r25_a_refusal_as_ahead_is_judged_by_the_proposed_time() {
        let sent = 1000 * SECOND;
        let is_allowed = |proposed| {
            let (configuration, verdict) =
                (Configuration::of_genesis(genesis(&Plan::draw(0, &Options::default()))), Verdict::default());
            let mut oracle = Oracle::new(&configuration, verdict.clone(), Situations::default());
            oracle.configure(ServiceSettings { version: 3, ..ServiceSettings::default() });
            oracle.begin_batch(SequenceNumber(1), proposed, sent, sent);
            oracle.follow_command(&Command::Renew { id: 1, sent }, Err(StoreError::ClockAhead));
            verdict.violation().is_none()
        };
        assert_eq!([0, sent].map(is_allowed), [true, false]);
    }
}
