//! Tests the example service in `examples/counter.rs`.

#[allow(dead_code, reason = "the example's `main` is not called")]
#[path = "../../examples/counter.rs"]
mod example;

use example::Counter;
use pbft_crypto::SecretKey;
use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::service::{Context, Service};

fn execute(counter: &mut Counter, operation: &[u8]) -> Vec<u8> {
    let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
    counter.execute(&Context { client, time: 0, sequence: SequenceNumber(1), max_result_bytes: 1024 }, operation)
}

#[test]
fn the_counter_adds_reads_and_rejects_invalid_operations() {
    let mut counter = Counter::default();
    assert_eq!(execute(&mut counter, b"add 5"), b"5");
    assert_eq!(execute(&mut counter, b"add 37"), b"42");
    for invalid in [b"add -1".as_slice(), b"add 18446744073709551615", b"", b"subtract 1", &[0xff]] {
        assert!(execute(&mut counter, invalid).starts_with(b"error: "));
    }
    assert_eq!(execute(&mut counter, b"read"), b"42");
}

#[test]
fn the_counter_is_restored_from_its_snapshot() {
    let mut counter = Counter::default();
    execute(&mut counter, b"add 42");
    let snapshot = counter.snapshot();
    assert_eq!(counter.changed_chunks(), [0]);
    let mut restored = Counter::default();
    restored.restore(vec![snapshot.chunk(0)]).unwrap();
    assert_eq!(execute(&mut restored, b"add 1"), b"43");
    assert_eq!(restored.restore(vec![vec![1]]).unwrap_err().chunk, 0);
    assert_eq!(execute(&mut restored, b"read"), b"43");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_replicates_the_counter_and_outlives_a_replica() {
    let mut lines = Vec::new();
    example::run(|line| lines.push(line)).await.unwrap();
    let refused = "subtract 1: error: neither `add NUMBER` nor `read`";
    assert_eq!(lines, ["started 4 replicas", "add 5: 5", refused, "stopped replica 0", "add 37: 42", "read: 42"]);
}
