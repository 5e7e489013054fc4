//! Tests that a program's bug costs one call, that operators can see why, and that the past is final (R40).

use super::python;
use crate::harness::{Network, assert_contains, eventually};
use std::fs;

const PROGRAM: &str = r#"
import os, sys
from pbft import serve

def execute(state, call):
    if call.operation == "add":
        state["count"] = str(int(state.get("count", "0")) + 1)
    elif call.operation == "loop":
        while True:
            pass
    elif call.operation == "exit":
        state["count"] = "lost"
        print("out of luck", file=sys.stderr, flush=True)
        os._exit(3)
    elif call.operation == "dice":
        state["count"] = os.urandom(8).hex()
    elif call.operation == "large":
        return "x" * 1_500_000
    return state.get("count", "0")

serve("counter", execute)
"#;

/// A running network of the program, and the folder with the program's file.
fn start(strategy: Option<&str>) -> (Network, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("counter.py");
    fs::write(&script, PROGRAM).unwrap();
    (Network::start_with(strategy, &["--service", &python(&script)]), folder)
}

/// The result of `pbft call`, or the reason for the refusal.
#[track_caller]
fn call(network: &Network, arguments: &str) -> String {
    let answer = network.line(&format!("call {arguments} --timeout 120s -o json")).json();
    answer["result"].as_str().or(answer["refused"].as_str()).unwrap_or_else(|| panic!("{answer}")).to_owned()
}

#[test]
fn r40_a_bad_call_is_refused_named_and_recorded_beside_a_false_reporter() {
    let (network, _folder) = start(Some("false-reporter"));
    assert_eq!(call(&network, "add"), "1");
    assert_eq!(call(&network, "exit"), "the program crashed on this call");
    assert_eq!(call(&network, "dice"), "the replicas computed different outcomes for this call");
    assert_eq!([call(&network, "large").len(), call(&network, "large --read").len()], [1_500_000; 2]);
    assert_eq!(call(&network, "exit --read"), "the program crashed on this call");
    assert_eq!(call(&network, "add"), "2");

    let client = network.succeed("history count")["versions"][0]["author"]["client"].as_str().unwrap().to_owned();
    let findings = network.line("doctor --home net/operator -o json").json()["findings"].clone();
    let mut messages = findings.as_array().unwrap().iter().map(|finding| finding["message"].as_str().unwrap());
    let crash = messages.find(|message| message.contains("crashed")).unwrap_or_else(|| panic!("{findings}"));
    assert_contains(crash, &format!("refused a call of client {client} (replica "));
    let round = crash.split(' ').nth(1).unwrap();
    let record = (1..4).find_map(|replica| {
        let outcome = network.line(&format!("service round {round} --home net/replica-{replica}"));
        (outcome.code == 0).then(|| outcome.text().to_owned())
    });
    let expected = format!(
        "this replica has no outcome: the program ended (exit status: 3)\noutput: out of luck\ncall of client {client}: exit\n"
    );
    assert_contains(record.unwrap(), &expected);
    assert_eq!(network.line("service round 999 --home net/replica-1").code, 1);
}

#[test]
#[ignore = "a long scenario"]
fn r40_an_endless_call_or_read_is_refused_at_the_time_that_the_operators_set() {
    let (network, _folder) = start(None);
    network.succeed("change call-time 1s --home net/operator");
    assert_eq!([call(&network, "loop"), call(&network, "loop --read")], ["the call took too long"; 2]);
    assert_eq!(call(&network, "add"), "1");
}

#[test]
fn r40_an_edited_program_changes_no_accepted_result_and_recover_needs_none() {
    let (mut network, folder) = start(None);
    assert_eq!([call(&network, "add"), call(&network, "add")], ["1", "2"]);
    network.kill_all();
    fs::write(folder.path().join("counter.py"), PROGRAM.replace("+ 1", "+ 100")).unwrap();
    network.restart_all();
    assert_eq!(eventually("a get", || Some(network.line("get count")).filter(|outcome| outcome.code == 0)).text(), "2");
    assert_eq!(call(&network, "add"), "102");
    network.succeed("get count --receipt receipt");
    assert_contains(network.line("receipt verify receipt --genesis net/genesis.toml").text(), "request: get ");
    assert_contains(network.line("put count 0").stderr, "only its calls change");

    network.kill_all();
    let replicas = network.successor_replicas();
    network
        .succeed(&format!("recover net/replica-0 net/replica-1 net/replica-2 {replicas} --output successor --home net/operator"));
    network.start_successor();
    assert_eq!(call(&network, "add"), "202");
}
