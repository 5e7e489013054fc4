//! What all clients together may make this endpoint hold, and each of them (R19).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The budget is counted in pieces of this many bytes on the way in.
const PERMIT_BYTES: usize = 1 << 10;

/// The bound over all clients.
#[derive(Debug)]
pub(crate) struct TotalBudget {
    inbound: Arc<Semaphore>,
    /// How many bytes wait on the way out, and how many may.
    outbound: AtomicUsize,
    max_outbound: usize,
    /// How many of these are each client's own, whatever others leave unread: small answers always have room.
    guaranteed: usize,
}

/// One client's part in it, whatever its connections; none for replicas, whose connections are few and bounded one by one.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Option<Arc<ClientBudget>>);

#[derive(Debug)]
struct ClientBudget {
    total: Arc<TotalBudget>,
    inbound: Arc<Semaphore>,
    outbound: AtomicUsize,
}

/// What one frame takes of the budget; given back when dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    _own: OwnedSemaphorePermit,
    _total: OwnedSemaphorePermit,
}

impl TotalBudget {
    /// So many bytes on the way in; on the way out as many, and as many again if each of so many clients takes its own part.
    pub fn new(bytes: usize, clients: usize) -> Arc<Self> {
        let guaranteed = bytes.checked_div(clients).unwrap_or(0);
        Arc::new(Self { inbound: semaphore(bytes), outbound: AtomicUsize::new(0), max_outbound: bytes, guaranteed })
    }
}

impl Budget {
    pub const NONE: Self = Self(None);

    /// The part of a client whose longest frame has so many bytes: as many may be half received from it.
    pub fn for_client(total: &Arc<TotalBudget>, longest_frame: usize) -> Self {
        let (total, inbound, outbound) = (total.clone(), semaphore(longest_frame), AtomicUsize::new(0));
        Self(Some(Arc::new(ClientBudget { total, inbound, outbound })))
    }

    /// Waits for room for a frame on its way in; meanwhile its stream is not read, and the peer slows down. For its own frames
    /// first: a client that ends none of them keeps no other waiting.
    pub async fn acquire(&self, bytes: usize) -> Option<Permit> {
        let client = self.0.as_ref()?;
        let permits = u32::try_from(bytes.div_ceil(PERMIT_BYTES)).unwrap_or(u32::MAX);
        // Closed only if dropped, which they are not while this waits.
        let own = client.inbound.clone().acquire_many_owned(permits).await.ok()?;
        let total = client.total.inbound.clone().acquire_many_owned(permits).await.ok()?;
        Some(Permit { _own: own, _total: total })
    }

    /// Takes room for a frame on its way out, if there is any. A client has no more of it than it leaves to the others, and its own
    /// part in any case: those that read nothing never take all.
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

    /// Gives back what `take` took.
    pub fn release(&self, bytes: usize) {
        if let Some(client) = &self.0 {
            client.outbound.fetch_sub(bytes, Ordering::Relaxed);
            client.total.outbound.fetch_sub(bytes, Ordering::Relaxed);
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
    fn r19_a_client_takes_no_more_on_the_way_out_than_it_leaves_and_it_comes_back() {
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
    fn r19_however_many_clients_read_nothing_another_one_still_has_room_for_small_frames() {
        let total = TotalBudget::new(4 << 20, 4 << 10);
        let stalled: Vec<Budget> = (0..100).map(|_| Budget::for_client(&total, PERMIT_BYTES)).collect();
        for client in &stalled {
            (0..22).rev().for_each(|power| while client.take(1 << power) {});
        }
        let other = Budget::for_client(&total, PERMIT_BYTES);
        assert!(other.take(1 << 10) && !other.take(1));
    }

    /// Whether there is room at once.
    async fn is_available(budget: &Budget, bytes: usize) -> bool {
        tokio::select! {
            biased;
            _ = budget.acquire(bytes) => true,
            () = std::future::ready(()) => false,
        }
    }

    #[tokio::test]
    async fn r19_a_frame_on_its_way_in_waits_for_its_client_s_others_and_then_for_those_of_all() {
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
