//! Tests of the child process and its failures, with shell scripts (R40).

use super::fixture::{HELLO, configure, genesis, run};
use crate::child::Limit;
use crate::lines::{Call, Calls};
use crate::worker::{Event, Job, Launcher, Worker};
use crate::{Environment, Program, ProgramCommand, ProgramService};
use pbft_message::Incident;
use pbft_message::round::Failure;
use pbft_protocol::service::OnDisk;
use std::assert_matches;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

const DONE: &str = r#"{"done":{"results":[{"ok":"fine"}]}}"#;

fn command(arguments: &[&str]) -> ProgramCommand {
    ProgramCommand::new(&Vec::from_iter(arguments.iter().map(|word| (*word).to_owned())), Path::new("/"), &[])
}

fn script(text: &str) -> ProgramCommand {
    command(&["sh", "-c", text])
}

fn inline(command: ProgramCommand) -> ProgramService {
    ProgramService::new(&genesis(3), Arc::new(command))
}

/// The failure of a program that runs a script after its hello, and gets two calls.
fn failure(after_hello: &str, operation: &str) -> String {
    let mut service = inline(script(&format!("echo '{HELLO}'; {after_hello}")));
    run(&mut service, &[operation]);
    run(&mut service, &[operation]);
    service.storage_failure().unwrap().to_string().strip_prefix("at sequence number 7, ").unwrap().to_owned()
}

#[test]
fn r40_a_script_answers_calls_larger_than_a_pipe() {
    let program = script(&format!("echo '{HELLO}'; head -n 1 >/dev/null; echo '{DONE}'"));
    let mut service = inline(program);
    assert_eq!(run(&mut service, &["x".repeat(1 << 18)]), ["fine"]);
}

#[test]
fn r40_a_program_that_cannot_start_is_explained() {
    let error = |command: ProgramCommand| command.hello_of("test").unwrap_err().to_string();
    let hello = |from, to| script(&format!("echo '{}'", HELLO.replace(from, to)));
    assert!(error(command(&[])).ends_with("give --service COMMAND"));
    assert_eq!(error(hello("test", "other")), r#"the program is the service "other", but the genesis names "test""#);
    assert_eq!(error(hello("1", "9")), "the program speaks protocol 9, but this build speaks protocol 1");
    assert_eq!(error(hello("2", "0")), "the program broke the protocol: its version must be at least 1");
    let missing = error(command(&["no-such-program"]));
    assert!(missing.starts_with("the program ended (exit status: 127); its standard error ends with: "), "{missing}");
    assert!(missing.ends_with("no-such-program: not found"), "{missing}");
    assert_eq!(
        error(ProgramCommand::new(&["sh".to_owned()], Path::new("/no/such"), &[])),
        "cannot start the program through /bin/sh in the directory /no/such: No such file or directory (os error 2)"
    );
}

#[test]
fn r40_a_missing_hello_names_the_likely_cause() {
    let mut program = script("sleep 60").spawn(Environment::Fixed).unwrap();
    program.set_limit(Limit::Hello(Duration::ZERO));
    assert_eq!(
        program.receive().unwrap_err().to_string(),
        "the program sent no hello within 0 s: most likely it does not flush its standard output after each line"
    );
}

#[test]
fn r40_an_exit_is_reported_with_the_last_lines_of_standard_error() {
    let expected = "the program ended (exit status: 3); its standard error ends with: first | out of luck";
    let exit = r"read -r line; printf 'first\nout of luck\n\n' >&2; exit 3";
    assert_eq!(failure(exit, "call"), expected);
    assert_eq!(failure(&format!("sleep 60 & {exit}"), "call"), expected, "another process holds the pipes");
}

#[test]
fn r40_standard_error_is_escaped_and_bounded() {
    let escaped = failure(r"read -r line; printf 'a\033b' >&2", "call");
    assert_eq!(escaped.rsplit_once(": ").unwrap().1, r"a\u{1b}b");
    let long = failure("read -r line; printf '%09000d' 0 >&2", "call");
    assert_eq!(long.rsplit_once(": ").unwrap().1, "0".repeat(200) + "...");
    let many = failure("read -r line; seq 30 >&2", "call");
    let last: Vec<_> = (11..=30).map(|number| number.to_string()).collect();
    assert_eq!(many.rsplit_once(": ").unwrap().1, last.join(" | "));
}

#[test]
fn r40_rubbish_is_quoted() {
    assert_eq!(
        failure("read -r line; echo debugging; sleep 60", "call"),
        "the line `debugging` is not a message of the protocol (expected value at line 1 column 1): a program must print all else \
         to standard error"
    );
}

#[test]
fn r40_an_endless_line_is_cut_off() {
    assert_eq!(failure("read -r line; cat /dev/zero", "call"), "the program sent a line of more than 67108864 bytes");
}

#[test]
fn r40_a_surplus_line_is_not_taken_for_the_next_answer() {
    let twice = format!(r"read -r line; printf '%s\n%s\n' '{DONE}' '{DONE}'; sleep 60");
    assert_eq!(failure(&twice, "call"), format!("the program wrote `{DONE}` when it should have read its input"));
}

#[test]
fn r40_a_program_that_writes_without_reading_causes_no_deadlock() {
    assert_eq!(failure("sleep 0.2; yes", &"x".repeat(1 << 20)), "the program wrote `y` when it should have read its input");
}

#[test]
fn r40_the_environment_is_cleared() {
    assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
    let mut program = script(r#"echo "${CARGO_MANIFEST_DIR-unset} $PATH""#).spawn(Environment::Fixed).unwrap();
    assert_eq!(program.receive().unwrap(), format!("unset {}", std::env::var("PATH").unwrap()));
}

#[test]
fn r40_a_program_starts_anew_only_for_a_call_in_another_environment() {
    let answer = r#"{\"done\":{\"results\":[{\"ok\":\"$((calls += 1)) ${PYTHONHASHSEED-random}\"}]}}"#;
    let program = script(&format!("echo '{HELLO}'; while read -r line; do echo \"{answer}\"; done"));
    let mut service = inline(program);
    for (versions, expected) in [(&[4][..], "1 0"), (&[3, 4], "2 0"), (&[3], "1 random"), (&[2], "2 random"), (&[4], "1 0")] {
        for version in versions {
            configure(&mut service, *version, 1);
        }
        assert_eq!(run(&mut service, &["call"]), [expected]);
    }
}

#[test]
fn r40_no_descriptor_is_inherited() {
    let inheritable = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), 63).unwrap();
    rustix::io::fcntl_setfd(&inheritable, rustix::io::FdFlags::empty()).unwrap();
    let mut program = script(&format!("test -e /dev/fd/{} && echo open || echo closed", inheritable.as_raw_fd()))
        .spawn(Environment::Fixed)
        .unwrap();
    assert_eq!(program.receive().unwrap(), "closed");
}

#[test]
fn r40_dropping_a_program_ends_the_processes_that_it_started() {
    let mut program = script("trap '' TERM; sleep 60 & echo $!; wait").spawn(Environment::Fixed).unwrap();
    let id = program.receive().unwrap();
    let is_running = || {
        let state = Command::new("ps").args(["-o", "stat=", "-p", &id]).output().unwrap().stdout;
        !matches!(state.trim_ascii().first(), None | Some(b'Z'))
    };
    assert!(is_running());
    drop(program);
    let began = Instant::now();
    while is_running() {
        assert!(began.elapsed() < Duration::from_secs(30));
    }
}

fn next_event(worker: &mut dyn Worker) -> Event {
    let event = (0..60_000).find_map(|_| {
        std::thread::sleep(Duration::from_millis(1));
        worker.poll(Duration::ZERO)
    });
    event.expect("the worker has an event")
}

/// Runs one call, and returns its failure and the program's output.
fn failure_of(worker: &mut dyn Worker, operation: &str, limit: Duration) -> (Option<Failure>, Vec<String>) {
    let calls = vec![Call::of(operation)];
    let calls = Arc::new(Calls { version: 1, time: Some(1), separate_writes: true, calls, ..Calls::default() });
    worker.begin(Duration::ZERO, Job { calls, limit });
    loop {
        match next_event(worker) {
            Event::Started(_) => {}
            Event::Asks(_) => worker.answer(Some(crate::lines::ToProgram::Values(vec![None]))),
            Event::Finished(run) => return (run.result.err().map(|(failure, _)| failure), run.output.to_vec()),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn r40_a_worker_ends_a_call_at_each_limit_and_starts_the_program_again() {
    let program = script(&format!(
        r#"echo '{HELLO}'; while read -r line; do case $line in
            *hang*) sleep 600;;
            *ask*) while :; do echo '{{"get":["a"]}}'; read -r line; done;;
            *exit*) echo 'out of luck' >&2; exit 3;;
            *rubbish*) echo rubbish;;
            *hoard*) (tail /dev/zero; :);;
            *) echo '{DONE}';;
        esac; done"#
    ));
    let mut worker = program.for_replica(Path::new("/no/such"), 20 << 20, false).start_worker("test", Arc::new(|| {}));
    let [short, long] = [100, 60_000].map(Duration::from_millis);
    let mut failures =
        vec![("hang", short, Failure::TooSlow), ("ask", short, Failure::TooSlow), ("rubbish", long, Failure::Crashed)];
    if cfg!(target_os = "linux") {
        failures.push(("hoard", long, Failure::TooMuchMemory));
    }
    for (operation, limit, failure) in failures {
        assert_eq!(failure_of(&mut *worker, operation, limit).0, Some(failure), "{operation}");
        assert_eq!(failure_of(&mut *worker, "fine", long).0, None, "after {operation}");
    }
    assert_eq!(failure_of(&mut *worker, "exit", long), (Some(Failure::Crashed), vec!["out of luck".to_owned()]));
}

#[test]
fn r40_a_worker_tries_again_after_a_failed_start_and_after_an_exit_between_calls() {
    let program = script(&format!(r#"test -e "$TMPDIR/tried" || {{ touch "$TMPDIR/tried"; exit 1; }}; echo '{HELLO}'"#));
    let mut worker = program.start_worker("test", Arc::new(|| {}));
    assert_matches!(next_event(&mut *worker), Event::FailedToStart);
    assert_matches!(next_event(&mut *worker), Event::Started(_));
    assert_matches!(next_event(&mut *worker), Event::Started(_));
}

#[test]
fn r40_only_the_newest_records_of_each_kind_are_kept() {
    let data = tempfile::tempdir().unwrap();
    let program = command(&[]).for_replica(data.path(), 0, false);
    for round in 1..=102 {
        let incident = Incident { round, time: 0, callers: Vec::new(), is_refused: round == 1, claims: Vec::new() };
        program.keep_record(&incident, &round.to_string());
    }
    let records = [1, 2, 3, 102].map(|round| crate::read_record(data.path(), round).unwrap_or_default());
    assert_eq!(records, ["1", "", "3", "102"]);
}
