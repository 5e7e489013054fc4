//! Generates the operations that the benchmark's clients submit.

use pbft_services::kv::{KvResult, Operation, StepResult};
use pbft_toolkit::testnet::Service;
use std::sync::atomic::{AtomicU64, Ordering};

/// A source of operations: puts and gets spread evenly over the keys, or plain payloads for the null service.
#[derive(Debug)]
pub struct Operations {
    service: Service,
    payload: usize,
    keys: u64,
    reads_percent: u8,
    count: AtomicU64,
}

/// An operation before it is encoded.
#[derive(Debug)]
pub enum Access {
    Put(Vec<u8>, Vec<u8>),
    Get(Vec<u8>),
}

impl Operations {
    /// A source of `payload`-byte values for `keys` distinct keys.
    pub const fn new(service: Service, payload: usize, keys: u64, reads_percent: u8) -> Self {
        Self { service, payload, keys, reads_percent, count: AtomicU64::new(0) }
    }

    /// The next operation. Reads and writes alternate as evenly as their shares allow.
    pub fn next(&self) -> Access {
        let (index, percent) = (self.count.fetch_add(1, Ordering::Relaxed), u64::from(self.reads_percent));
        let is_read = index.wrapping_mul(percent) % 100 < percent;
        let number = scatter(index, self.keys);
        if is_read { Access::Get(key(number)) } else { self.put(number, index) }
    }

    /// A put to the key with this number. `index` varies the value.
    pub fn put(&self, number: u64, index: u64) -> Access {
        let ([byte, ..], is_keyed) = (index.to_le_bytes(), self.service == Service::Kv);
        Access::Put(if is_keyed { key(number) } else { Vec::new() }, vec![byte; self.payload])
    }

    pub fn encode(&self, access: Access) -> Vec<u8> {
        match access {
            Access::Put(_, payload) if self.service == Service::Null => payload,
            Access::Put(key, value) => Operation::put(key, value).encode(),
            Access::Get(key) => Operation::get(key).encode(),
        }
    }

    /// Whether `result` is a valid result for one of these operations. Every key is written before any is read.
    pub fn is_valid_result(&self, result: &[u8]) -> bool {
        match self.service {
            Service::Kv => {
                matches!(
                    KvResult::decode(result),
                    Ok(KvResult::Step(StepResult::Put { .. } | StepResult::Get { entry: Some(_), .. }))
                )
            }
            Service::Null => result.is_empty(),
        }
    }
}

/// The number of the key that the operation with this index uses. The order is pseudo-random, but the same in every run.
fn scatter(index: u64, keys: u64) -> u64 {
    (index.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16).checked_rem(keys).unwrap_or(0)
}

fn key(number: u64) -> Vec<u8> {
    format!("key-{number:08}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn source(service: Service, reads_percent: u8) -> Operations {
        Operations::new(service, 100, 10, reads_percent)
    }

    #[test]
    fn operations_reach_every_key() {
        assert_eq!((0..2000).map(|index| scatter(index, 100)).collect::<BTreeSet<_>>(), (0..100).collect());
    }

    #[test]
    fn the_share_of_reads_is_exact() {
        for percent in [0, 1, 30, 50, 99, 100] {
            let source = source(Service::Kv, percent);
            assert_eq!((0..100).filter(|_| matches!(source.next(), Access::Get(_))).count(), usize::from(percent));
        }
    }

    #[test]
    fn operations_carry_the_payload_and_results_are_validated() {
        let (null, kv) = (source(Service::Null, 0), source(Service::Kv, 0));
        assert_eq!((null.encode(null.next()).len(), null.is_valid_result(b""), null.is_valid_result(b"x")), (100, true, false));
        assert!(kv.encode(kv.next()).len() > 100 && !kv.is_valid_result(b""));
    }
}
