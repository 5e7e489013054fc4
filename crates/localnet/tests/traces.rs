//! Plays the traces of the manual, and traces with mistakes.
//!
//! With `PBFT_WRITE_DOCS=1`, the first test writes the new results into the files instead of comparing them.

#![allow(clippy::unwrap_used)]

use pbft_localnet::sim::play;
use std::fs;
use std::path::{Path, PathBuf};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/traces")
}

#[test]
fn the_traces_of_the_manual_hold_what_the_cores_do() {
    let files = fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path());
    let traces: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|extension| extension == "txt")).collect();
    assert!(traces.len() >= 10, "{traces:?}");
    let index = fs::read_to_string(folder().join("README.md")).unwrap();
    for path in traces {
        let recorded = fs::read_to_string(&path).unwrap();
        let played = play(&recorded).unwrap().join("\n") + "\n";
        if std::env::var_os("PBFT_WRITE_DOCS").is_some() {
            fs::write(&path, played).unwrap();
            continue;
        }
        assert!(
            played == recorded,
            "{} differs; if that is right, run this test with PBFT_WRITE_DOCS=1:\n{played}",
            path.display()
        );
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(index.contains(name), "README.md does not list {name}");
        assert_eq!(played.contains("AGREEMENT IS BROKEN"), name.contains("too-many-liars"), "{name}");
    }
}

#[test]
fn old_results_are_replaced_whatever_the_spacing_and_case() {
    let played = play("  Request A TO 0 ,1 # first\r\n\t| an old result\r\n\r\nSTATE").unwrap();
    let expected = play("request A to 0, 1\n\nstate").unwrap();
    let results = |lines: &[String]| Vec::from_iter(lines.iter().filter(|line| line.starts_with('|')).cloned());
    assert_eq!(results(&played), results(&expected));
    assert_eq!(played[..2], ["  Request A TO 0 ,1 # first", "| replica 0 receives REQUEST(A) from the client"]);
}

#[test]
fn a_mistake_gets_its_line_and_a_remedy() {
    for (trace, expected) in [
        ("\n| old\nsend A", "line 3: \"send\" is not a command: use replicas, fast-path, "),
        ("request A", "line 1: expected \"to\", but the line ends. For example: request A to 0"),
        ("request A\u{1b} to 0", "line 1: expected a name of up to 32 letters and digits, but found \"A\\u{1b}\". For example: "),
        ("wait 5", "line 1: expected a time of up to 60s, with the unit ms or s, but found \"5\". For example: wait 600ms"),
        ("wait -1s", "line 1: expected a time of up to 60s"),
        ("replicas 3", "line 1: expected the number of replicas from 4 to 16, but found \"3\". For example: replicas 7"),
        ("deliver now", "line 1: expected the end of the line, but found \"now\". For example: deliver"),
        ("lose votes", "line 1: expected one of all, request, pre-prepare, prepare, commit, "),
        ("lose all to 4", "line 1: there is no replica 4: use 0 to 3, or begin the trace with a larger `replicas`"),
        ("deliver\nreplicas 7", "line 2: settings must come first: move this line above all other commands"),
        (
            "forge commit view 0 seq 1 A from 1 to all",
            "line 1: nobody else can sign for the correct replica 1: put `corrupt 1` above",
        ),
        (
            "corrupt 1\nforge pre-prepare view 0 seq 1 A from 1 to 2",
            "line 2: a PRE-PREPARE of view 0 is valid only from its primary",
        ),
        ("corrupt 1\nrestart 1", "line 2: replica 1 is corrupt, and sends only what `forge` says"),
        (&"heal\n".repeat(2_001), "line 2001: a trace has at most 2000 commands: split it"),
    ] {
        let message = play(trace).unwrap_err().to_string();
        assert!(message.starts_with(expected), "{message}");
    }
}
