//! Tests the options, output and exit codes of `pbft-sim`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use serde_json::{Value, json};
use std::fs::{self, File};
use std::process::{Command, Output};

/// Arguments for a small cluster, so that each seed runs quickly.
const SMALL: [&str; 4] = ["--replicas", "4", "--requests", "30"];

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_pbft-sim"))
}

fn sim(arguments: &[&str]) -> Output {
    program().args(SMALL).args(arguments).output().unwrap()
}

fn text(outcome: &Output) -> &str {
    str::from_utf8(&outcome.stdout).unwrap()
}

fn json(outcome: &Output) -> Value {
    serde_json::from_slice(&outcome.stdout).unwrap()
}

fn document(arguments: &[&str]) -> Value {
    let outcome = sim(&[arguments, &["-o", "json"]].concat());
    assert_eq!(outcome.status.code(), Some(0), "{outcome:?}");
    json(&outcome)
}

#[test]
fn passing_seeds_are_counted() {
    let found = document(&["--seeds", "3", "--byzantine", "none", "--faults", "loss,crash"]);
    assert_eq!((&found["ok"], &found["seeds"], &found["failed"]), (&json!(true), &json!(3), &json!([])));
    for number in ["events", "events_per_s", "seeds_per_s", "elapsed_s"] {
        assert!(found[number].as_f64().unwrap() > 0.0, "{number}: {found}");
    }
    assert_eq!(found.get("trace_hash"), None, "only a single seed has a trace hash");

    let outcome = sim(&["--seeds", "2", "--seed-start", "5", "--threads", "1", "--byzantine", "equivocate,intermittent:mute"]);
    assert_eq!(outcome.status.code(), Some(0), "{outcome:?}");
    assert!(text(&outcome).starts_with("2 seeds and ") && text(&outcome).ends_with("All invariants held.\n"), "{outcome:?}");
}

#[test]
fn the_seed_determines_the_trace() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("trace");
    let found = document(&["--seed", "9"]);
    document(&["--seed", "8", "--faults", "none", "--trace", file.to_str().unwrap()]); // an earlier trace is replaced
    let again = document(&["--seed", "9", "--trace", file.to_str().unwrap()]);
    assert_eq!(found["seeds"], 1);
    assert_eq!(found["trace_hash"].as_str().unwrap().len(), 16);
    assert_eq!((&found["trace_hash"], &found["events"]), (&again["trace_hash"], &again["events"]));
    assert_ne!(found["trace_hash"], document(&["--seed", "9", "--faults", "none"])["trace_hash"]);

    let trace = fs::read_to_string(&file).unwrap();
    assert!(trace.contains("Plan {") && trace.lines().count() as u64 > again["events"].as_u64().unwrap());
}

#[test]
#[ignore = "a long scenario"]
fn a_time_limit_ends_the_run() {
    let found = document(&["--duration", "1ms", "--threads", "1"]);
    assert_eq!(found["seeds"], 1, "at least one seed runs to completion");
    assert_eq!(document(&["--duration", "1ms", "--threads", "1", "--seeds", "1000"])["seeds"], 1);
    assert_eq!(document(&["--duration", "1h", "--seeds", "2"])["seeds"], 2);
}

#[test]
fn invalid_arguments_are_rejected_with_the_valid_choices() {
    for (arguments, hints) in [
        (&["--byzantine", "fib"][..], &["fib is not a strategy", "equivocate", "selective-sender"][..]),
        (&["--byzantine", "mute,"], &["is not a strategy"]),
        (&["--faults", "rain"], &["rain is not a known fault", "loss", "slow-disk"]),
        (&["--seed", "1", "--seeds", "2"], &["cannot be used with"]),
        (&["--duration", "0s"], &["longer than 0"]),
        (&["--seeds", "0"], &["0 is not in 1.."]),
        (&["--twins", "0"], &["0 is not in 1.."]),
        (&["--threads", "0"], &["zero"]),
    ] {
        let outcome = program().args(["-o", "json"]).args(arguments).output().unwrap();
        let message = json(&outcome)["error"]["message"].as_str().unwrap().to_owned();
        assert_eq!(outcome.status.code(), Some(2), "{outcome:?}");
        for hint in hints {
            assert!(message.contains(hint), "{hint}: {message}");
        }
    }
    assert_eq!(program().args(["--replicas", "3"]).output().unwrap().status.code(), Some(2));
    let nowhere = sim(&["--seed", "1", "--trace", "/nowhere/trace"]);
    assert_eq!(nowhere.status.code(), Some(6), "{nowhere:?}");

    let help = sim(&["--help"]);
    assert!(text(&help).contains("Examples:") && text(&help).contains("equivocate") && text(&help).contains("slow-disk"));
}

#[test]
fn a_trace_replaces_no_file_of_another_kind() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config.toml");
    fs::write(&file, "replica = 0\n").unwrap();
    let outcome = sim(&["--seed", "1", "--trace", file.to_str().unwrap(), "-o", "json"]);
    assert_eq!((outcome.status.code(), &json(&outcome)["error"]["code"]), (Some(6), &json!("Exists")));
    assert_eq!(fs::read_to_string(&file).unwrap(), "replica = 0\n");
}

#[test]
fn a_trace_to_redirected_standard_output_is_followed_by_the_summary() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("out");
    let arguments = ["--replicas", "4", "--requests", "5", "--seed", "1", "--trace", "/dev/stdout", "-o", "json"];
    assert!(program().args(arguments).stdout(File::create(&out).unwrap()).status().unwrap().success());
    let text = fs::read_to_string(&out).unwrap();
    assert!(text.trim_start().starts_with("0.000 ms  Plan {"));
    assert_eq!(serde_json::from_str::<Value>(text.lines().last().unwrap()).unwrap()["ok"], true);
}
