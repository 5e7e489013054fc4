//! Computes the store's results for the reference model.
//!
//! The [`Model`] has no clock, so the oracle runs a real store beside it. From that store it takes only what depends on time: a
//! lease's remaining time, the refusal of a stamp that is ahead, and the expiry of leases. It checks those against the promises of
//! R25, and every other result against the model.

mod access;

use super::model::Model;
use crate::checks::invariant::Invariant;
use crate::checks::situation::{Situation, Situations};
use crate::checks::verdict::Verdict;
use crate::genesis::{AUDITOR, client_entry};
use crate::service::new_store;
use pbft_message::{ClientId, Configuration, SequenceNumber, ServiceSettings, codec};
use pbft_protocol::service::{ClockReading, Context, Service};
use pbft_services::kv::{
    Command, Cursor, EventPage, KeyValueStore, KvError, KvResult, LeaseId, Operation, Query, Response, ResponseBody, StoreError,
};
use std::collections::BTreeMap;

/// Microseconds per second.
const SECOND: u64 = 1_000_000;
/// The lead from which a sender's clock may be refused.
const MAX_CLOCK_LEAD: u64 = 30 * SECOND;
/// Maximum number of steps in which the history is compacted at the end of a run.
const MAX_COMPACTIONS: usize = 16;

pub struct Oracle {
    pub model: Model,
    store: KeyValueStore,
    /// For each lease, the time on a correct replica's clock before which it must not expire.
    promised: BTreeMap<LeaseId, u64>,
    /// The time from which the current batch counts leases: the proposed one, or in version 2 the agreed one.
    batch_time: u64,
    /// The latest reading of any correct replica's clock.
    clock: u64,
    /// The client in whose name the oracle sends its own commands.
    observer: ClientId,
    verdict: Verdict,
    situations: Situations,
}

impl Oracle {
    pub fn new(configuration: &Configuration, verdict: Verdict, situations: Situations) -> Self {
        let genesis = configuration.genesis();
        let (store, observer) = (new_store(&genesis.service), client_entry(AUDITOR).signing_key);
        let (model, promised) = (Model::new(), BTreeMap::new());
        let mut oracle = Self { model, store, promised, batch_time: 0, clock: 0, observer, verdict, situations };
        oracle.configure(configuration.service_settings());
        oracle
    }

    pub fn configure(&mut self, settings: ServiceSettings) {
        self.store.set_version(settings.version);
        self.store.set_quota(settings.quota_bytes);
        self.model.configure(settings);
    }

    pub fn has_leases(&self) -> bool {
        !self.promised.is_empty()
    }

    /// Starts a batch with its proposed and its agreed time. `clock` is the latest reading of any correct replica's clock.
    pub fn begin_batch(&mut self, sequence: SequenceNumber, proposed: u64, agreed: u64, clock: u64) {
        self.store.observe_clock(ClockReading::Proposal { sequence, clock: proposed, agreed });
        (self.batch_time, self.clock) = (if self.model.version() >= 3 { proposed } else { agreed }, clock);
    }

    pub fn observe_report(&mut self, report: ClockReading) {
        self.store.observe_clock(report);
    }

    /// Passes the certified clock to the store, and checks that no lease expires early.
    pub fn advance_clock(&mut self, certified: u64, time: u64) {
        let first = self.store.revision();
        self.store.advance_clock(certified, time);
        let mut expired: Vec<LeaseId> = self.promised.keys().copied().collect();
        expired.retain(|id| self.has_ended(*id, time));
        self.model.sender = None;
        // The store may end leases in any order, so the model takes the order, and nothing else, from the store's events.
        let order: Vec<_> = (first + 1..=self.store.revision()).map(|revision| self.lease_ended_by(revision)).collect();
        expired.sort_by_key(|id| order.iter().position(|ended| *ended == Some(*id)));
        for id in expired {
            self.situations.reach(Situation::LeaseExpired);
            self.model.apply(&Command::Revoke { id }).expect("the model has every promised lease");
            let early = self.promised.remove(&id).unwrap_or(0).saturating_sub(self.clock);
            self.verdict.expect(early == 0, Invariant::LeasesLast, || format!("lease {id} expires {early} µs early"));
        }
    }

    const fn observer_context(&self, time: u64) -> Context {
        Context { client: self.observer, time, sequence: SequenceNumber::GENESIS, max_result_bytes: 1 << 20 }
    }

    fn has_ended(&mut self, id: LeaseId, time: u64) -> bool {
        let (context, command) = (self.observer_context(time), Command::TimeToLive { id, keys: false });
        Response::decode(&self.store.execute(&context, &command.encode())) == Err(StoreError::LeaseNotFound)
    }

    /// The lease of the first key that a revision deleted.
    fn lease_ended_by(&self, revision: u64) -> Option<LeaseId> {
        let page = self.store.query_as(self.observer, &Query::Events(Cursor { revision, index: 0 }).encode())?;
        let EventPage::Events(events) = codec::decode(&page).ok()? else { return None };
        Some(events.first()?.previous.as_ref()?.lease)
    }

    /// Runs a client's operation, and returns the result that every correct replica must give.
    pub fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        let result = self.store.execute(context, operation);
        match Command::decode_as(operation).filter(|_| self.model.version() >= 2) {
            Some((login, command)) => self.follow_if_allowed((context.client, login), &command, Response::decode(&result)),
            None if !self.is_operation_allowed(context.client, operation, &result) => {}
            None => self.follow_operation(operation, &result),
        }
        result
    }

    /// Compacts the history in steps, and checks that the store reports every chunk that a step changes. In a run, other writes
    /// change the same chunks and would hide an omission. The store then differs from the replicas', so this must come last.
    pub fn check_compactions(&mut self) {
        let (first, last) = (self.model.compacted + 1, self.model.revision());
        if self.model.version() < 2 || first > last {
            return;
        }
        let context = self.observer_context(self.batch_time);
        self.store.changed_chunks();
        for revision in (first..=last).step_by((last - first) as usize / MAX_COMPACTIONS + 1) {
            let before = self.store.snapshot();
            self.execute(&context, &Command::Compact { revision }.encode());
            let (reported, after) = (self.store.changed_chunks(), self.store.snapshot());
            let missed =
                (0..after.chunk_count()).find(|index| !reported.contains(index) && before.chunk(*index) != after.chunk(*index));
            if let Some(chunk) = missed {
                self.verdict.fail(Invariant::SameState, || {
                    format!("the compaction to revision {revision} changes chunk {chunk} without reporting it")
                });
            }
        }
    }

    fn follow_operation(&mut self, operation: &[u8], result: &[u8]) {
        let operation = Operation::decode(operation);
        let expected =
            operation.as_ref().map_or(KvResult::Error(KvError::Malformed), |operation| self.model.apply_operation(operation));
        let mut found: Option<KvResult> = codec::decode(result).ok();
        if let Some(KvResult::Error(KvError::TooLarge { limit, .. })) = &mut found {
            self.situations.reach(Situation::QuotaReached);
            limit.clear();
        }
        self.verdict.expect(found.as_ref() == Some(&expected), Invariant::AnswersAreRight, || {
            format!("{operation:?} gave {found:?}; the model gives {expected:?}")
        });
    }

    fn follow_command(&mut self, command: &Command, mut found: Result<Response, StoreError>) {
        if let (Command::Grant { sent, .. } | Command::Renew { sent, .. }, Err(StoreError::ClockAhead)) = (command, &found) {
            let lead = sent.saturating_sub(self.batch_time);
            let detail = || format!("a stamp only {lead} µs ahead was refused");
            return self.verdict.expect(lead >= MAX_CLOCK_LEAD, Invariant::AnswersAreRight, detail);
        }
        if let Ok(Response { body: ResponseBody::Lease(lease), .. }) = &mut found {
            lease.ttl = 0;
        }
        let expected = self.model.apply(command);
        self.verdict.expect(found == expected, Invariant::AnswersAreRight, || {
            format!("{command:?} gave {found:?}; the model gives {expected:?}")
        });
        match (command, expected) {
            (Command::Grant { sent, .. } | Command::Renew { sent, .. }, Ok(Response { body: ResponseBody::Lease(lease), .. })) => {
                let promised = self.promised.entry(lease.id).or_default();
                *promised = (sent + lease.granted_ttl * SECOND).max(*promised);
                self.situations.reach_if(self.batch_time + SECOND < *sent, Situation::RenewalAtFalseTime);
            }
            (Command::Revoke { id }, Ok(_)) => _ = self.promised.remove(id),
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
