//! Checks the pool's counters and indexes against its requests.

use super::{ClientQueue, RequestPool};
use pbft_invariant::{Checked, ensure, ensure_equal};

impl RequestPool {
    pub fn check_invariants(&self) -> Checked {
        let queues = || self.waiting.values();
        let requests = || queues().flat_map(|queue| queue.requests.values());
        ensure_equal("the number of waiting requests", self.count, requests().count())?;
        ensure_equal("the bytes of waiting requests", self.bytes, requests().map(|pending| pending.request.size()).sum())?;
        ensure_equal("the number of unproposed requests", self.unproposed, queues().map(|queue| queue.unproposed.len()).sum())?;

        let mut in_turn = Vec::from_iter(&self.round_robin);
        in_turn.sort_unstable();
        let unserved = self.waiting.iter().filter(|(_, queue)| !queue.unproposed.is_empty());
        ensure_equal("the clients that wait for a turn", in_turn, unserved.map(|(client, _)| client).collect())?;

        let watched = self.waiting.iter().filter(|(_, queue)| queue.lowest_watched().is_some());
        self.waits.check_invariants(watched.map(|(client, _)| client).collect())?;
        queues().try_for_each(ClientQueue::check_invariants)
    }
}

impl ClientQueue {
    fn check_invariants(&self) -> Checked {
        ensure(!self.requests.is_empty(), "a client's queue has requests")?;
        ensure(self.unproposed.iter().all(|timestamp| self.requests.contains_key(timestamp)), "unproposed requests are held")
    }
}
