//! `pbft service test`, with correct programs and with each kind of mistake.

use super::{checkout, ledger, python};
use crate::harness::{Network, Outcome, assert_error, eventually, is_installed, path, pbft, pbft_json};
use serde_json::{Value, json};
use std::fs;
use std::process::Command;

/// Speaks the protocol without the library. A test adds the function `answer`, which gives the body of a `done`.
const BY_HAND: &str = r#"
import json, sys
print(json.dumps({"hello": {"protocol": 1, "service": "raw", "version": 1}}), flush=True)
for line in sys.stdin.buffer:
    message = json.loads(line)
    calls = (message.get("execute") or message["read"])["calls"]
    print(json.dumps({"done": answer(message, calls)}), flush=True)
"#;

fn test(command: &str, calls: &str, options: &[&str]) -> Outcome {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("calls.txt");
    fs::write(&file, calls).unwrap();
    pbft(&[&["service", "test", command, "--calls", path(&file), "--timeout", "60s"], options].concat())
}

/// The report on a script that must fail.
fn failure(script: &str, calls: &str) -> Value {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("program.py");
    fs::write(&file, script).unwrap();
    let outcome = test(&python(&file), calls, &["-o", "json"]);
    assert_eq!((outcome.code, &outcome.json()["ok"]), (1, &json!(false)), "{}", outcome.text());
    outcome.json()
}

/// The report on a program whose operation `odd` runs these statements. Only line 2 of the file has that operation.
fn with_mistake(statements: &str) -> Value {
    let script = format!(
        "import random, time\nfrom pbft import serve\nseen = []\n\
         def execute(state, call):\n    \
             if call.operation == 'note': seen.append(call.time)\n    \
             if call.operation == 'odd': {statements}\n    \
             return 'done'\n\
         serve('odd', execute)\n"
    );
    let report = failure(&script, "note\n@bob odd\nnote\n");
    assert_eq!(last_check(&report).0, "determinism", "{report}");
    assert_eq!((&report["difference"]["line"], &report["difference"]["call"]), (&json!(2), &json!("@bob odd")));
    report["difference"].clone()
}

fn last_check(report: &Value) -> (&str, &str) {
    let check = report["checks"].as_array().unwrap().last().unwrap();
    (check["name"].as_str().unwrap(), check["message"].as_str().unwrap())
}

#[test]
fn the_ledger_passes_as_the_manual_shows() {
    let outcome = test(&ledger(), "\u{feff}@alice open\r\n@alice pay @bob 5\r\n@bob pay @alice 6\r\nbalance\r\n", &[]);
    let manual = include_str!("../../../../../docs/use/test-a-program.md");
    let shown: Vec<&str> = manual.lines().filter(|line| line.starts_with("ok  ")).collect();
    assert_eq!((outcome.code, outcome.text().lines().collect::<Vec<_>>()), (0, shown));
}

#[test]
#[ignore = "a long scenario"]
fn the_ledger_in_go_passes_and_runs_beside_a_liar() {
    if !is_installed("go") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("ledger");
    let mut build = Command::new("go");
    build.args(["build", "-buildvcs=false", "-o", path(&program)]).current_dir(checkout().join("examples/ledger"));
    assert!(build.status().unwrap().success());
    let checked = test(path(&program), "@alice open\n@alice pay @bob 5\n@bob pay @alice 6\nbalance\n", &[]);
    assert_eq!(checked.code, 0, "{}", checked.text());

    let network = Network::start_with(Some("wrong-replier"), &["--service", path(&program)]);
    assert_eq!(network.succeed("call open")["result"], "1000");
    assert_eq!(network.json(&["call", "pay bob 5"]).1["result"], "paid");
    assert_eq!(network.json(&["call", "pay bob 5000"]).1["refused"], "insufficient funds");
    assert_eq!(network.succeed("call --read balance")["result"], "995");
}

#[test]
#[ignore = "a long scenario"]
fn the_real_time_is_found_even_in_whole_seconds() {
    let difference = with_mistake("return str(int(time.time()))");
    assert!(difference["first"]["result"]["ok"].as_str().unwrap() < difference["second"]["result"]["ok"].as_str().unwrap());
}

#[test]
#[ignore = "a long scenario"]
fn a_random_write_is_found_although_the_results_are_equal() {
    let difference = with_mistake("state['winner'] = str(random.random())");
    assert_eq!([&difference["first"]["result"], &difference["second"]["result"]], [&json!({"ok": "done"}); 2]);
    assert_ne!(difference["first"]["writes"]["winner"], difference["second"]["writes"]["winner"]);
}

#[test]
#[ignore = "a long scenario"]
fn the_order_of_a_set_is_found() {
    with_mistake("return ''.join(set('abcdefghijklmnopqrstuvwxyz'))");
}

#[test]
fn a_global_variable_is_found() {
    let difference = with_mistake("return str(len(seen))");
    assert_eq!(difference["first"], json!({"result": {"ok": "0"}, "writes": {}}));
    assert_eq!(difference["second"], json!({"result": {"ok": "1"}, "writes": {}}));
}

#[test]
fn a_program_that_throws_or_refuses_every_call_does_not_pass() {
    let program = "from pbft import Refused, serve\ndef execute(state, call):\n    \
        if call.operation == 'typo': return undefined\n    \
        if call.operation != 'fine': raise Refused('unknown')\n    \
        return 'done'\nserve('typo', execute)\n";
    let report = failure(program, "fine\ntypo\n");
    let (name, message) = last_check(&report);
    assert!(message.starts_with("at line 2: the function failed with an exception"), "{message}");
    assert_eq!((name, message.rsplit(" | ").next()), ("calls", Some("NameError: name 'undefined' is not defined")));

    let refused = "every call was refused, so nothing was tested: add calls that succeed. The first refusal is `unknown`";
    assert_eq!(last_check(&failure(program, "other\n")), ("calls", refused));
}

#[test]
fn a_program_that_always_throws_does_not_pass_without_a_file_of_calls() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("program.py");
    fs::write(&file, "from pbft import serve\nserve('typo', lambda state, call: undefined)\n").unwrap();
    let (code, report) = pbft_json(&["service", "test", &python(&file), "--timeout", "60s"]);
    let (name, message) = last_check(&report);
    assert_eq!((code, name, message.rsplit(" | ").next()), (1, "calls", Some("NameError: name 'undefined' is not defined")));
}

#[test]
#[ignore = "a long scenario"]
fn a_cache_that_survives_forget_is_found() {
    let answer = "cache = []\ndef answer(message, calls):\n    \
        if 'read' in message: return {'results': [None] * len(calls)}\n    \
        cache.extend(calls)\n    \
        return {'results': [{'ok': str(len(cache))}] * len(calls)}\n";
    let report = failure(&format!("{answer}{BY_HAND}"), "count\n");
    let message = "line 1 has another outcome after the state was replaced: `forget` must drop all that the program has cached";
    assert_eq!(last_check(&report), ("cache", message));
}

#[test]
fn each_breach_of_the_protocol_fails_its_own_check() {
    for (statement, check, cause) in [
        ("calls[0]['operation'][0]", "empty", "IndexError: string index out of range"),
        ("assert calls[0]['operation'].isascii(), 'not ASCII'", "text", "AssertionError: not ASCII"),
        ("calls = calls[:1]", "many", "a done must have one result for each call"),
        ("writes = {'key': 'value'}", "read", "a read must not write"),
        ("assert len(message) == 1, 'unknown field'", "fields", "AssertionError: unknown field"),
    ] {
        let answer = format!(
            "def answer(message, calls):\n    writes = {{}}\n    {statement}\n    \
             return {{'results': [{{'ok': ''}}] * len(calls), 'writes': writes}}\n"
        );
        let report = failure(&format!("{answer}{BY_HAND}"), "call\n");
        let (name, message) = last_check(&report);
        assert_eq!((name, message.ends_with(cause)), (check, true), "{message}");
    }
}

#[test]
fn a_program_that_hangs_is_reported_after_the_timeout() {
    let hello = r#"sh -c 'echo "{\"hello\":{\"protocol\":1,\"service\":\"slow\",\"version\":1}}"; sleep 60'"#;
    // The timeout limits the hello too, which a busy machine may delay.
    let (code, report) = eventually("a punctual hello", || {
        Some(pbft_json(&["service", "test", hello, "--timeout", "1s"])).filter(|(_, report)| last_check(report).0 != "hello")
    });
    let message = "the program sent no `done` within 1s: it hangs, or does not flush its output after each line";
    assert_eq!((code, last_check(&report)), (1, ("empty", message)));

    let (code, report) = pbft_json(&["service", "test", "sleep 60", "--timeout", "100ms"]);
    let message = "the program sent no hello within 100ms: it must write that line first, and flush its output";
    assert_eq!((code, last_check(&report)), (1, ("hello", message)));
}

#[test]
fn a_file_that_is_empty_or_too_large_is_refused() {
    for (calls, code, error) in [("# nothing\n".to_owned(), 2, "Usage"), ("x".repeat((1 << 20) + 1), 4, "TooLarge")] {
        let outcome = test("true", &calls, &["-o", "json"]);
        assert_error((outcome.code, outcome.json()), code, error);
    }
}
