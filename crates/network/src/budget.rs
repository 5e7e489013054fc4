//! Byte budgets that limit the memory used for clients, in total and per client (R19).

use pbft_invariant::UNDERFLOW;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes per semaphore permit of the inbound budget.
const PERMIT_BYTES: usize = 1 << 10;

/// The budget shared by all clients.
#[derive(Debug)]
pub(crate) struct TotalBudget {
    inbound: Arc<Semaphore>,
    /// Bytes queued for sending to all clients.
    outbound: AtomicUsize,
    max_outbound: usize,
    /// Outbound bytes guaranteed to each client, so that small responses fit even if other clients stop reading.
    guaranteed: usize,
}

/// One client's budget, shared by all its connections. Replicas have none: their connections are few and limited individually.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Option<Arc<ClientBudget>>);

#[derive(Debug)]
struct ClientBudget {
    total: Arc<TotalBudget>,
    inbound: Arc<Semaphore>,
    outbound: AtomicUsize,
}

/// One incoming frame's share of the budget, returned on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    _own: OwnedSemaphorePermit,
    _total: OwnedSemaphorePermit,
}

impl TotalBudget {
    /// Allows `bytes` inbound and `bytes` outbound. The amounts guaranteed to the `clients` can add up to `bytes` more outbound.
    pub fn new(bytes: usize, clients: usize) -> Arc<Self> {
        let guaranteed = bytes.checked_div(clients).unwrap_or(0);
        Arc::new(Self { inbound: semaphore(bytes), outbound: AtomicUsize::new(0), max_outbound: bytes, guaranteed })
    }
}

impl Budget {
    pub const NONE: Self = Self(None);

    /// Creates a client's budget. Its partly received frames may total `longest_frame` bytes.
    pub fn for_client(total: &Arc<TotalBudget>, longest_frame: usize) -> Self {
        let (total, inbound, outbound) = (total.clone(), semaphore(longest_frame), AtomicUsize::new(0));
        Self(Some(Arc::new(ClientBudget { total, inbound, outbound })))
    }

    /// Waits for budget for an incoming frame. Its stream is not read meanwhile, which slows the peer down. The client's own
    /// budget is taken first, so a client that never finishes its frames does not block others.
    pub async fn acquire(&self, bytes: usize) -> Option<Permit> {
        let client = self.0.as_ref()?;
        let permits = u32::try_from(bytes.div_ceil(PERMIT_BYTES)).unwrap_or(u32::MAX);
        // Acquiring fails only on a closed semaphore, and these are never closed.
        let own = client.inbound.clone().acquire_many_owned(permits).await.ok()?;
        let total = client.total.inbound.clone().acquire_many_owned(permits).await.ok()?;
        Some(Permit { _own: own, _total: total })
    }

    /// Takes budget for an outgoing frame, or returns `false`. A client may hold as much as remains free for the others, or its
    /// guaranteed amount if that is more, so clients that stop reading cannot exhaust the budget.
    #[must_use]
    pub fn take(&self, bytes: usize) -> bool {
        let Some(client) = &self.0 else { return true };
        let [own, total] =
            [&client.outbound, &client.total.outbound].map(|count| count.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes));
        let is_taken = own <= client.total.max_outbound.saturating_sub(total).max(client.total.guaranteed);
        if !is_taken {
            self.release(bytes);
        }
        is_taken
    }

    /// Returns bytes taken with `take`.
    pub fn release(&self, bytes: usize) {
        if let Some(client) = &self.0 {
            for count in [&client.outbound, &client.total.outbound] {
                let before = count.fetch_sub(bytes, Ordering::Relaxed);
                debug_assert!(bytes <= before, "{UNDERFLOW}: {before} - {bytes}");
            }
        }
    }
}

fn semaphore(bytes: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(bytes.div_ceil(PERMIT_BYTES).min(Semaphore::MAX_PERMITS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_client_takes_no_more_outbound_budget_than_remains_free() {
        let total = TotalBudget::new(12, 100);
        let [one, other, third] = [(); 3].map(|()| Budget::for_client(&total, PERMIT_BYTES));
        assert!(one.take(5) && !one.take(2) && one.clone().take(1));
        assert!(other.take(3) && !other.take(1));
        assert!(third.take(1) && !third.take(1));
        one.release(6);
        assert!(third.take(3) && !third.take(1));
        assert!(Budget::NONE.take(usize::MAX));
    }

    #[test]
    fn r19_small_frames_fit_however_many_clients_stop_reading() {
        let total = TotalBudget::new(4 << 20, 4 << 10);
        let stalled: Vec<Budget> = (0..100).map(|_| Budget::for_client(&total, PERMIT_BYTES)).collect();
        for client in &stalled {
            (0..22).rev().for_each(|power| while client.take(1 << power) {});
        }
        let other = Budget::for_client(&total, PERMIT_BYTES);
        assert!(other.take(1 << 10) && !other.take(1));
    }

    /// Returns whether the budget is available without waiting.
    async fn is_available(budget: &Budget, bytes: usize) -> bool {
        tokio::select! {
            biased;
            _ = budget.acquire(bytes) => true,
            () = std::future::ready(()) => false,
        }
    }

    #[tokio::test]
    async fn r19_incoming_frame_waits_for_client_budget_then_total_budget() {
        let total = TotalBudget::new(10 * PERMIT_BYTES, 100);
        let [one, other, third] = [(); 3].map(|()| Budget::for_client(&total, 6 * PERMIT_BYTES));
        let first = one.acquire(6 * PERMIT_BYTES).await;
        assert!(!is_available(&one, 1).await && is_available(&other, 4 * PERMIT_BYTES).await);
        let second = other.acquire(3 * PERMIT_BYTES).await;
        assert!(!is_available(&third, 2 * PERMIT_BYTES).await && is_available(&third, PERMIT_BYTES).await);
        drop(first);
        assert!(is_available(&one, 6 * PERMIT_BYTES).await);
        drop(second);
    }
}
