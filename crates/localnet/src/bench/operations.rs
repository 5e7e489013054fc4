//! Generates the operations that the benchmark's clients submit.

use crate::bench::calls::Calls;
use crate::bench::service::Service;
use pbft_services::kv::{ActionResult, Encoding, KeyRange, Put, Range, Response, ResponseBody};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

/// The start of every value, by which a later run knows that it may overwrite the key.
const MARK: &[u8] = b"pbft-bench";

/// A source of operations: puts and gets spread evenly over the keys, or plain payloads for the null service.
#[derive(Debug)]
pub struct Operations {
    format: Format,
    payload: usize,
    keys: u64,
    reads_percent: u8,
    count: AtomicU64,
    /// If set, these replace the puts.
    pub calls: Option<Arc<Calls>>,
}

/// The encoding of operations and their results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Commands of the store.
    Store(Encoding),
    /// Plain bytes, for any other service.
    Null,
}

impl Format {
    /// The form that the gateway and `Store` send.
    pub const COMMAND: Self = Self::Store(Encoding::Command);

    /// The format for a cluster that runs this version of a service.
    pub const fn of(service: Service, version: u32) -> Self {
        match service {
            Service::Kv => Self::Store(Encoding::of_version(version)),
            Service::Null | Service::Other => Self::Null,
        }
    }
}

/// An operation before it is encoded.
#[derive(Debug)]
pub enum Access {
    Put(Vec<u8>, Vec<u8>),
    Get(Vec<u8>),
    Call(Vec<u8>),
}

/// A key that a store holds, with its value.
pub struct Entry {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

impl Operations {
    /// A source of `payload`-byte values for `keys` distinct keys.
    pub const fn new(format: Format, payload: usize, keys: u64, reads_percent: u8) -> Self {
        Self { format, payload, keys, reads_percent, count: AtomicU64::new(0), calls: None }
    }

    pub fn with_calls(self, calls: Option<Arc<Calls>>) -> Self {
        Self { calls, ..self }
    }

    /// Continues the order of keys at a place that no earlier run has reached, so that a rerun does not find its keys in a cache.
    pub fn in_new_order(self) -> Self {
        let micros = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
        Self { count: AtomicU64::new(micros as u64), ..self }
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
        if let Some(calls) = &self.calls {
            return Access::Call(calls.operation(number));
        }
        let ([byte, ..], is_keyed) = (index.to_le_bytes(), self.format != Format::Null);
        let mut value = Vec::with_capacity(self.payload.max(MARK.len()));
        value.extend_from_slice(MARK);
        value.resize(self.payload, byte);
        Access::Put(if is_keyed { key(number) } else { Vec::new() }, value)
    }

    pub fn encode(&self, access: Access) -> Vec<u8> {
        match (self.format, access) {
            (Format::Store(encoding), Access::Put(key, value)) => encoding.encode(&Put::new(key, value).into()),
            (Format::Store(encoding), Access::Get(key)) => encoding.encode(&Range::new(KeyRange::key(key)).into()),
            (Format::Null, Access::Put(_, payload) | Access::Get(payload)) | (_, Access::Call(payload)) => payload,
        }
    }

    /// Whether `result` is a valid result for one of these operations. Every key is written before any is read.
    pub fn is_valid_result(&self, result: &[u8]) -> bool {
        match self.format {
            Format::Store(encoding) => encoding.decode(result).is_ok_and(is_valid_response),
            Format::Null => result.is_empty(),
        }
    }
}

fn is_valid_response(response: Response) -> bool {
    let ResponseBody::Actions(results) = response.body else { return false };
    match results.as_slice() {
        [ActionResult::Put { .. }] => true,
        [ActionResult::Range(found)] => found.entries.len() == 1,
        _ => false,
    }
}

/// The number of the key that the operation with this index uses. The order is pseudo-random.
fn scatter(index: u64, keys: u64) -> u64 {
    (index.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16).checked_rem(keys).unwrap_or(0)
}

pub fn key(number: u64) -> Vec<u8> {
    format!("key-{number:08}").into_bytes()
}

/// The number for which [`key`] gives this key.
pub fn number_of(found: &[u8]) -> Option<u64> {
    let number = str::from_utf8(found).ok()?.strip_prefix("key-")?.parse().ok()?;
    (key(number) == found).then_some(number)
}

/// Whether a benchmark wrote this value. One that is shorter than the mark is recognised only by a run with the same payload.
pub fn is_own_value(value: &[u8], payload: usize) -> bool {
    // A payload that is shorter than the mark has only its start.
    value.starts_with(MARK) || MARK.get(..payload) == Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::codec;
    use pbft_services::kv::{Command, NEWEST_STORE_VERSION, Operation, RangeResult, StoreError};
    use std::collections::BTreeSet;

    fn source(format: Format, reads_percent: u8) -> Operations {
        Operations::new(format, 100, 10, reads_percent)
    }

    #[test]
    fn operations_reach_every_key() {
        assert_eq!((0..2000).map(|index| scatter(index, 100)).collect::<BTreeSet<_>>(), (0..100).collect());
    }

    #[test]
    fn a_benchmark_recognises_its_own_values_however_short() {
        for payload in 0..=MARK.len() + 1 {
            let Access::Put(_, value) = Operations::new(Format::COMMAND, payload, 10, 0).put(0, 7) else { panic!("not a put") };
            assert!(is_own_value(&value, payload), "{payload}");
            assert_eq!(is_own_value(&value, 100), payload >= MARK.len(), "{payload}");
        }
        for foreign in ["", "pb", "data", "pbft-b"] {
            assert!(!is_own_value(foreign.as_bytes(), 4), "{foreign}");
        }
    }

    #[test]
    fn only_store_version_1_gets_operations() {
        let put = |version| source(Format::of(Service::Kv, version), 0).encode(Access::Put(vec![1], vec![2]));
        assert_eq!(put(1), Operation::put([1], [2]).encode());
        for version in 2..=NEWEST_STORE_VERSION {
            assert_eq!(Command::decode(&put(version)), Some(Put::new([1], [2]).into()));
        }
    }

    #[test]
    fn a_refused_command_and_a_missing_key_are_invalid_results() {
        let is_valid = |result: Result<Response, StoreError>| source(Format::COMMAND, 0).is_valid_result(&codec::encode(&result));
        let response = |result| Response { revision: 2, body: ResponseBody::Actions(vec![result]) };
        assert!(is_valid(Ok(response(ActionResult::Put { revision: 2, previous: None }))));
        assert!(!is_valid(Ok(response(ActionResult::Range(RangeResult::default())))));
        assert!(!is_valid(Err(StoreError::Busy)));
    }

    #[test]
    fn the_share_of_reads_is_exact() {
        for percent in [0, 1, 30, 50, 99, 100] {
            let source = source(Format::COMMAND, percent);
            assert_eq!((0..100).filter(|_| matches!(source.next(), Access::Get(_))).count(), usize::from(percent));
        }
    }

    #[test]
    fn operations_carry_the_payload_and_results_are_validated() {
        let (null, kv) = (source(Format::Null, 0), source(Format::COMMAND, 0));
        assert_eq!((null.encode(null.next()).len(), null.is_valid_result(b""), null.is_valid_result(b"x")), (100, true, false));
        assert!(kv.encode(kv.next()).len() > 100 && !kv.is_valid_result(b""));
    }
}
