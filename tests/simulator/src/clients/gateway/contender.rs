//! A user of etcd's lock recipe. It keeps a lease, queues a key, waits for its predecessors, and writes under its fencing token.
//!
//! It renews at irregular intervals, sometimes too late, and may die at any step. It then starts again with a new lease.

use super::commands::SentCommand;
use pbft_crypto::seeded::Rng;
use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, KeyRange, LeaseId, Put, Response, ResponseBody, RetryPolicy, Setback, Standing, StoreError,
    Ticket,
};
use std::time::Duration;

/// The step of the recipe that comes next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    Grant,
    Enqueue,
    FindStanding,
    /// Waits for the deletion of a key that existed at a revision.
    AwaitDeletion(Blob, u64),
    Hold,
    Release,
    Ended,
}

pub struct Contender {
    /// The prefix of the lock's keys.
    pub lock: &'static str,
    pub lease: LeaseId,
    pub phase: Phase,
    pub ticket: Ticket,
    retries: RetryPolicy,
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
            ticket: Ticket { key: format!("{lock}{lease}").into_bytes().into(), token: 0 },
            retries: RetryPolicy::UNTIL_ANSWERED,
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
        let ticket @ Ticket { key, token } = &self.ticket;
        Some(match self.phase {
            _ if now < self.resume_at => return None,
            Phase::AwaitDeletion(..) | Phase::Ended => return None,
            Phase::Grant => Command::Grant { id: self.lease, ttl: self.ttl.as_secs(), sent: clock },
            Phase::Enqueue => ticket.guarded(Action::Put(Put { lease: Some(self.lease), ..Put::new(key, "") })),
            Phase::FindStanding => ticket.find_standing(KeyRange::prefix(self.lock)),
            Phase::Hold => ticket.guarded(Action::Put(Put::new(format!("fenced/{}", self.lock), token.to_string()))),
            Phase::Release if self.revokes => Command::Revoke { id: self.lease },
            Phase::Release => Command::Action(Action::Delete { keys: KeyRange::key(key), previous: false }),
        })
    }

    /// Whether a command is sent again after this result. If so, it is postponed.
    pub fn repeats_after(&mut self, now: Duration, sent: &SentCommand, result: &Result<Response, StoreError>) -> bool {
        let setback = result.as_ref().err().and_then(Setback::of);
        let Some(pause) = setback.and_then(|setback| self.retries.pause(setback, now - sent.at)) else {
            self.retries = RetryPolicy::UNTIL_ANSWERED;
            return false;
        };
        self.resume_at = self.resume_at.max(now + pause);
        self.renew_at = self.renew_at.max(now + pause);
        true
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
            Err(_) => self.phase = Phase::Ended,
        }
    }

    /// Handles the result of any other step. Returns the revision if the result shows it to be the holder.
    pub fn on_step(&mut self, now: Duration, result: Result<Response, StoreError>, rng: &mut Rng) -> Option<u64> {
        let phase = std::mem::replace(&mut self.phase, Phase::Ended);
        let Ok(Response { revision, body: ResponseBody::Actions(results) }) = result else { return None };
        self.phase = match (phase, &results[0]) {
            (Phase::Enqueue, ActionResult::Transaction { succeeded: true, .. }) => {
                self.ticket.token = revision;
                Phase::FindStanding
            }
            (Phase::FindStanding, _) => match Standing::of(&results) {
                Standing::First => Phase::Hold,
                Standing::Behind(key) => {
                    self.has_waited = true;
                    Phase::AwaitDeletion(key, revision)
                }
                Standing::Lost => Phase::Ended,
            },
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
