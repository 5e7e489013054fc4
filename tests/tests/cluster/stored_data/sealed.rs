//! A network with store version 5, whose register has entries and whose range is sealed: the formats that release 0.1.4 added.

use super::Stored;
use pbft_localnet::Process;
use pbft_tests::{eventually, pbftd};
use serde_json::{Value, json};
use std::process::Command;

const DEALS: &str = "get shared/deals/ --prefix";

fn unpack() -> Stored {
    Stored::unpack("6b563197", "sealed")
}

/// Starts the replicas, and the `ssh-agent` that signs for replica 3. Returns `None` if that program is not installed.
async fn start(stored: &Stored) -> Option<Vec<Process>> {
    if Command::new("ssh-agent").arg("--help").output().is_err() {
        eprintln!("skipped: ssh-agent is not installed");
        return None;
    }
    let (socket, home) = (stored.folder.join("agent"), stored.folder.join("net/replica-3"));
    let agent = Process::spawn(Command::new("ssh-agent").arg("-Da").arg(&socket), stored.folder.join("agent.log")).unwrap();
    let mut add_key = Command::new("ssh-add");
    add_key.arg(stored.folder.join("replica.key")).env("SSH_AUTH_SOCK", &socket);
    eventually("the agent holds the key", async || add_key.output().unwrap().status.success().then_some(())).await;

    let mut last = pbftd();
    last.args(["start", "--home"]).arg(&home).env("SSH_AUTH_SOCK", &socket);
    let mut processes: Vec<Process> = (0..3).map(|id| stored.start_home(&format!("net/replica-{id}"))).collect();
    processes.extend([Process::spawn(&mut last, home.join("log")).unwrap(), agent]);
    Some(processes)
}

fn entries(register: &Value) -> &[Value] {
    register["entries"].as_array().unwrap()
}

#[test]
fn the_cluster_file_journals_backup_and_receipts_read_as_they_did() {
    let stored = unpack();
    stored.assert_output("ceremony show cluster.toml", "cluster");
    for id in 0..4 {
        stored.assert_output(&format!("journal verify net/replica-{id}"), &format!("journal-replica-{id}"));
    }
    stored.assert_output("snapshot verify backup.snapshot --genesis net/genesis.toml", "backup");
    stored.assert_output("receipt verify entry.receipt --genesis net/genesis.toml", "entry-receipt");

    stored.assert_output("secret reveal deal.receipt shared/deals/2 --allow-forgery", "revealed");
    let value_key = stored.expected("revealed")["value_key"].as_str().unwrap().to_owned();
    stored
        .assert_output(&format!("receipt verify deal.receipt --genesis net/genesis.toml --value-key {value_key}"), "deal-receipt");
}

#[tokio::test(flavor = "multi_thread")]
async fn r38_the_values_open_with_the_stored_and_with_the_shared_secrets() {
    let stored = unpack();
    let Some(mut replicas) = start(&stored).await else { return };
    stored.assert_output("secret list", "secrets");
    stored.assert_output(DEALS, "deals");

    // Without replica 1, a write needs the signatures that the agent makes.
    replicas[1].kill();
    assert_eq!(stored.pbft("put alpha/new value")["revision"], 8);

    stored.assert_exit("pbft get shared/deals/1 --home net/client-1 --timeout 90s -o json", 3, "NoSecret");
    stored.pbft("secret accept for-beta.txt --home net/client-1");
    stored.assert_output("secret list --home net/client-1", "secrets");
    assert_eq!(stored.pbft(&format!("{DEALS} --home net/client-1"))["kvs"], stored.expected("deals")["kvs"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn r37_the_register_and_the_sealed_values_outlast_the_switch_to_store_version_6() {
    let stored = unpack();
    let Some(_replicas) = start(&stored).await else { return };
    let released = stored.expected("register");
    let kinds: Vec<&Value> = entries(&released).iter().map(|entry| &entry["type"]).collect();
    assert_eq!(json!(kinds), json!(["policy", "joint_write", "configuration", "policy", "policy", "joint_write"]));
    stored.assert_output("register", "register");
    stored.assert_output("account list", "accounts");
    let before = stored.pbft("register");
    let members = stored.pbft("member list");
    assert_eq!((&members["configuration"], &members["service_version"]), (&stored.expected("members")["configuration"], &json!(5)));

    let posted = stored.pbft("change version --service-version 6 --protocol-version 3 --post --home net/operator");
    for operator in [1, 2] {
        stored.pbft(&format!("proposal approve {} --home net/operator-{operator}", posted["digest"].as_str().unwrap()));
    }
    assert_eq!(stored.pbft("member list")["service_version"], 6);
    let after = stored.pbft("register");
    let (switch, earlier) = entries(&after).split_last().unwrap();
    assert_eq!(earlier, entries(&before));
    assert_eq!((&switch["number"], &switch["epoch"]), (&json!(7), &json!(2)));
    stored.assert_output(DEALS, "deals");
    stored.pbft("put shared/deals/1 rewritten");
    assert_eq!(stored.pbft("get shared/deals/1")["value"], "rewritten");
}
