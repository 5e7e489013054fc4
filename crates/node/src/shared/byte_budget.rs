//! Limits the bytes of client requests queued for the core (R19).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Maximum total size of the client requests queued for the core.
pub const MAX_QUEUED_REQUEST_BYTES: usize = 64 << 20;

/// The unused part of [`MAX_QUEUED_REQUEST_BYTES`]. Clones share one budget.
#[derive(Clone, Debug)]
pub struct ByteBudget(Arc<AtomicUsize>);

/// One request's share of the budget, returned on drop.
#[derive(Debug)]
pub struct Permit {
    left: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.left.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

impl Default for ByteBudget {
    fn default() -> Self {
        Self(Arc::new(AtomicUsize::new(MAX_QUEUED_REQUEST_BYTES)))
    }
}

impl ByteBudget {
    /// Takes `bytes` from the budget, or returns `None` if too little is left.
    pub fn take(&self, bytes: usize) -> Option<Permit> {
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes)).ok()?;
        Some(Permit { left: self.0.clone(), bytes })
    }

    /// Returns the bytes in use and the limit.
    pub fn waiting(&self) -> (usize, usize) {
        (MAX_QUEUED_REQUEST_BYTES.saturating_sub(self.0.load(Ordering::Relaxed)), MAX_QUEUED_REQUEST_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_queued_requests_are_bounded_in_bytes_and_permits_are_returned() {
        let budget = ByteBudget::default();
        let large = budget.take(MAX_QUEUED_REQUEST_BYTES - 3).unwrap();
        assert!(budget.take(4).is_none());
        let small = budget.take(3).unwrap();
        assert_eq!((budget.waiting(), budget.take(1).is_none()), ((MAX_QUEUED_REQUEST_BYTES, MAX_QUEUED_REQUEST_BYTES), true));
        drop(small);
        assert_eq!(budget.waiting().0, MAX_QUEUED_REQUEST_BYTES - 3);
        drop(large);
        assert_eq!(budget.waiting().0, 0);
    }
}
