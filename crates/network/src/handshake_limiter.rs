//! Limits concurrent TLS handshakes, in total and per source address.

use pbft_invariant::deduct;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// Counts handshakes in progress by source, so that unauthenticated hosts cannot lock out real peers (R19).
#[derive(Debug, Default)]
pub(crate) struct HandshakeLimiter(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    total: usize,
    by_origin: BTreeMap<IpAddr, usize>,
}

/// A slot for one handshake, released on drop.
#[derive(Debug)]
pub(crate) struct HandshakeSlot {
    limiter: Arc<HandshakeLimiter>,
    origin: IpAddr,
}

impl HandshakeLimiter {
    /// Takes a slot for a validated address. Returns `None` if that source already holds at least as many slots as remain free of
    /// `max`.
    pub fn begin(self: &Arc<Self>, address: IpAddr, max: usize) -> Option<HandshakeSlot> {
        let origin = origin(address);
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let from_origin = state.by_origin.get(&origin).copied().unwrap_or(0);
        if from_origin >= max.saturating_sub(state.total) {
            return None;
        }
        state.total = state.total.saturating_add(1);
        state.by_origin.insert(origin, from_origin.saturating_add(1));
        Some(HandshakeSlot { limiter: self.clone(), origin })
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        let mut state = self.limiter.0.lock().unwrap_or_else(PoisonError::into_inner);
        deduct(&mut state.total, 1);
        let Some(from_origin) = state.by_origin.get_mut(&self.origin) else { return };
        deduct(from_origin, 1);
        if *from_origin == 0 {
            state.by_origin.remove(&self.origin);
        }
    }
}

/// Groups IPv6 addresses by their /64 prefix, because one host usually controls the whole prefix.
pub(crate) fn origin(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_one_host_cannot_take_all_handshake_slots() {
        let handshake_limiter = Arc::new(HandshakeLimiter::default());
        let begin = |address: &str| handshake_limiter.begin(address.parse().unwrap(), 16);
        let mut open: Vec<_> = (0..20).filter_map(|_| begin("10.0.0.1")).collect();
        assert_eq!(open.len(), 8);
        assert!(begin("::ffff:10.0.0.1").is_none() && begin("10.0.0.2").is_some());
        open.extend((0..20).filter_map(|host| begin(&format!("2001:db8::{host}"))));
        assert_eq!(open.len(), 12, "one network");
        assert!(begin("2001:db8:0:1::1").is_some());
        drop(open);
        assert!(handshake_limiter.0.lock().unwrap().by_origin.is_empty());
    }
}
