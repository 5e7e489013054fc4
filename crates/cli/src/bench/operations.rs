//! Generates the operations that the benchmark's clients submit.

use crate::testnet::Service;
use pbft_services::kv::{KvResult, Operation};
use std::sync::atomic::{AtomicU64, Ordering};

/// A source of operations: puts spread evenly over the keys, or plain payloads for the null service.
#[derive(Debug)]
pub struct Operations {
    service: Service,
    payload: usize,
    keys: u64,
    count: AtomicU64,
}

impl Operations {
    /// Creates a source of `payload`-byte values for `keys` distinct keys.
    pub const fn new(service: Service, payload: usize, keys: u64) -> Self {
        Self { service, payload, keys, count: AtomicU64::new(0) }
    }

    /// The next operation, encoded.
    pub fn next(&self) -> Vec<u8> {
        let index = self.count.fetch_add(1, Ordering::Relaxed);
        let [byte, ..] = index.to_le_bytes();
        let payload = vec![byte; self.payload];
        match self.service {
            Service::Kv => Operation::put(key(index, self.keys), payload).encode(),
            Service::Null => payload,
        }
    }

    /// Whether `result` is a valid result for one of these operations.
    pub fn is_valid_result(&self, result: &[u8]) -> bool {
        match self.service {
            Service::Kv => matches!(KvResult::decode(result), Ok(KvResult::Step(_))),
            Service::Null => result.is_empty(),
        }
    }
}

/// The key of the operation with this index. The order is pseudo-random, but the same in every run.
fn key(index: u64, keys: u64) -> String {
    let scattered = index.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
    format!("key-{:08}", scattered.checked_rem(keys).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn all_keys_are_used() {
        let reached: BTreeSet<String> = (0..2_000).map(|index| key(index, 100)).collect();
        assert_eq!(reached.len(), 100);
        assert_eq!(key(7, 100), key(7, 100));
    }

    #[test]
    fn operations_carry_the_payload_and_results_are_validated() {
        let null = Operations::new(Service::Null, 100, 1);
        assert_eq!((null.next().len(), null.is_valid_result(b""), null.is_valid_result(b"x")), (100, true, false));
        let kv = Operations::new(Service::Kv, 100, 10);
        assert!(kv.next().len() > 100 && !kv.is_valid_result(b""));
    }
}
