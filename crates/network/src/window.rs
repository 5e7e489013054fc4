//! Widens the flow control windows of distant clients, from a bounded pool (R19).
//!
//! A window is the most that crosses a connection in one round trip. A client's starts small, because there may be thousands. QUIC
//! cannot take back the credit that it has given, so a widened window returns to the pool only when its connection ends.

use crate::directory::Party;
use pbft_invariant::deduct;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The size of the pool, for both directions together.
pub(crate) const POOL_BYTES: u64 = 1 << 30;
/// A window is sized for this rate, up to the limit.
const BYTES_PER_MICROSECOND: u64 = 128;
const MAX_WINDOW_BYTES: u64 = 8 << 20;
/// A party may hold the free part of the pool divided by this, so no number of connections empties it.
const PARTY_DIVISOR: u64 = 8;
/// A window grows to at most this many times the bytes of one round trip, so a client with little traffic takes nothing.
const GROWTH: u64 = 4;
/// Reading the round trip locks the connection, so the traffic is checked only after this much.
const CHECK_BYTES: usize = 32 << 10;

/// The bytes that each party holds.
#[derive(Debug, Default)]
pub(crate) struct WindowPool(Mutex<BTreeMap<Party, u64>>);

impl WindowPool {
    fn take(&self, party: Party, wanted: u64) -> u64 {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let free = POOL_BYTES.saturating_sub(held.values().sum());
        let own = held.get(&party).copied().unwrap_or(0);
        let granted = wanted.min((free / PARTY_DIVISOR).saturating_sub(own));
        if granted > 0 {
            held.insert(party, own.saturating_add(granted));
        }
        granted
    }

    fn give_back(&self, party: Party, bytes: u64) {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = held.entry(party).or_default();
        deduct(own, bytes);
        if *own == 0 {
            held.remove(&party);
        }
    }
}

/// The window of one direction of a connection.
pub(crate) struct Window {
    pool: Arc<WindowPool>,
    party: Party,
    base: u64,
    granted: u64,
    unchecked_bytes: usize,
    /// The traffic of the current round trip, and its start.
    round_bytes: u64,
    round_start: Instant,
}

impl Window {
    pub fn new(pool: Arc<WindowPool>, party: Party, base: u32) -> Self {
        Self { pool, party, base: base.into(), granted: 0, unchecked_bytes: 0, round_bytes: 0, round_start: Instant::now() }
    }

    /// Counts traffic, and returns the window's new size if it grows.
    pub fn record(&mut self, bytes: usize, round_trip: impl FnOnce() -> Duration) -> Option<u32> {
        self.unchecked_bytes = self.unchecked_bytes.saturating_add(bytes);
        if self.unchecked_bytes < CHECK_BYTES {
            return None;
        }
        let round_trip = round_trip();
        if self.round_start.elapsed() > round_trip {
            self.round_start = Instant::now();
            self.round_bytes = 0;
        }
        self.round_bytes = self.round_bytes.saturating_add(std::mem::take(&mut self.unchecked_bytes) as u64);

        let for_distance = (round_trip.as_micros() as u64).saturating_mul(BYTES_PER_MICROSECOND);
        let wanted = self.round_bytes.saturating_mul(GROWTH).min(for_distance).min(MAX_WINDOW_BYTES);
        if wanted <= self.size() {
            return None;
        }
        let added = self.pool.take(self.party, wanted.saturating_sub(self.size()));
        self.granted = self.granted.saturating_add(added);
        (added > 0).then_some(self.size() as u32)
    }

    const fn size(&self) -> u64 {
        self.base.saturating_add(self.granted)
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        self.pool.give_back(self.party, self.granted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(pool: &Arc<WindowPool>, account: u8, bytes: usize, millis: u64) -> Window {
        let mut window = Window::new(pool.clone(), Party::Account(account), 256 << 10);
        window.record(bytes, || Duration::from_millis(millis));
        window
    }

    #[test]
    fn only_a_busy_and_distant_connection_gets_a_wider_window() {
        let cases = [(4 << 20, 1), (64 << 10, 60), (100_000, 60), (4 << 20, 60), (4 << 20, 9000)];
        let sizes = cases.map(|(bytes, millis)| window(&Arc::default(), 0, bytes, millis).size());
        assert_eq!(sizes, [256 << 10, 256 << 10, 400_000, 7_680_000, 8 << 20]);
    }

    #[test]
    fn r19_accounts_that_never_read_cannot_take_the_windows_of_the_others() {
        let pool = Arc::default();
        let stalled: Vec<Window> = (0..10).cycle().take(4000).map(|account| window(&pool, account, 4 << 20, 150)).collect();
        assert!(stalled.iter().map(|window| window.granted).sum::<u64>() < POOL_BYTES);
        assert_eq!([0, 10].map(|account| window(&pool, account, 4 << 20, 150).size()), [256 << 10, 8 << 20]);
        drop(stalled);
        assert_eq!(*pool.0.lock().unwrap(), BTreeMap::new());
    }
}
