//! Tests that `pbft devnet` restarts the network in its directory, that its gateway uses the emulated links, and how it handles
//! SIGHUP.

use crate::gateway::http::{Gateway, base64};
use crate::harness::{assert_error, command, consecutive_ports, eventually, path, pbft, pbft_json};
use pbft_localnet::{Process, Signal};
use serde_json::json;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

#[test]
#[ignore = "a long scenario"]
fn devnet_restarts_its_network_with_the_data_and_the_links() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("net");
    // Ports that the devnet chose would be free for other tests between its two runs.
    let base_port = consecutive_ports(8)[0].port().to_string();
    let devnet = ["devnet", "--home", path(&home), "--base-port", &base_port, "--profile", "wan", "--latency", "20ms"];
    let client = |arguments: &[&str]| pbft(&[&["--home", path(&home.join("client-0")), "--timeout", "60s"], arguments].concat());
    for (log, arguments, output) in [("first.log", &["put", "a", "kept"][..], "revision 2"), ("second.log", &["get", "a"], "kept")]
    {
        let mut process = Process::spawn(command().args(devnet), folder.path().join(log)).unwrap();
        eventually("the devnet to be ready", || {
            assert_eq!(process.exit_status(), None, "{}", process.log());
            process.log().contains("is ready").then_some(())
        });
        let outcome = client(arguments);
        assert!(outcome.code == 0 && outcome.text().contains(output), "{outcome:?}");
        assert_error(pbft_json(&devnet), 6, "Port");
        process.signal(Signal::TERM).unwrap();
        assert!(process.wait().unwrap().success());
    }
    assert_error(pbft_json(&[&devnet[..3], &["--profile", "lan"]].concat()), 6, "Exists");
    assert_error(pbft_json(&[&devnet[..], &["--replicas", "7"]].concat()), 6, "Exists");
}

#[test]
#[ignore = "a long scenario"]
fn the_gateway_of_a_devnet_is_a_round_trip_away_from_the_replicas() {
    let folder = tempfile::tempdir().unwrap();
    let gateway = Gateway::of_devnet(folder.path(), &["--profile", "wan", "--latency", "150ms", "--byzantine", "3=wrong-replier"]);
    gateway.put("a", "1");
    // A read needs no message between replicas (R21), so only the gateway's links delay it. A busy machine cannot make it faster.
    for _ in 0..5 {
        let began = Instant::now();
        let found = gateway.call("kv/range", json!({ "key": base64("a") }));
        let time = began.elapsed();
        assert_eq!(found["kvs"][0]["value"], base64("1"));
        assert!(time >= Duration::from_millis(150), "{time:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc and GNU env")]
#[ignore = "a long scenario"]
fn a_hangup_removes_the_temporary_network_unless_it_is_ignored() {
    for (disposition, signals, code) in
        [("--default-signal=HUP", &[Signal::HUP][..], 0), ("--ignore-signal=HUP", &[Signal::HUP, Signal::INT], 130)]
    {
        let (logs, temporary) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut devnet = Command::new("env");
        devnet.args([disposition, env!("CARGO_BIN_EXE_pbft"), "devnet", "--base-port", "0"]).env("TMPDIR", temporary.path());
        let mut process = Process::spawn(&mut devnet, logs.path().join("log")).unwrap();
        eventually("the devnet to be ready", || {
            assert_eq!(process.exit_status(), None, "{}", process.log());
            process.log().contains("is ready").then_some(())
        });
        signals.iter().for_each(|signal| process.signal(*signal).unwrap());
        assert_eq!(process.wait().unwrap().code(), Some(code), "{disposition}");
        assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0, "{disposition}");
    }
}
