//! A network whose service is a program, as release 0.1.5 stored it. These tests need `python3`.

use super::Stored;
use pbft_tests::pbft;
use serde_json::Value;
use std::fs;

fn unpack() -> Stored {
    Stored::unpack("0.1.5", "program")
}

/// Runs `pbft` with a last argument that has spaces, and returns its JSON output.
fn run_with(stored: &Stored, arguments: &str, last: &str) -> Value {
    let mut command = pbft();
    command.args(arguments.split(' ')).args([last, "-o", "json"]).current_dir(&stored.folder);
    let output = command.env("PBFT_TIMEOUT", "90s").output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn the_journals_backup_and_receipt_read_as_they_did() {
    let stored = unpack();
    for id in 0..4 {
        stored.assert_output(&format!("journal verify net/replica-{id}"), &format!("journal-replica-{id}"));
    }
    stored.assert_exit("pbft journal dump net/replica-2", 0, r#""kind":"withdrawn""#);
    stored.assert_output("snapshot verify backup.snapshot --genesis net/genesis.toml", "backup");
    stored.assert_output("receipt verify call.receipt --genesis net/genesis.toml", "receipt");
}

#[test]
fn r40_the_replicas_continue_from_their_state_and_migrate_with_the_released_library() {
    let stored = unpack();
    // Without replica 3, a call needs the votes of replica 2, which has withdrawn its checkpoints.
    let _replicas = [0, 1, 2].map(|id| stored.start_home(&format!("net/replica-{id}")));
    for (operation, result) in [("balance bob", "6"), ("pay carol 1", "paid"), ("balance carol", "8"), ("total", "1000")] {
        assert_eq!(stored.call(operation)["result"], result, "{operation}");
    }
    let _last = stored.start_home("net/replica-3");
    stored.pbft("change version --protocol-version 4 --home net/operator");
    stored.pbft("change call-time 5s --home net/operator");
    for (operation, result) in [("pay carol 1", "paid"), ("balance carol", "9"), ("total", "1000")] {
        assert_eq!(stored.call(operation)["result"], result, "{operation} after the migration");
    }
}

#[test]
fn r22_the_backup_replays_to_its_later_checkpoint_only_with_the_same_rules() {
    let stored = unpack();
    let mut recover = "recover backup.snapshot --home net/operator --output successor".to_owned();
    for id in 0..4 {
        let name = format!("new-{id}");
        let keys = pbft().args(["keygen", "--replica", "--output", &name]).current_dir(&stored.folder).output().unwrap();
        fs::write(stored.folder.join(format!("{name}.toml")), keys.stdout).unwrap();
        recover = format!("{recover} --replica {name}.toml");
    }
    recover.push_str(" --service");

    let ledger = fs::read_to_string(stored.folder.join("ledger.py")).unwrap();
    fs::write(stored.folder.join("other.py"), ledger.replace("state.get(to, 0)", "state.get(to, 1)")).unwrap();
    assert_eq!(run_with(&stored, &recover, "python3 -B other.py")["error"]["code"], "ReplayDiffers");
    assert_eq!(run_with(&stored, &recover, "python3 -B ledger.py")["sequence"], stored.expected("backup")["last_sequence"]);
}
