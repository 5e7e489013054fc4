//! Bounds the memory of responses that clients have yet to read, by disconnecting the slowest clients.

use crate::limits::STALL_TIMEOUT;
use crate::mutex::lock;
use bytes::Bytes;
use pbft_invariant::deduct;
use prometheus_client::metrics::counter::Counter;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{Mutex as AsyncMutex, MutexGuard, Notify};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// A budget for encoded responses. A response counts until the HTTP library drops its bytes.
pub struct SendBudget {
    limit: usize,
    /// Senders that can wait do so from this level on. The rest is for the results of writes, which cannot be made again.
    waiting_level: usize,
    ledger: Mutex<Ledger>,
    /// The queue of senders that wait for free memory.
    turn: AsyncMutex<()>,
    released: Notify,
    disconnected: Counter,
}

#[derive(Default)]
struct Ledger {
    used: usize,
    next_id: u64,
    /// The unread responses, oldest first.
    unread: BTreeMap<u64, Unread>,
}

struct Unread {
    bytes: usize,
    since: Instant,
    /// Closes the response's connection.
    close: CancellationToken,
}

/// A response that releases its charge when dropped.
struct Charged {
    bytes: Vec<u8>,
    id: u64,
    budget: Arc<SendBudget>,
}

impl SendBudget {
    pub fn new(limit: usize, disconnected: Counter) -> Arc<Self> {
        let waiting_level = limit.saturating_sub(limit / 4);
        Arc::new(Self {
            limit,
            waiting_level,
            ledger: Mutex::default(),
            turn: AsyncMutex::new(()),
            released: Notify::new(),
            disconnected,
        })
    }

    /// Charges a response. If the budget is used up, it first closes the connections with the oldest unread responses.
    pub fn charge(self: &Arc<Self>, mut bytes: Vec<u8>, close: &CancellationToken) -> Bytes {
        bytes.shrink_to_fit();
        let mut ledger = lock(&self.ledger);
        while ledger.used >= self.limit {
            self.disconnect_oldest(&mut ledger);
        }
        let id = ledger.next_id;
        ledger.next_id = id.wrapping_add(1);
        ledger.used = ledger.used.saturating_add(bytes.len());
        ledger.unread.insert(id, Unread { bytes: bytes.len(), since: Instant::now(), close: close.clone() });
        Bytes::from_owner(Charged { bytes, id, budget: self.clone() })
    }

    /// Whether a sender that can wait has to.
    pub fn is_crowded(&self) -> bool {
        lock(&self.ledger).used >= self.waiting_level
    }

    /// Waits until the budget is not crowded, closing only connections that have stalled. Other senders wait while the guard is held.
    pub async fn wait_for_memory(&self) -> MutexGuard<'_, ()> {
        let turn = self.turn.lock().await;
        loop {
            let age = {
                let mut ledger = lock(&self.ledger);
                let oldest = ledger.unread.values().next().filter(|_| ledger.used >= self.waiting_level);
                let Some(age) = oldest.map(|oldest| oldest.since.elapsed()) else { return turn };
                if age >= STALL_TIMEOUT {
                    self.disconnect_oldest(&mut ledger);
                    continue;
                }
                age
            };
            let _ = timeout(STALL_TIMEOUT.saturating_sub(age), self.released.notified()).await;
        }
    }

    fn disconnect_oldest(&self, ledger: &mut Ledger) {
        let Some((_, oldest)) = ledger.unread.pop_first() else { return };
        deduct(&mut ledger.used, oldest.bytes);
        if !oldest.close.is_cancelled() {
            oldest.close.cancel();
            self.disconnected.inc();
            tracing::warn!(event = "slow_client", "closing the connection of a client that does not read its responses");
        }
    }
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        let mut ledger = lock(&self.budget.ledger);
        if let Some(unread) = ledger.unread.remove(&self.id) {
            deduct(&mut ledger.used, unread.bytes);
            self.budget.released.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE: usize = 1 << 20;

    #[test]
    fn a_full_budget_disconnects_the_oldest_unread_response() {
        let budget = SendBudget::new(2 << 20, Counter::default());
        let clients = [(); 4].map(|()| CancellationToken::new());
        drop(budget.charge(vec![0; LARGE], &clients[0]));
        let _unread: Vec<Bytes> = clients[1..].iter().map(|client| budget.charge(vec![0; LARGE], client)).collect();
        assert_eq!(clients.map(|client| client.is_cancelled()), [false, true, false, false]);
    }

    #[test]
    fn a_crowded_budget_still_has_room_for_the_result_of_a_write() {
        let (budget, client) = (SendBudget::new(4 * LARGE, Counter::default()), CancellationToken::new());
        let _reads = budget.charge(vec![0; 3 * LARGE], &client);
        assert!(budget.is_crowded());
        let _write = budget.charge(vec![0; LARGE], &client);
        assert!(!client.is_cancelled());
    }

    #[tokio::test]
    async fn a_waiting_sender_spares_a_client_that_reads_but_not_one_that_stalls() {
        let (budget, client) = (SendBudget::new(LARGE, Counter::default()), CancellationToken::new());
        let response = budget.charge(vec![0; LARGE], &client);
        drop(tokio::join!(biased; budget.wait_for_memory(), async { drop(response) }));
        assert!(!client.is_cancelled());

        let _unread = budget.charge(vec![0; LARGE], &client);
        lock(&budget.ledger).unread.values_mut().for_each(|unread| unread.since = unread.since.checked_sub(STALL_TIMEOUT).unwrap());
        drop(budget.wait_for_memory().await);
        assert!(client.is_cancelled());
    }
}
