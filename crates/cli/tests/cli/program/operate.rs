//! Tests the operators' commands on a cluster whose service is a program.

use super::{checkout, ledger, ledger_network, python};
use crate::epochs::wait_for_epoch;
use crate::harness::{Network, Outcome, assert_contains, assert_error, command, eventually};
use serde_json::json;
use std::fs;

const AS_OPERATOR: &str = "--home net/operator";

fn second_ledger() -> String {
    python(&checkout().join("examples/ledger/ledger_v2.py"))
}

/// The result of a call, or the reason for its refusal.
#[track_caller]
fn call(network: &Network, operation: &str) -> String {
    let (_, answer) = network.json(&["call", "--timeout", "60s", operation]);
    answer["result"].as_str().or(answer["refused"].as_str()).unwrap_or_else(|| panic!("{answer}")).to_owned()
}

fn set_command(network: &Network, replica: usize, command: &str) {
    let file = network.home(replica).join("config.toml");
    let mut config: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
    config["service"]["command"] = command.into();
    fs::write(file, config.to_string()).unwrap();
}

/// Runs a command line that gets `--service`, whose value may have spaces.
fn with_service(network: &Network, line: &str, service: &str) -> (i32, serde_json::Value) {
    let mut command = command();
    command.current_dir(network.folder()).args(line.split(' ')).args(["--service", service, "-o", "json"]);
    let outcome = Outcome::from(command.output().unwrap());
    (outcome.code, outcome.json())
}

#[test]
fn r22_before_the_migration_a_backup_needs_no_program_and_recover_takes_its_command_from_no_file() {
    let mut network = Network::start_with(None, &["--service", &ledger(), "--protocol-version", "3"]);
    assert_eq!([call(&network, "open"), call(&network, "pay bob 5")], ["1000", "paid"]);
    network.succeed("status --wait-stable");
    assert_eq!(call(&network, "pay bob 1"), "paid");
    network.kill_all();
    set_command(&network, 0, "false");
    let saved = network.succeed("snapshot save net/replica-0 backup");
    assert_eq!(network.succeed("snapshot save net/replica-0 backup"), saved);
    assert_eq!(network.succeed("snapshot verify backup --genesis net/genesis.toml")["last_sequence"], saved["last_sequence"]);

    let replicas = network.successor_replicas();
    let from_home = format!("recover net/replica-1 {replicas} --output successor --home net/replica-1");
    let missing = network.shell().fail(&from_home, 3, "Configuration");
    assert_contains(missing, "so its program must run these calls again: give --service COMMAND");
    assert!(!network.folder().join("successor").exists());

    // The backup has the certificate that reveals a program with other rules.
    let other = fs::read_to_string(checkout().join("examples/ledger/ledger.py")).unwrap().replace("1000", "2000");
    network.shell().write("other.py", other);
    let other = python(&network.folder().join("other.py"));
    let recover = format!("recover backup {replicas} --output other {AS_OPERATOR}");
    assert_error(with_service(&network, &recover, &other), 1, "ReplayDiffers");
    let (code, recovered) =
        with_service(&network, &format!("recover backup {replicas} --output successor {AS_OPERATOR}"), &ledger());
    assert_eq!(code, 0, "{recovered}");
    assert_eq!((&recovered["sequence"], &recovered["revisions"]), (&saved["last_sequence"], &json!(null)));
}

#[test]
#[ignore = "a long scenario"]
fn r16_a_lost_disk_is_restored_from_a_backup_and_keeps_its_command() {
    let mut network = ledger_network(None);
    assert_eq!([call(&network, "open"), call(&network, "pay bob 5")], ["1000", "paid"]);
    network.succeed("backup run vault --home net/replica-0 --unencrypted");
    network.kill(3);
    fs::remove_dir_all(network.home(3).join("data")).unwrap();
    let restored = network.line(&format!("member restore 3 --output net/replica-3 {AS_OPERATOR}"));
    assert_eq!((restored.code, restored.stderr.contains("[service]")), (0, false), "{restored:?}");
    network.succeed("snapshot restore vault --home net/replica-3");
    network.restart(3);
    wait_for_epoch(&network, 1, 4);
    network.kill(2);
    assert_eq!([call(&network, "pay bob 2"), call(&network, "balance bob")], ["paid", "7"]);
}

#[test]
fn a_new_home_keeps_the_command_or_asks_for_one_and_a_read_only_client_only_reads() {
    let network = ledger_network(None);
    let join =
        |name: &str, like: &str| network.line(&format!("keygen --replica --output {name} --join {like} --listen 127.0.0.1:1"));
    assert_contains(join("first", "net/client-0").stderr, "before you start the replica, set command under [service]");
    assert_eq!(join("second", "net/replica-0").stderr.matches("[service]").count(), 0);
    let table = |home: &str| network.shell().read(&format!("{home}/config.toml")).parse::<toml::Table>().unwrap().remove("service");
    assert_eq!((table("first"), table("second")), (None, table("net/replica-0")));

    assert_eq!(call(&network, "open"), "1000");
    network.redirect("keygen --output reader --join net/client-0", "reader.toml");
    network.succeed(&format!("client add --role read reader.toml {AS_OPERATOR}"));
    assert_eq!(network.succeed("call --read balance --home reader")["result"], "0");
    assert_ne!(network.line("call open --home reader").code, 0);
    assert_eq!(call(&network, "balance"), "1000");
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_second_version_and_a_quota_outlast_a_recovery() {
    let mut network = ledger_network(None);
    assert_eq!(call(&network, "open"), "1000");
    let raise = format!("change version --service-version 2 {AS_OPERATOR}");
    let refusal = network.shell().fail(&raise, 4, "Unsupported");
    assert_contains(refusal, "the program \"ledger\" has service version 1, not 2: upgrade it first");
    (0..4).for_each(|replica| set_command(&network, replica, &second_ledger()));
    network.restart_all();
    assert_eq!(call(&network, "burn 1"), "unknown operation");
    let build = eventually("all programs to start", || {
        let status = network.succeed("status");
        let builds: Option<Vec<&str>> = (0..4).map(|replica| status["replicas"][replica]["program"]["build"].as_str()).collect();
        Some(builds?[0].to_owned())
    });
    let named = format!("version 2 of the program is build {build} at replicas 0, 1, 2 and 3");
    assert_contains(network.succeed(&raise)["warnings"].to_string(), &named);
    assert_eq!(call(&network, "burn 1"), "burnt");
    let lowered = network.succeed(&format!("change quota 1KiB {AS_OPERATOR}"));
    assert_eq!(lowered["warnings"], json!(["if the service holds more than the quota of 1 KiB, writes that grow it are refused"]));
    wait_for_epoch(&network, 2, 4);
    // A backup needs no working command, even while it must wait for the first snapshot after a change.
    set_command(&network, 0, "false");
    assert_eq!(call(&network, "balance"), "999");
    eventually("a backup after the change", || (network.line("snapshot save net/replica-0 backup/").code == 0).then_some(()));
    set_command(&network, 0, &second_ledger());
    network.kill_all();

    let replicas = network.successor_replicas();
    let recover = format!("recover backup net/replica-1 net/replica-2 {replicas} --output successor {AS_OPERATOR}");
    assert!(network.succeed(&recover)["revisions"].is_array());
    network.succeed(&format!("proposal show successor/proposal.toml {AS_OPERATOR}"));
    network.start_successor();
    assert_eq!([call(&network, "burn 2"), call(&network, "balance")], ["burnt", "997"]);
    assert_eq!(call(&network, &format!("pay {} 1", "x".repeat(1024))), "the state would exceed its quota");

    network.succeed("call balance --receipt receipt");
    let verifier = checkout().join("deploy/verify_receipt.py");
    network.shell().script(&format!("python3 '{}' receipt --genesis successor/genesis.toml", verifier.display()));
    eventually("a backup of the successor", || (network.line("snapshot save new-0 second").code == 0).then_some(()));
}

#[test]
fn r40_a_migration_survives_kill_9_and_gives_nobody_new_rights_until_the_operators_do() {
    let mut network = Network::start_with(None, &["--service", &ledger(), "--protocol-version", "3"]);
    assert_eq!([call(&network, "open"), call(&network, "pay bob 5")], ["1000", "paid"]);
    let migrate = format!("change call-time 7s {AS_OPERATOR}");
    assert_contains(network.shell().fail(&migrate, 4, "InvalidChange"), "pbft change version --protocol-version 4");
    network.succeed(&format!("change version --protocol-version 4 {AS_OPERATOR}"));
    wait_for_epoch(&network, 1, 4);
    assert_contains(network.line("doctor").text(), "has not migrated to rounds");
    assert_contains(network.line("get bob").stderr, "pbft change call-time");
    network.succeed(&migrate);
    network.kill_all();
    network.restart_all();
    assert_eq!([call(&network, "pay bob 2"), call(&network, "balance bob")], ["paid", "7"]);
    assert_eq!(network.succeed("status")["replicas"][0]["program"]["call_time_ms"], 7000);

    assert!(!network.line("doctor").text().contains("NoRights"));
    network.shell().fail("get bob", 4, "PermissionDenied");
    network.succeed(&format!("account grant default --read =bob {AS_OPERATOR}"));
    assert_eq!(network.line("get bob").text(), "7");
}

#[test]
fn r22_a_new_version_waits_for_programs_that_are_still_starting() {
    let mut network = ledger_network(None);
    network.shell().write("slow.sh", format!("sleep 3; exec {}", second_ledger()));
    (0..4).for_each(|replica| set_command(&network, replica, &format!("sh {}/slow.sh", network.folder().display())));
    network.restart_all();
    network.succeed(&format!("change version --service-version 2 --timeout 60s {AS_OPERATOR}"));
    assert_eq!([call(&network, "open"), call(&network, "burn 1")], ["1000", "burnt"]);
}
