//! Decides when to dial a peer, which address, from which port and for how long.
//!
//! A *round* looks the name up, and starts one attempt at each known address (RFC 8305). A new attempt does not end the earlier
//! ones, so a slow answer is still used, and a lost one delays nothing. All times are durations since an instant that the caller
//! chooses.

#[cfg(test)]
mod tests;

use crate::dial_problem::{DialFailure, DialProblem, Step};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// The pause after a round in which every attempt has failed. It doubles from the minimum to the maximum. A round whose attempts
/// are unanswered is followed by the next after the maximum.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// The lead of an unanswered attempt over the one at the next address (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// No attempt starts while a proxy has had a request for less than this. Its resolver may need 5 s, and it may be slow to refuse
/// a password.
const PROXY_LEAD: Duration = Duration::from_secs(6);
/// The same for each handshake in a tunnel.
const HANDSHAKE_LEAD: Duration = Duration::from_secs(1);
/// A step that has taken this long is reported as the cause of the missing connection. It goes on.
const SLOW: Duration = Duration::from_secs(3);
/// The time after which a step is abandoned. It doubles whenever that happens to a step that may only have been slow.
const MIN_DEADLINE: Duration = Duration::from_secs(30);
const MAX_DEADLINE: Duration = Duration::from_secs(240);
/// The limit on the addresses of a name, and on the attempts in progress at each.
const MAX_ADDRESSES: usize = 16;
const MAX_ATTEMPTS: usize = 3;
/// The limit on the attempts in progress at addresses that the last lookup did not return.
const MAX_UNLISTED_ATTEMPTS: usize = 8;

/// Identifies a lookup or an attempt. Later ones have higher numbers.
pub(super) type JobId = u64;

/// Work that the caller must start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    LookUp,
    Connect(SocketAddr, Port),
}

/// The local port of an attempt over UDP. TCP always takes a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Port {
    /// The endpoint's own port, which the peer and its firewall may expect.
    Usual,
    /// A port for which no NAT or firewall on the way has a stale entry.
    New,
}

/// One address of the peer, or of its proxy.
struct Target {
    address: SocketAddr,
    last_port: Port,
    failure: Option<DialFailure>,
    /// The newest attempt that has failed or has been slow.
    judged_by: JobId,
}

/// A job in progress.
#[derive(Clone, Copy)]
struct Pending {
    id: JobId,
    /// `None` for a lookup.
    address: Option<SocketAddr>,
    step: Step,
    step_began: Duration,
    is_slow: bool,
}

/// The state of dialling one peer.
pub(super) struct Schedule {
    /// Shortens a pause at random, so that peers do not reconnect in lockstep.
    jitter: fn(Duration) -> Duration,
    /// The result of the last successful lookup, in the order of trial. Using an outdated one is safe, because the key is checked.
    targets: Vec<Target>,
    /// The addresses that the current round has yet to try.
    untried: VecDeque<SocketAddr>,
    /// Oldest first.
    pending: Vec<Pending>,
    lookup_failure: Option<DialFailure>,
    next_start: Duration,
    backoff: Duration,
    deadline: Duration,
    last_id: JobId,
}

impl Schedule {
    pub const fn new(jitter: fn(Duration) -> Duration) -> Self {
        Self {
            jitter,
            targets: Vec::new(),
            untried: VecDeque::new(),
            pending: Vec::new(),
            lookup_failure: None,
            next_start: Duration::ZERO,
            backoff: MIN_BACKOFF,
            deadline: MIN_DEADLINE,
            last_id: 0,
        }
    }

    /// Returns the next job that is due. Call it until it returns `None`, and then abort each job that is no longer
    /// [pending](Self::is_pending).
    pub fn poll_job(&mut self, now: Duration) -> Option<(JobId, Job)> {
        self.note_slow_steps(now);
        self.abandon_late_steps(now);
        if now < self.start_time() {
            return None;
        }
        if self.untried.is_empty() {
            self.untried = self.targets.iter().map(|target| target.address).collect();
            if self.untried.is_empty() {
                self.next_start = now.saturating_add(MAX_BACKOFF);
            }
            if self.pending.iter().all(|job| job.address.is_some()) {
                return Some((self.begin(None, Step::Lookup, now), Job::LookUp));
            }
        }
        let address = self.untried.pop_front()?;
        let lead = if self.untried.is_empty() { (self.jitter)(MAX_BACKOFF) } else { ATTEMPT_DELAY };
        self.next_start = now.saturating_add(lead);
        self.make_room(address);
        let port = self.target(address)?.choose_port();
        Some((self.begin(Some(address), Step::Contact, now), Job::Connect(address, port)))
    }

    /// The time at which [`poll_job`](Self::poll_job) must be called, if nothing happens before.
    pub fn poll_timeout(&self) -> Duration {
        let due = |job: &Pending| job.step_began.saturating_add(if job.is_slow { self.deadline } else { SLOW });
        self.pending.iter().map(due).fold(self.start_time(), Duration::min)
    }

    pub fn is_pending(&self, id: JobId) -> bool {
        self.pending.iter().any(|job| job.id == id)
    }

    /// The reason why there is no connection. It is `None` while an address may yet answer in time.
    pub fn failure(&self) -> Option<&DialFailure> {
        let failures: Option<Vec<&DialFailure>> = self.targets.iter().map(|target| target.failure.as_ref()).collect();
        // An answer says more than silence, and the first address is the likeliest.
        let telling = failures?.into_iter().min_by_key(|failure| failure.problem == DialProblem::Unreachable);
        let may_have_moved = telling.is_none_or(|it| matches!(it.problem, DialProblem::Unreachable | DialProblem::WrongKey));
        self.lookup_failure.as_ref().filter(|_| may_have_moved).or(telling)
    }

    /// Adopts the result of a lookup. New addresses are tried at once.
    pub fn handle_addresses(&mut self, id: JobId, found: Vec<SocketAddr>, now: Duration) {
        if self.finish(id).is_none() {
            return;
        }
        let mut found = in_order_of_trial(found);
        self.lookup_failure = None;
        self.targets.retain(|target| found.contains(&target.address));
        self.untried.retain(|address| found.contains(address));
        self.limit_attempts_outside(&found);
        found.retain(|address| self.targets.iter().all(|target| target.address != *address));
        self.targets.extend(found.iter().copied().map(Target::new));
        for address in found.into_iter().rev() {
            self.untried.push_front(address);
            self.next_start = now;
        }
    }

    /// Notes that an attempt has begun its next step.
    pub fn handle_step(&mut self, id: JobId, step: Step, now: Duration) {
        if let Some(job) = self.pending.iter_mut().find(|job| job.id == id) {
            *job = Pending { step, step_began: now, is_slow: false, ..*job };
        }
    }

    /// Notes that a lookup or an attempt has failed.
    pub fn handle_failure(&mut self, id: JobId, failure: DialFailure, now: Duration) {
        let Some(job) = self.finish(id) else { return };
        let Some(address) = job.address else {
            self.lookup_failure = Some(failure);
            if self.targets.is_empty() {
                self.back_off(now);
            }
            return;
        };
        if let Some(target) = self.target(address) {
            target.record(id, failure);
        }
        if !self.untried.is_empty() {
            self.next_start = now;
        } else if self.pending.iter().all(|job| job.address.is_none()) {
            self.back_off(now);
        }
    }

    /// Notes that an attempt has completed its handshakes. Its address comes first from now on, and all other jobs end.
    pub fn handle_success(&mut self, id: JobId) {
        let address = self.finish(id).and_then(|job| job.address);
        self.targets.sort_by_key(|target| Some(target.address) != address);
        self.cancel();
    }

    /// Notes the end of the connection of the last successful attempt. `failure` says why the peer did not accept it.
    pub fn handle_end(&mut self, was_up: Duration, failure: Option<DialFailure>, now: Duration) {
        // Only a lasting connection resets the backoff, in case the peer accepts connections and drops them at once.
        if was_up >= MAX_BACKOFF {
            self.backoff = MIN_BACKOFF;
        }
        if failure.is_some() && !self.targets.is_empty() {
            self.targets.rotate_left(1);
        }
        // The peer has proven its key, so its answer holds for all its addresses.
        for target in &mut self.targets {
            target.failure.clone_from(&failure);
        }
        self.back_off(now);
    }

    /// Starts again at the time `at`, because a connection has fallen silent. The first attempts use new ports.
    pub fn handle_silence(&mut self, at: Duration) {
        self.restart(at);
        for target in &mut self.targets {
            target.failure = Some(DialProblem::Unreachable.into());
            target.last_port = Port::Usual;
        }
    }

    /// Forgets the jobs and their failures, and starts again at the time `at`.
    pub fn restart(&mut self, at: Duration) {
        self.cancel();
        self.next_start = at;
        self.backoff = MIN_BACKOFF;
    }

    /// Forgets the jobs and their failures.
    pub fn cancel(&mut self) {
        self.pending.clear();
        self.untried.clear();
        for target in &mut self.targets {
            target.failure = None;
        }
    }

    fn start_time(&self) -> Duration {
        let end_of_lead = |job: &Pending| match job.step {
            Step::Lookup | Step::Contact | Step::ContactProxy => Duration::ZERO,
            Step::Proxy => job.step_began.saturating_add(PROXY_LEAD),
            Step::Tls | Step::Quic => job.step_began.saturating_add(HANDSHAKE_LEAD),
        };
        self.pending.iter().map(end_of_lead).fold(self.next_start, Duration::max)
    }

    fn note_slow_steps(&mut self, now: Duration) {
        for job in &mut self.pending {
            if job.is_slow || now.saturating_sub(job.step_began) < SLOW {
                continue;
            }
            job.is_slow = true;
            if job.address.is_none() && self.lookup_failure.is_none() {
                self.lookup_failure = Some(job.step.slowness());
            }
            let target = self.targets.iter_mut().find(|target| Some(target.address) == job.address);
            if let Some(target) = target.filter(|target| target.judged_by <= job.id) {
                target.record(job.id, job.step.slowness());
            }
        }
    }

    fn abandon_late_steps(&mut self, now: Duration) {
        let deadline = self.deadline;
        let is_late = |job: &Pending| now.saturating_sub(job.step_began) >= deadline;
        // An address that does not answer at all is down, and not slow.
        if self.pending.iter().any(|job| is_late(job) && !matches!(job.step, Step::Contact | Step::ContactProxy)) {
            self.deadline = deadline.saturating_mul(2).min(MAX_DEADLINE);
        }
        self.pending.retain(|job| !is_late(job));
    }

    /// Ends the second oldest attempt at an address that has no room for another. The oldest stays, for the slowest answers.
    fn make_room(&mut self, address: SocketAddr) {
        let attempts: Vec<JobId> = self.pending.iter().filter(|job| job.address == Some(address)).map(|job| job.id).collect();
        if attempts.len() >= MAX_ATTEMPTS
            && let Some(second) = attempts.get(1)
        {
            self.finish(*second);
        }
    }

    /// Attempts at addresses that are no longer `listed` go on, because a name server may rotate its answers faster than an attempt
    /// completes. If there are too many, those that have had an answer stay, and then the oldest.
    fn limit_attempts_outside(&mut self, listed: &[SocketAddr]) {
        let is_unlisted = |job: &Pending| job.address.is_some_and(|address| !listed.contains(&address));
        let mut unlisted: Vec<Pending> = self.pending.iter().copied().filter(is_unlisted).collect();
        unlisted.sort_by_key(|job| (matches!(job.step, Step::Contact | Step::ContactProxy), job.id));
        for job in unlisted.iter().skip(MAX_UNLISTED_ATTEMPTS) {
            self.finish(job.id);
        }
    }

    fn back_off(&mut self, now: Duration) {
        self.next_start = now.saturating_add((self.jitter)(self.backoff));
        self.backoff = self.backoff.saturating_mul(2).min(MAX_BACKOFF);
    }

    fn begin(&mut self, address: Option<SocketAddr>, step: Step, now: Duration) -> JobId {
        self.last_id = self.last_id.saturating_add(1);
        self.pending.push(Pending { id: self.last_id, address, step, step_began: now, is_slow: false });
        self.last_id
    }

    fn finish(&mut self, id: JobId) -> Option<Pending> {
        let position = self.pending.iter().position(|job| job.id == id)?;
        Some(self.pending.remove(position))
    }

    fn target(&mut self, address: SocketAddr) -> Option<&mut Target> {
        self.targets.iter_mut().find(|target| target.address == address)
    }
}

impl Target {
    const fn new(address: SocketAddr) -> Self {
        Self { address, last_port: Port::Usual, failure: None, judged_by: 0 }
    }

    /// While the address is unreachable, the two kinds of port take turns, because either may be the one that gets through.
    fn choose_port(&mut self) -> Port {
        let is_unreachable = self.failure.as_ref().is_some_and(|failure| failure.problem == DialProblem::Unreachable);
        self.last_port = if is_unreachable && self.last_port == Port::Usual { Port::New } else { Port::Usual };
        self.last_port
    }

    fn record(&mut self, id: JobId, failure: DialFailure) {
        // The silence of an old attempt must not hide the answer to a newer one.
        if id >= self.judged_by || failure != DialFailure::from(DialProblem::Unreachable) {
            self.failure = Some(failure);
            self.judged_by = self.judged_by.max(id);
        }
    }
}

/// Alternates between the address families (RFC 8305, section 4). IPv4 begins, because many replicas listen only there. Sorting
/// keeps the choice independent of the name server's order.
fn in_order_of_trial(mut found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    found.sort_unstable();
    found.dedup();
    let (v4, v6): (Vec<SocketAddr>, Vec<SocketAddr>) = found.into_iter().partition(SocketAddr::is_ipv4);
    let pairs = (0..MAX_ADDRESSES).flat_map(|rank| [v4.get(rank), v6.get(rank)]);
    pairs.flatten().copied().take(MAX_ADDRESSES).collect()
}
