//! Tests that each launcher starts a program, and that a bad program costs only its replica.

use super::{ledger, ledger_network, python};
use crate::harness::{
    Network, Shell, assert_contains, assert_error, command, consecutive_ports, eventually, path, pbft, pbft_json,
};
use pbft_client::Client;
use pbft_localnet::{Process, Signal};
use std::fs;
use std::path::Path;
use std::time::Duration;

const HELLO: &str = r#"{"hello": {"protocol": 1, "service": "ledger", "version": 1}}"#;

#[track_caller]
fn call(client: &Path, operation: &str) -> String {
    let outcome = pbft(&["call", "--home", path(client), "--timeout", "60s", operation]);
    assert_eq!(outcome.code, 0, "{outcome:?}");
    outcome.text().trim_end().to_owned()
}

/// Replaces the `[service]` table of replica 3, and restarts that replica.
fn restart_with(network: &mut Network, command: Option<&[&str]>) {
    let file = network.home(3).join("config.toml");
    let mut config: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
    config.remove("service");
    if let Some(command) = command {
        let service = toml::Table::from_iter([("command".to_owned(), command.to_vec().into())]);
        config.insert("service".to_owned(), service.into());
    }
    fs::write(file, config.to_string()).unwrap();
    network.restart(3);
}

/// Waits until replica 3 has stopped, and returns its exit code and its message.
fn last_message(network: &mut Network) -> (Option<i32>, String) {
    let (code, log) = network.wait_for_exit(3);
    (code, log.lines().rfind(|line| line.starts_with("pbft: ")).expect(&log).to_owned())
}

#[test]
#[ignore = "a long scenario"]
fn a_devnet_runs_a_program_beside_a_liar_and_restarts_from_its_folder() {
    let folder = tempfile::tempdir().unwrap();
    let (home, ledger) = (folder.path().join("net"), ledger());
    let base_port = consecutive_ports(4)[0].port().to_string();
    let devnet = ["devnet", "--home", path(&home), "--base-port", &base_port];
    let first = (
        &["--service", &ledger, "--quota", "1MiB", "--byzantine", "3=wrong-replier"][..],
        &[("open", "1000"), ("pay bob 5", "paid")][..],
    );
    let second = (&[][..], &[("balance bob", "5")][..]);
    for (run, (options, calls)) in [first, second].into_iter().enumerate() {
        let mut process = Process::spawn(command().args(devnet).args(options), folder.path().join(format!("{run}.log"))).unwrap();
        eventually("the devnet to be ready", || {
            assert_eq!(process.exit_status(), None, "{}", process.log());
            process.log().contains("Ctrl-C").then_some(())
        });
        assert_contains(process.log(), &format!(" call --home {} OPERATION\n", path(&home.join("client-0"))));
        for (operation, result) in calls {
            assert_eq!(call(&home.join("client-0"), operation), *result);
        }
        process.signal(Signal::TERM).unwrap();
        assert!(process.wait().unwrap().success());
    }
    assert_error(pbft_json(&[&devnet[..], &["--service", "kv"]].concat()), 6, "Exists");
    assert_error(pbft_json(&[&devnet[..], &["--quota", "2MiB"]].concat()), 6, "Exists");
    assert_contains(fs::read_to_string(home.join("genesis.toml")).unwrap(), "first_quota_bytes = 1048576\n");
}

#[test]
#[ignore = "a long scenario"]
fn a_program_starts_with_its_quota_and_doctor_sees_the_usage_from_every_home() {
    let network = Network::start_with(None, &["--service", &ledger(), "--quota", "1KiB"]);
    assert_eq!(call(&network.client(), "open"), "1000");
    assert_eq!(call(&network.client(), &format!("pay {} 1", "x".repeat(804))), "paid");
    assert_eq!(network.json(&["call", "pay bob 1"]).1["refused"], "the state would exceed its quota");
    for home in ["client-0", "operator", "replica-0"] {
        let finding = eventually("a finding about the quota", || {
            let diagnosis = network.line(&format!("doctor --home net/{home} -o json")).json();
            diagnosis["findings"].as_array()?.iter().find(|finding| finding["code"] == "StoreFull").cloned()
        });
        assert_contains(finding["message"].as_str().unwrap(), "the program's state uses 97% of its quota of 1 KiB (1000 bytes)");
    }
}

#[test]
fn a_testnet_is_not_created_for_an_unusable_program() {
    let folder = tempfile::tempdir().unwrap();
    let output = folder.path().join("net");
    let named_kv = format!("sh -c 'echo \"$0\"; read line' '{}'", HELLO.replace("ledger", "kv"));
    for (options, code, message) in [
        (&["--service", "kvv"][..], 3, "the built-in services are kv and null, so --service `kvv` was run as a program: "),
        (&["--service", "sh 'x"], 2, "--service: the command has an unclosed quotation mark"),
        (&["--service", &named_kv], 3, "the program calls its service \"kv\", which is the name of a built-in one"),
    ] {
        let outcome = pbft(&[&["testnet", "--replicas", "4", "--output", path(&output)], options].concat());
        assert_contains(&outcome.stderr, message);
        assert_eq!((outcome.code, output.exists()), (code, false));
    }
}

#[test]
#[ignore = "a long scenario"]
fn the_ceremony_writes_the_command_only_into_the_local_replicas_home() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.write("ledger", format!("#!/bin/sh\nexec {}\n", ledger()));
    shell.script("chmod +x ledger");
    for name in ["a", "b", "c", "d"] {
        shell.succeed(&format!("ceremony card {name} --address {name}.example.org:7100"));
    }
    let combine = "ceremony combine a/a.card b/b.card c/c.card d/d.card --service ./ledger --quota 1GiB";
    shell.fail(&format!("{combine} --accounts --protocol-version 3"), 2, "Usage");
    let summary = shell.succeed(combine);
    assert_eq!(summary["description"][2], "Its service is the program \"ledger\", which decides what each client may do.");
    assert_contains(summary["description"][3].as_str().unwrap(), "The service has version 1, quota 1 GiB.");
    assert_eq!(summary["description"][4], "The account a may read the program's whole state.");
    assert_eq!(summary["warnings"], serde_json::json!([]));
    let adopt = format!("ceremony adopt cluster.toml a --words {}", summary["words"].as_str().unwrap().replace(' ', "-"));
    let warning = "a/replica needs the command of the service's program: give --service COMMAND, or set command under [service] in \
                   its config.toml";
    assert_eq!(shell.succeed(&adopt)["warnings"], serde_json::json!([warning]));
    shell.fail(&format!("{adopt} --service null"), 3, "Configuration");
    assert_eq!(shell.succeed(&format!("{adopt} --service ./ledger"))["warnings"], serde_json::json!([]));
    assert_eq!(shell.script("grep -rlF ./ledger a cluster.toml"), "a/replica/config.toml");
}

#[test]
fn r40_a_replica_without_a_working_program_is_not_ready_but_keeps_voting() {
    let mut network = ledger_network(None);
    restart_with(&mut network, None);
    let (code, message) = last_message(&mut network);
    assert_contains(message, "the service \"ledger\" is a program: set its command");
    assert_eq!(code, Some(3));

    restart_with(&mut network, Some(&["./late"]));
    network.kill(2);
    assert_eq!(call(&network.client(), "open"), "1000");
    let unready = || network.json(&["status"]).1["replicas"][3]["unready"].as_str().map(str::to_owned);
    eventually("the replica to name its program", || unready().filter(|reason| reason.contains("its program does not start")));

    network.shell().write("net/replica-3/late.new", format!("#!/bin/sh\nexec {}\n", ledger()));
    network.shell().script("cd net/replica-3 && chmod +x late.new && mv late.new late");
    eventually("the replica to be ready", || unready().is_none().then_some(()));
    assert_eq!(call(&network.client(), "balance"), "1000");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_program_sees_no_secret_variable_or_descriptor_and_ends_with_its_replica() {
    const SCRIPT: &str = r#"
import json, os
from pbft import serve
open_files = [fd for fd in range(1024) if os.path.exists(f"/proc/self/fd/{fd}")]
folder = os.environ["TMPDIR"]
with open(f"{folder}/seen.new", "w") as file:
    json.dump({"pid": os.getpid(), "files": open_files, "variables": list(os.environ)}, file)
os.rename(f"{folder}/seen.new", f"{folder}/seen.json")
serve("ledger", lambda state, call: "")
"#;
    let secrets = ["SSH_AUTH_SOCK", "CREDENTIALS_DIRECTORY", "PBFT_HOME"];
    let mut network = ledger_network(None);
    let script = network.folder().join("report.py");
    let temporary = tempfile::tempdir().unwrap();
    let program_folder = || fs::read_dir(temporary.path()).unwrap().next().map(|entry| entry.unwrap().path());
    fs::write(&script, SCRIPT).unwrap();
    let shell = network.shell().with("PBFT_CONFIG_SERVICE__COMMAND", python(&script));
    let shell = shell.with("PBFT_CONFIG_SERVICE__DIRECTORY", network.folder()).with("TMPDIR", temporary.path());
    let shell = secrets.iter().fold(shell, |shell, name| shell.with(name, network.folder().join("unused")));
    network.restart_in(&shell, 3);
    let seen = eventually("the program to start", || fs::read(program_folder()?.join("seen.json")).ok());
    let seen: serde_json::Value = serde_json::from_slice(&seen).unwrap();
    assert_eq!(seen["files"], serde_json::json!([0, 1, 2]));
    let variables = seen["variables"].as_array().unwrap().iter().map(|name| name.as_str().unwrap());
    let leaked: Vec<&str> = variables.filter(|name| secrets.contains(name) || name.starts_with("PBFT_")).collect();
    assert_eq!(leaked, [""; 0]);
    network.kill(3);
    // A zombie has no command line, and may wait long for its new parent.
    let command_line = format!("/proc/{}/cmdline", seen["pid"]);
    eventually("the program to end", || fs::read(&command_line).unwrap_or_default().is_empty().then_some(()));
    eventually("its temporary folder to be removed", || program_folder().is_none().then_some(()));
}

#[test]
fn killing_everything_loses_no_accepted_call_and_runs_none_twice() {
    const PAYMENTS: usize = 200;
    let mut network = ledger_network(None);
    assert_eq!(call(&network.client(), "open"), "1000");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(async { Client::open(network.client()).unwrap() });
    let (accepted, results) = std::sync::mpsc::channel();
    for _ in 0..4 {
        let (client, accepted) = (client.clone(), accepted.clone());
        runtime.spawn(async move {
            for _ in 0..PAYMENTS / 4 {
                let paid = client.request_with_timeout(vec![b"pay bob 1".to_vec()], Duration::from_secs(60)).await;
                accepted.send(paid.unwrap().results[0].to_vec()).unwrap();
            }
        });
    }
    drop(accepted);
    // The client repeats the requests that are in flight during the crash.
    let mut paid: Vec<Vec<u8>> = results.iter().take(PAYMENTS / 4).collect();
    network.kill_all();
    network.restart_all();
    paid.extend(results);
    assert_eq!(paid, vec![b"paid".to_vec(); PAYMENTS]);
    let balances = ["balance bob", "balance"].map(|operation| call(&network.client(), operation));
    assert_eq!(balances, ["200", "800"]);
}
