//! The requests that wait for rounds. Callers take turns, and one that has used much of the program's time lets the others go first.

use super::caller::Caller;
use super::keys::KeyId;
use super::request::QueuedRequest;
use super::sizing::Sizing;
use super::step::Kind;
use crate::lines::MAX_TEXT_BYTES;
use pbft_message::{ClientId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The most bytes that one caller has in the queue, unless they are a single request.
const MAX_CALLER_BYTES: usize = 12 << 20;
/// A fuller queue takes requests only from callers that have none in it.
const CROWDED_BYTES: usize = 24 << 20;
const MAX_BYTES: usize = 32 << 20;
/// A caller repays slow calls with this many times their time, and so gets at most a fifth of a busy program.
const REPAYMENT_FACTOR: u64 = 5;
/// The highest debt, in time limits of a call. It covers a slow call and the search for it.
const MAX_DEBT_LIMITS: u64 = 4;
/// Debtors wait this long after another caller's last result, because a caller that sends one call at a time will soon be back.
const GRACE_MICROS: u64 = 1_000_000;
/// After a slow round, the requests that it has held up go first for this long, so that they do not wait for a second one.
const YIELD_MICROS: u64 = 1_000_000;

/// A round's share of one request. A caller's first share in a round is of its first request, and so on.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Share {
    pub caller: Caller,
    pub calls: usize,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Queue {
    callers: BTreeMap<Caller, CallerQueue>,
    /// The caller whose first request has run in part. It goes on first, so that a request's calls run consecutively.
    begun: Option<Caller>,
    bytes: usize,
    last_turn: u64,
    /// The certified clock (R25), in which debts are kept.
    clock: u64,
    /// The clock at the last result for a caller without debt.
    served_at: u64,
    listed: Listed,
}

/// The ids and the idempotency keys of all queued requests.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Listed {
    ids: BTreeSet<(ClientId, Timestamp)>,
    keys: BTreeSet<KeyId>,
}

impl Listed {
    fn add(&mut self, request: &QueuedRequest) {
        self.ids.extend(request.id());
        self.keys.extend(request.keys());
    }

    fn remove(&mut self, request: &QueuedRequest) {
        if let Some(id) = request.id() {
            self.ids.remove(&id);
        }
        for key in request.keys() {
            self.keys.remove(&key);
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct CallerQueue {
    requests: VecDeque<QueuedRequest>,
    bytes: usize,
    /// The caller with the lowest is next.
    turn: u64,
    /// The clock at which it owes nothing.
    repaid_at: u64,
    /// The clock until which it lets the waiting requests of others go first, however little it owes.
    yields_until: u64,
    /// While it owes anything, it has rounds of its own, with this size. The search for its next slow call then neither involves the
    /// calls of others, nor starts again after their rounds have grown.
    own_sizing: Option<Sizing>,
}

impl CallerQueue {
    /// The clock until which it is a debtor. It may owe the price of one call that uses its whole time.
    const fn debtor_until(&self, call_micros: u64) -> u64 {
        self.repaid_at.saturating_sub(call_micros.saturating_mul(REPAYMENT_FACTOR))
    }
}

impl Queue {
    pub fn contains(&self, client: ClientId, timestamp: Timestamp) -> bool {
        self.listed.ids.contains(&(client, timestamp))
    }

    pub fn has_key(&self, key: KeyId) -> bool {
        self.listed.keys.contains(&key)
    }

    pub fn has_timers(&self) -> bool {
        self.callers.get(&Caller::Timers).is_some_and(|queue| !queue.requests.is_empty())
    }

    /// Removes the calls of timers. If some of them have run, their turn is over.
    pub fn remove_timers(&mut self) {
        let turn = self.begun.take_if(|begun| *begun == Caller::Timers).map(|_| self.next_turn());
        if let Some(queue) = self.callers.get_mut(&Caller::Timers) {
            queue.requests.clear();
            queue.turn = turn.unwrap_or(queue.turn);
        }
    }

    pub const fn clock(&self) -> u64 {
        self.clock
    }

    pub fn set_clock(&mut self, clock: u64, call_micros: u64) {
        // Debts from a clock that ran ahead must not outlast its correction.
        if clock < self.clock {
            let latest = clock.saturating_add(max_debt(call_micros));
            for queue in self.callers.values_mut() {
                queue.repaid_at = queue.repaid_at.min(latest);
                queue.yields_until = queue.yields_until.min(clock);
            }
            self.served_at = self.served_at.min(clock);
        }
        self.clock = clock;
    }

    pub fn has_room(&self, caller: Caller, request: &QueuedRequest) -> bool {
        let total = self.bytes.saturating_add(request.size());
        match self.callers.get(&caller).map_or(0, |queue| queue.bytes) {
            0 => total <= MAX_BYTES || self.bytes == 0,
            own => total <= CROWDED_BYTES && own.saturating_add(request.size()) <= MAX_CALLER_BYTES,
        }
    }

    /// Adds a request whose next operation is a call.
    pub fn push(&mut self, caller: Caller, request: QueuedRequest) {
        let turn = self.next_turn();
        let queue = self.callers.entry(caller).or_insert_with(|| CallerQueue { turn, ..CallerQueue::default() });
        queue.bytes = queue.bytes.saturating_add(request.size());
        self.bytes = self.bytes.saturating_add(request.size());
        self.listed.add(&request);
        queue.requests.push_back(request);
    }

    /// The first request of a caller, whose calls are about to get results.
    pub fn begin(&mut self, caller: Caller) -> Option<&mut QueuedRequest> {
        self.begun = Some(caller);
        self.callers.get_mut(&caller)?.requests.front_mut()
    }

    /// The caller whose request has run in part.
    pub const fn begun(&self) -> Option<Caller> {
        self.begun
    }

    /// Removes the first request of a caller, whose turn is then over.
    pub fn pop(&mut self, caller: Caller, call_micros: u64) -> Option<QueuedRequest> {
        self.begun = None;
        let turn = self.next_turn();
        let queue = self.callers.get_mut(&caller)?;
        let request = queue.requests.pop_front()?;
        queue.turn = turn;
        queue.bytes = queue.bytes.saturating_sub(request.size());
        if queue.debtor_until(call_micros) <= self.clock {
            self.served_at = self.clock;
        }
        self.bytes = self.bytes.saturating_sub(request.size());
        self.listed.remove(&request);
        Some(request)
    }

    /// Removes the requests of the selected clients.
    pub fn remove(&mut self, is_selected: &dyn Fn(ClientId) -> bool) -> Vec<QueuedRequest> {
        let mut removed = Vec::new();
        for (caller, queue) in &mut self.callers {
            if self.begun == Some(*caller) && queue.requests.front().and_then(QueuedRequest::client).is_some_and(is_selected) {
                self.begun = None;
            }
            for request in std::mem::take(&mut queue.requests) {
                if request.client().is_some_and(is_selected) {
                    queue.bytes = queue.bytes.saturating_sub(request.size());
                    self.bytes = self.bytes.saturating_sub(request.size());
                    self.listed.remove(&request);
                    removed.push(request);
                } else {
                    queue.requests.push_back(request);
                }
            }
        }
        removed
    }

    pub fn others_wait(&self, caller: Caller) -> bool {
        self.waiting().any(|(other, _)| other != caller)
    }

    /// The size of a caller's rounds, if it has rounds of its own.
    pub fn own_sizing(&mut self, caller: Caller) -> Option<&mut Sizing> {
        self.callers.get_mut(&caller)?.own_sizing.as_mut()
    }

    /// Adds the price of the time that `sizing` has left unpaid to a caller's debt. `time` is that of the round.
    pub fn charge(&mut self, caller: Caller, mut sizing: Sizing, time: u64, call_micros: u64) {
        let micros = std::mem::take(&mut sizing.unpaid_micros);
        // A liar can hold the certified clock back until the next reports, but not a round's time.
        let now = self.clock.max(time);
        let queue = self.callers.entry(caller).or_default();
        let repaid_at = queue.repaid_at.max(now).saturating_add(micros.saturating_mul(REPAYMENT_FACTOR));
        queue.repaid_at = repaid_at.min(self.clock.saturating_add(max_debt(call_micros)));
        queue.yields_until = now.saturating_add(YIELD_MICROS);
        queue.own_sizing = Some(sizing);
    }

    /// Forgets the callers that have neither requests nor debts. The timers keep their turn, because they leave after each round.
    pub fn forget_idle(&mut self) {
        for queue in self.callers.values_mut().filter(|queue| queue.repaid_at <= self.clock) {
            queue.own_sizing = None;
        }
        self.callers
            .retain(|caller, queue| *caller == Caller::Timers || !queue.requests.is_empty() || queue.repaid_at > self.clock);
    }

    /// The clock from which a waiting request may run that cannot run now, if there is one. Without an open round, none can.
    pub fn next_deadline(&self, call_micros: u64, is_round_open: bool) -> Option<u64> {
        let debts = self.waiting().map(|(_, queue)| queue.debtor_until(call_micros));
        if is_round_open {
            return debts.filter(|until| *until > self.clock).min();
        }
        let earliest = debts.min()?;
        Some(if self.begun.is_some() { 0 } else { earliest.min(self.served_at.saturating_add(GRACE_MICROS)) })
    }

    /// Chooses calls of one kind for a round. They are at most `max_calls`, unless their caller has rounds of its own.
    pub fn select(&self, max_calls: usize, call_micros: u64) -> Option<(Kind, Vec<Share>)> {
        let mut turns = self.turns(call_micros);
        let own_sizing = turns.front().and_then(|(caller, _)| self.callers.get(caller)?.own_sizing.as_ref());
        let max_calls = own_sizing.map_or(max_calls, |sizing| sizing.max_calls);
        let mut kind = None;
        let mut shares = Vec::new();
        let mut count = 0_usize;
        let mut bytes = 0_usize;
        while let Some((caller, mut requests)) = turns.pop_front() {
            let Some(request) = requests.next() else { continue };
            let before = count;
            let mut is_full = false;
            for call in request.next_calls() {
                if *kind.get_or_insert(call.kind) != call.kind {
                    break;
                }
                bytes = bytes.saturating_add(call.operation.len());
                is_full = count >= max_calls || (bytes > MAX_TEXT_BYTES && count > 0);
                if is_full {
                    break;
                }
                count = count.saturating_add(1);
            }
            let calls = count.saturating_sub(before);
            if calls > 0 {
                shares.push(Share { caller, calls });
            }
            if calls == request.remaining() {
                turns.push_back((caller, requests));
            } else if calls > 0 || is_full {
                break;
            }
        }
        Some((kind?, shares))
    }

    /// The callers in the order of their turns, each with the requests that may run.
    fn turns(&self, call_micros: u64) -> VecDeque<(Caller, impl Iterator<Item = &QueuedRequest>)> {
        let is_debtor = |queue: &CallerQueue| queue.debtor_until(call_micros) > self.clock;
        let debtors_wait =
            self.clock < self.served_at.saturating_add(GRACE_MICROS) || self.waiting().any(|(_, queue)| !is_debtor(queue));
        let yields = |queue: &CallerQueue| queue.yields_until > self.clock;
        let others_go_first = self.waiting().any(|(_, queue)| !is_debtor(queue) && !yields(queue));
        let must_wait = |queue: &CallerQueue| (debtors_wait && is_debtor(queue)) || (others_go_first && yields(queue));
        let mut callers = Vec::from_iter(self.waiting().filter(|(caller, queue)| self.begun == Some(*caller) || !must_wait(queue)));
        callers.sort_by_key(|(caller, queue)| (self.begun != Some(*caller), queue.turn));
        let has_own_rounds = |place: usize| callers.get(place).is_some_and(|(_, queue)| queue.own_sizing.is_some());
        // If the next caller cannot join the round, it gets its turn only when no request has run in part.
        let must_end_turn = self.begun.is_some() && callers.len() > 1 && (has_own_rounds(0) || has_own_rounds(1));
        if has_own_rounds(0) || must_end_turn {
            callers.truncate(1);
        } else {
            callers.retain(|(_, queue)| queue.own_sizing.is_none());
        }
        let allowed = |queue| if must_end_turn || must_wait(queue) { 1 } else { usize::MAX };
        callers.into_iter().map(|(caller, queue)| (caller, queue.requests.iter().take(allowed(queue)))).collect()
    }

    /// The requests that a round's shares are of, each with its number of calls.
    pub fn requests_of<'a>(&'a self, shares: &'a [Share]) -> impl Iterator<Item = (&'a QueuedRequest, usize)> {
        let mut unseen = BTreeMap::new();
        shares.iter().filter_map(move |share| {
            let queue = self.callers.get(&share.caller)?;
            let request = unseen.entry(share.caller).or_insert_with(|| queue.requests.iter()).next()?;
            Some((request, share.calls))
        })
    }

    fn waiting(&self) -> impl Iterator<Item = (Caller, &CallerQueue)> {
        self.callers.iter().filter(|(_, queue)| !queue.requests.is_empty()).map(|(caller, queue)| (*caller, queue))
    }

    const fn next_turn(&mut self) -> u64 {
        self.last_turn = self.last_turn.saturating_add(1);
        self.last_turn
    }
}

const fn max_debt(call_micros: u64) -> u64 {
    call_micros.saturating_mul(MAX_DEBT_LIMITS).saturating_mul(REPAYMENT_FACTOR)
}
