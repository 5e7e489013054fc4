//! The kinds of data that make commands costly.

use pbft_client::Client;
use pbft_message::Parameters;
use pbft_services::kv::{Command, KeyRange, LeaseId, Put, RangeEnd, Response, StoreError};
use std::time::Duration;
use tokio::time::sleep;

/// The lease that holds keys, if the data has leases.
pub const HOLDER: LeaseId = 1;
/// The number of further leases.
const LEASES: u64 = 200_000;
/// The time to live of leases that must not expire, in seconds.
pub const LONG_TTL: u64 = 3600;

/// Keys that differ only in their last bytes, with equal values.
#[derive(Clone, Copy)]
pub struct Data {
    pub name: &'static str,
    pub keys: u64,
    key_bytes: usize,
    value_bytes: usize,
    pub has_leases: bool,
}

pub const DATA: [Data; 5] = [
    Data { name: "short keys", keys: 300_000, key_bytes: 16, value_bytes: 8, has_leases: false },
    Data { name: "long keys", keys: 20_000, key_bytes: 4096, value_bytes: 8, has_leases: false },
    Data { name: "large values", keys: 100, key_bytes: 16, value_bytes: 1 << 20, has_leases: false },
    Data { name: "leases, short keys", keys: 90_000, key_bytes: 16, value_bytes: 8, has_leases: true },
    Data { name: "leases, long keys", keys: 4000, key_bytes: 4096, value_bytes: 8, has_leases: true },
];

impl Data {
    pub fn key(self, number: u64) -> Vec<u8> {
        format!("{}{number:08}", "k".repeat(self.key_bytes - 8)).into_bytes()
    }

    pub fn value(self) -> Vec<u8> {
        vec![b'v'; self.value_bytes]
    }

    /// The first `count` keys.
    pub fn range(self, count: u64) -> KeyRange {
        // A short start leaves more of the request for further actions.
        let end = if count < self.keys { RangeEnd::before(self.key(count)) } else { RangeEnd::Prefix };
        KeyRange { start: b"k"[..].into(), end }
    }

    pub async fn fill(self, client: &Client) {
        let count = if self.has_leases { LEASES + 1 } else { 0 };
        run_all(client, (HOLDER..=count).map(|id| Command::Grant { id, ttl: LONG_TTL, sent: 0 })).await;
        self.write(client, self.keys).await;
    }

    /// Writes the first `count` keys.
    pub async fn write(self, client: &Client, count: u64) {
        let (lease, value) = (Some(if self.has_leases { HOLDER } else { 0 }), self.value());
        run_all(client, (0..count).map(|number| Put { lease, ..Put::new(self.key(number), &value) }.into())).await;
    }
}

/// The number of operations of this size that fit into a request.
pub fn operations_per_request(bytes: usize) -> usize {
    let limits = Parameters::default();
    ((limits.max_request_bytes - 256) / (bytes + 8)).min(limits.max_operations)
}

/// Runs commands of one size in full requests, and repeats those that find the store busy.
pub async fn run_all(client: &Client, commands: impl Iterator<Item = Command>) {
    let mut operations = commands.map(|command| command.encode()).peekable();
    while let Some(first) = operations.peek() {
        let count = operations_per_request(first.len());
        let mut request: Vec<Vec<u8>> = operations.by_ref().take(count).collect();
        loop {
            let mut results = client.request(request.clone()).await.unwrap().results.into_iter();
            request.retain(|_| Response::decode(&results.next().unwrap()) == Err(StoreError::Busy));
            if request.is_empty() {
                break;
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}
