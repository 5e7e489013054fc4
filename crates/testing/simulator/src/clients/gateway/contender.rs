//! A user of etcd's lock recipe. It keeps a lease, queues a key, waits for its predecessors, and writes under its fencing token.
//!
//! It renews at irregular intervals, sometimes too late, and may die at any step. It then starts again with a new lease.

use pbft_message::Blob;
use pbft_random::Rng;
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, Entry, KeyRange, LeaseId, Operand, Put, Range, Relation, Response, ResponseBody,
    Sort, SortField, StoreError, Transaction,
};
use std::time::Duration;

/// The step of the recipe that comes next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    Grant,
    Enqueue,
    FindPredecessor,
    /// Waits for the deletion of a key that existed at a revision.
    AwaitDeletion(Blob, u64),
    /// Checks that its own key has outlasted the wait.
    Confirm,
    Hold,
    Release,
    Ended,
}

pub struct Contender {
    /// The prefix of the lock's keys.
    pub lock: &'static str,
    pub lease: LeaseId,
    pub phase: Phase,
    /// The revision that created its key.
    pub token: u64,
    /// The sending of the last acknowledged grant or renewal, plus the time to live.
    pub lease_ends_at: Duration,
    ttl: Duration,
    renew_at: Duration,
    dies_at: Duration,
    /// The time at which the next step may start.
    resume_at: Duration,
    pub has_waited: bool,
    /// Whether it releases the lock by revoking its lease. Otherwise it deletes its key and abandons the lease.
    revokes: bool,
}

impl Contender {
    pub fn new(now: Duration, lock: &'static str, lease: LeaseId, rng: &mut Rng) -> Self {
        Self {
            lock,
            lease,
            phase: Phase::Grant,
            token: 0,
            lease_ends_at: Duration::ZERO,
            ttl: Duration::from_secs(rng.pick(&[2, 2, 3, 4])),
            renew_at: Duration::MAX,
            dies_at: if rng.percent(25) { now + rng.micros(0, 4_000_000) } else { Duration::MAX },
            resume_at: now + rng.micros(0, 1_000_000),
            has_waited: false,
            revokes: rng.percent(50),
        }
    }

    pub fn is_over(&self, now: Duration) -> bool {
        self.phase == Phase::Ended || now >= self.dies_at
    }

    /// The renewal, if one is due. `clock` is the gateway's wall clock.
    pub fn renewal(&self, now: Duration, clock: u64) -> Option<Command> {
        (now >= self.renew_at).then_some(Command::Renew { id: self.lease, sent: clock })
    }

    /// The command of the next step, if it is due.
    pub fn step(&self, now: Duration, clock: u64) -> Option<Command> {
        let (key, token) = (format!("{}{}", self.lock, self.lease), self.token);
        let if_created_at = |revision: u64, put| {
            let operand = Operand::CreateRevision(revision as i64);
            let conditions = vec![Condition { keys: KeyRange::key(&key), relation: Relation::Equal, operand }];
            Command::Transaction(vec![Transaction { conditions, success: vec![Action::Put(put)], failure: Vec::new() }])
        };
        Some(match self.phase {
            _ if now < self.resume_at => return None,
            Phase::AwaitDeletion(..) | Phase::Ended => return None,
            Phase::Grant => Command::Grant { id: self.lease, ttl: self.ttl.as_secs(), sent: clock },
            Phase::Enqueue => if_created_at(0, Put { lease: Some(self.lease), ..Put::new(&key, "") }),
            Phase::FindPredecessor => {
                let sort = Some(Sort { field: SortField::CreateRevision, descending: true });
                Range { sort, limit: 1, create_revisions: (0, token - 1), ..Range::new(KeyRange::prefix(self.lock)) }.into()
            }
            Phase::Confirm => Range::new(KeyRange::key(&key)).into(),
            Phase::Hold => if_created_at(token, Put::new(format!("fenced/{}", self.lock), token.to_string())),
            Phase::Release if self.revokes => Command::Revoke { id: self.lease },
            Phase::Release => Command::Action(Action::Delete { keys: KeyRange::key(&key), previous: false }),
        })
    }

    /// Handles the result of a grant or renewal that was sent at `sent_at`.
    pub fn on_renewal(&mut self, sent_at: Duration, result: &Result<Response, StoreError>, rng: &mut Rng) {
        match result {
            Ok(_) => {
                self.lease_ends_at = sent_at + self.ttl;
                let percent = if rng.percent(15) { rng.between(80, 130) } else { rng.between(10, 40) };
                self.renew_at = sent_at + self.ttl * percent as u32 / 100;
                if self.phase == Phase::Grant {
                    self.phase = Phase::Enqueue;
                }
            }
            Err(StoreError::ClockAhead) => {}
            Err(_) => self.phase = Phase::Ended,
        }
    }

    /// Handles the result of any other step. Returns the revision if the result shows it to be the holder.
    pub fn on_step(&mut self, now: Duration, result: Result<Response, StoreError>, rng: &mut Rng) -> Option<u64> {
        let phase = std::mem::replace(&mut self.phase, Phase::Ended);
        let Ok(Response { revision, body: ResponseBody::Actions(results) }) = result else { return None };
        self.phase = match (phase, &results[0]) {
            (Phase::Enqueue, ActionResult::Transaction { succeeded: true, .. }) => {
                self.token = revision;
                Phase::FindPredecessor
            }
            (Phase::FindPredecessor, ActionResult::Range(range)) => {
                self.has_waited |= !range.entries.is_empty();
                range.entries.first().map_or(Phase::Confirm, |Entry { key, .. }| Phase::AwaitDeletion(key.clone(), revision))
            }
            (Phase::Confirm, ActionResult::Range(range)) if !range.entries.is_empty() => Phase::Hold,
            (Phase::Hold, ActionResult::Transaction { succeeded: true, .. }) => {
                self.resume_at = now + rng.micros(0, 800_000);
                self.phase = if rng.percent(50) { Phase::Hold } else { Phase::Release };
                return Some(revision);
            }
            _ => Phase::Ended,
        };
        (self.phase == Phase::Hold).then_some(revision)
    }
}
