//! A replica's progress, as shown to operators.

use crate::agreement::ordering::memory::is_log_memory_full;
use crate::agreement::reason::Reason;
use crate::agreement::replica::Replica;
use crate::agreement::requests::delays::RequestDelays;
use crate::agreement::timers::Timer;
use pbft_message::{Awaited, FastPathReport, ReplicaId, SequenceNumber, Status, TimeoutReport, View};
use std::time::Duration;

/// A summary of a replica's progress. Cheap to compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The view that the replica is in, or is trying to enter.
    pub view: View,
    /// Whether it has entered that view.
    pub active: bool,
    /// The view's primary.
    pub primary: ReplicaId,
    /// Every sequence number up to this one is committed here, with its body.
    pub committed: SequenceNumber,
    /// The last executed sequence number.
    pub executed: SequenceNumber,
    /// The highest sequence number that a weak quorum of peers, and so at least one correct peer, reports as executed.
    pub executed_elsewhere: SequenceNumber,
    /// The low watermark h.
    pub low_watermark: SequenceNumber,
    /// The high watermark H.
    pub high_watermark: SequenceNumber,
    /// The checkpoint whose state is being fetched (R14).
    pub transferring: Option<SequenceNumber>,
    /// The current timeout for the primary, which local delays and failed views raise (R10).
    pub timeout: Duration,
    /// The step that agreement is waiting for.
    pub awaited: Option<Awaited>,
    /// The reason why this replica suspects the primary, if it does.
    pub suspicion: Option<Reason>,
    /// The total size of the requests waiting to be ordered, in bytes.
    pub request_bytes: usize,
    /// The start of the oldest running request timer, on the monotonic clock.
    pub watched_since: Option<Duration>,
}

/// A peer's progress, as the peer itself reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// The replica.
    pub replica: ReplicaId,
    /// Its latest status, if any.
    pub status: Option<Status>,
    /// The time at which that status arrived, on the monotonic clock.
    pub status_at: Duration,
    /// Whether it suspects the primary of this replica's view.
    pub suspects: bool,
}

impl Replica {
    /// A summary of this replica's progress.
    pub fn progress(&self) -> Progress {
        Progress {
            view: self.context.view(),
            active: self.context.is_active(),
            primary: self.context.primary(),
            committed: self.ordering.frontier,
            executed: self.ordering.executed,
            executed_elsewhere: self.peers.executed(self.context.members()),
            low_watermark: self.log.low(),
            high_watermark: self.log.high(),
            transferring: self.ordering.transferring,
            timeout: self.context.timeout(),
            awaited: self.awaited(),
            suspicion: self.pacemaker.suspicion().filter(|_| self.context.is_active() && self.context.is_voting()),
            request_bytes: self.requests.bytes(),
            watched_since: self.requests.watched_since(),
        }
    }

    /// The reported progress of each peer.
    pub fn peers(&self) -> impl Iterator<Item = PeerProgress> {
        self.peers.iter().map(|(replica, peer)| PeerProgress {
            replica: *replica,
            status: peer.status.clone(),
            status_at: peer.status_at,
            suspects: self.pacemaker.is_suspecting(&self.context, *replica),
        })
    }

    /// The running timers and their deadlines, on the monotonic clock.
    pub fn timers(&self) -> impl Iterator<Item = (Timer, Duration)> {
        self.timers.running()
    }

    /// The current timeout, and the reasons why it is above the base timeout.
    pub fn timeout_report(&self) -> TimeoutReport {
        self.context.timeout_report()
    }

    /// The waiting times of the requests that this replica has seen (R18).
    pub fn delays(&self) -> &RequestDelays {
        self.requests.delays()
    }

    /// The paths on which the last 64 batches committed (R31). The report is empty in protocol version 1.
    pub fn recent_fast_path(&self) -> FastPathReport {
        self.fast_path.recent()
    }

    /// The same for all batches since this replica started or entered its epoch.
    pub fn total_fast_path(&self) -> FastPathReport {
        self.fast_path.totals()
    }

    fn awaited(&self) -> Option<Awaited> {
        if !self.context.is_active() {
            let here = self.view_changes.received().values().filter(|change| change.view >= self.context.view()).count();
            return Some(if here < self.context.members().quorum() { Awaited::ViewChanges(here as u64) } else { Awaited::NewView });
        }
        let next = self.ordering.frontier.next();
        if self.log.contains(next) { self.awaited_for(next) } else { self.awaited_checkpoint() }
    }

    /// The step that the lowest uncommitted sequence number is waiting for, or `None` if there is nothing to order.
    fn awaited_for(&self, next: SequenceNumber) -> Option<Awaited> {
        let slot = self.log.slot(next);
        let Some((slot, header)) = slot.and_then(|slot| Some((slot, slot.header.as_ref()?))) else {
            let later = self.log.slots().any(|(sequence, slot)| sequence > next && slot.header.is_some());
            return (later || self.requests.watched_since().is_some()).then_some(Awaited::PrePrepare(next));
        };
        if !self.bodies.holds(&header.signed.digest) {
            return Some(Awaited::Batch(next));
        }
        // Agreement waits for the executor, whose lag has its own report.
        if self.beyond_window.contains(&next) {
            return None;
        }
        if !header.accepted {
            if is_log_memory_full(&self.context, &self.log, &self.bodies) {
                return self.awaited_checkpoint();
            }
            return Some(Awaited::Time(next));
        }
        let tally = self.waiting_votes.tally(&self.log, next)?;
        if !slot.is_prepared_in(self.context.view()) {
            return Some(Awaited::Prepares(next, tally.prepared_backups().saturating_add(1) as u64));
        }
        let commits = tally.commit_senders(self.context.view(), header.signed.digest).count();
        Some(Awaited::Commits(next, commits as u64))
    }

    /// With a full log, agreement waits for the next checkpoint's votes, once that checkpoint is executed (R9).
    fn awaited_checkpoint(&self) -> Option<Awaited> {
        let checkpoint = self.log.low().plus(self.context.parameters().checkpoint_interval);
        let matching = |digest| self.checkpoints.votes_at(checkpoint).filter(|vote| vote.digest == digest).count();
        let here = self.checkpoints.votes_at(checkpoint).map(|vote| matching(vote.digest)).max().unwrap_or(0);
        (self.ordering.executed >= checkpoint).then_some(Awaited::Checkpoints(checkpoint, here as u64))
    }
}
