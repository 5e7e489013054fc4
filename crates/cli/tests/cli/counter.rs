//! Tests the example service in `examples/counter.rs`.

#[allow(dead_code, reason = "the example's `main` is not called")]
#[path = "../../examples/counter.rs"]
mod example;

use crate::harness::{Shell, consecutive_ports, edit_genesis, eventually};
use example::Counter;
use pbft_crypto::SecretKey;
use pbft_message::{Authenticator, ClientId, MARKED_READS_PROTOCOL, NEWEST_PROTOCOL, SequenceNumber};
use pbft_node::Home;
use pbft_protocol::service::{Context, Service};
use pbft_recovery::snapshot::open;
use pbft_replica::replay_backup;
use tokio_util::sync::CancellationToken;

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

#[test]
fn the_example_founds_a_cluster_of_the_newest_protocol_version() {
    let folder = tempfile::tempdir().unwrap();
    let homes = example::create_homes(folder.path()).unwrap();
    assert_eq!(Home::load(&homes[0]).unwrap().genesis.protocol_version(), NEWEST_PROTOCOL);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_replicates_the_counter_and_outlives_a_replica() {
    let mut lines = Vec::new();
    example::run(|line| lines.push(line)).await.unwrap();
    let refused = "subtract 1: error: neither `add NUMBER` nor `read`";
    assert_eq!(lines, ["started 4 replicas", "add 5: 5", refused, "stopped replica 0", "add 37: 42", "read: 42"]);
}

#[test]
#[ignore = "a long scenario"]
fn the_counter_is_backed_up_without_its_code_also_after_a_change() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path()).with("PBFT_HOME", "net/client-0");
    shell.succeed(&format!("testnet --replicas 4 --service null --output net --base-port {}", consecutive_ports(4)[0].port()));
    edit_genesis(&shell.path("net"), |genesis| {
        genesis.service.name = "counter".to_owned();
        (genesis.parameters.checkpoint_interval, genesis.parameters.log_window) = (2, 8);
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let stop = CancellationToken::new();
    let _stops_replicas = stop.clone().drop_guard();
    let home = |id: usize| Home::load(&shell.path(&format!("net/replica-{id}"))).unwrap();
    let start = |id| drop(runtime.spawn(pbft_node::run(home(id), Counter::default(), None, stop.child_token())));
    let add_one = || drop(shell.script(&format!("'{}' call 'add 1'", env!("CARGO_BIN_EXE_pbft"))));
    let saved_total = |backup: &str| {
        let file = open(&shell.path(backup)).unwrap();
        let mut counter = replay_backup(file, Counter::default(), &Authenticator::new(home(0).genesis)).unwrap();
        execute(&mut counter, b"read")
    };
    (0..4).for_each(start);
    (0..12).for_each(|_| add_one());
    let saved = shell.succeed("snapshot save net/replica-0 first");
    assert_eq!((saved["sequence"].as_u64(), saved_total("first")), (Some(0), b"12".to_vec()));

    shell.succeed("change parameters max_clients=500 --home net/operator");
    add_one();
    eventually("a snapshot of the new epoch", || (shell.line("snapshot save net/replica-0 second/").code == 0).then_some(()));
    assert_eq!(shell.succeed("snapshot verify second --genesis net/genesis.toml")["epoch"], 1);
    assert_eq!(saved_total("second"), b"13");
}

#[test]
fn r21_a_read_never_changes_the_counter_before_or_after_the_switch_of_the_protocol() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path()).with("PBFT_HOME", "net/client-0");
    shell.succeed(&format!("testnet --replicas 4 --service null --output net --base-port {}", consecutive_ports(4)[0].port()));
    edit_genesis(&shell.path("net"), |genesis| {
        genesis.service.name = "counter".to_owned();
        genesis.set_protocol_version(MARKED_READS_PROTOCOL - 1);
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let stop = CancellationToken::new();
    let _stops_replicas = stop.clone().drop_guard();
    for id in 0..4 {
        let home = Home::load(&shell.path(&format!("net/replica-{id}"))).unwrap();
        runtime.spawn(pbft_node::run(home, Counter::default(), None, stop.child_token()));
    }
    shell.write("add", "add 5");
    let exit_code = |options: &str| {
        shell.script(&format!("'{}' call {options} --timeout 60s < add > /dev/null 2>&1 || echo $?", env!("CARGO_BIN_EXE_pbft")))
    };
    assert_eq!(exit_code(""), "");
    assert_eq!(["--read", "--read --receipt early"].map(exit_code), ["4", "4"]);
    shell.fail("call --read read --timeout 60s", 4, "ReadCouldWrite");

    shell.succeed(&format!("change version --protocol-version {MARKED_READS_PROTOCOL} --timeout 60s --home net/operator"));
    assert_eq!(["--read", "--read --receipt late"].map(exit_code), ["7", "7"]);
    for command in ["call --read read", "call --read read --receipt total", "call read"] {
        assert_eq!(shell.succeed(&format!("{command} --timeout 60s"))["result"], "5");
    }
}
