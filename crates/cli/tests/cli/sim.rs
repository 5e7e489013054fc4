//! Tests the options, output and exit codes of `pbft sim`.

use crate::harness::{Outcome, path, pbft};
use serde_json::{Value, json};

/// Arguments for a small cluster, so that each seed runs quickly.
const SMALL: [&str; 5] = ["sim", "--replicas", "4", "--requests", "30"];

fn sim(arguments: &[&str]) -> Outcome {
    pbft(&[&SMALL, arguments].concat())
}

fn document(arguments: &[&str]) -> Value {
    let outcome = sim(&[arguments, &["-o", "json"]].concat());
    assert_eq!(outcome.code, 0, "{outcome:?}");
    outcome.json()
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
    assert_eq!(outcome.code, 0, "{outcome:?}");
    assert!(outcome.text().starts_with("2 seeds and ") && outcome.text().ends_with("All invariants held.\n"), "{outcome:?}");
}

#[test]
fn the_seed_determines_the_trace() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("trace");
    let found = document(&["--seed", "9"]);
    document(&["--seed", "8", "--faults", "none", "--trace", path(&file)]); // an earlier trace is replaced
    let again = document(&["--seed", "9", "--trace", path(&file)]);
    assert_eq!(found["seeds"], 1);
    assert_eq!(found["trace_hash"].as_str().unwrap().len(), 16);
    assert_eq!((&found["trace_hash"], &found["events"]), (&again["trace_hash"], &again["events"]));
    assert_ne!(found["trace_hash"], document(&["--seed", "9", "--faults", "none"])["trace_hash"]);

    let trace = std::fs::read_to_string(&file).unwrap();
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
        let outcome = pbft(&[&["sim", "-o", "json"], arguments].concat());
        let message = outcome.json()["error"]["message"].as_str().unwrap().to_owned();
        assert_eq!(outcome.code, 2, "{outcome:?}");
        for hint in hints {
            assert!(message.contains(hint), "{hint}: {message}");
        }
    }
    assert_eq!(pbft(&["sim", "--replicas", "3"]).code, 2);
    let nowhere = sim(&["--seed", "1", "--trace", "/nowhere/trace"]);
    assert_eq!(nowhere.code, 6, "{nowhere:?}");

    let help = pbft(&["sim", "--help"]);
    assert!(help.text().contains("Examples:") && help.text().contains("equivocate") && help.text().contains("slow-disk"));
}

#[test]
fn a_trace_is_played_as_editors_save_it_and_a_mistake_names_its_line() {
    let recorded = include_str!("../../../../docs/traces/06-view-change.txt");
    let commands: String = recorded.lines().filter(|line| !line.starts_with('|')).map(|line| format!("{line}\r\n")).collect();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("trace.txt");
    std::fs::write(&file, format!("\u{feff}{commands}")).unwrap();
    let outcome = pbft(&["sim", "--play", path(&file)]);
    assert_eq!((outcome.code, outcome.text().trim_end()), (0, recorded.trim_end()));

    std::fs::write(&file, "# \u{1b}[2J\ndeliver\n").unwrap();
    assert_eq!(pbft(&["sim", "--play", path(&file)]).text().trim_end(), "# \\u{1b}[2J\ndeliver");

    std::fs::write(&file, "deliver\ncrash 9\n").unwrap();
    let outcome = pbft(&["sim", "--play", path(&file), "-o", "json"]);
    assert_eq!(outcome.code, 3);
    assert!(outcome.json()["error"].to_string().contains("trace.txt: line 2: there is no replica 9: use 0 to 3"), "{outcome:?}");
}
