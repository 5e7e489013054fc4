//! The checks of a trial, in their order.

use super::comparison::Baseline;
use super::report::{Fault, Report};
use super::script::{Script, ScriptCall};
use super::session::{Session, has_failed};
use super::supervised::Subject;
use crate::command::ProgramCommand;
use crate::environment::Environment;
use crate::error::excerpt;
use crate::lines::MAX_CALLS;
use std::time::Duration;

/// Has the characters that JSON escapes, those that some languages take for the end of a line, and one beyond 16 bits.
const ODD_TEXT: &str = "é ß 漢字 🙂 \"\\ \0 \t \r \n \u{7f} \u{85} \u{2028} \u{2029} \u{feff} ²";
const LARGE_OPERATION_BYTES: usize = 1 << 20;

/// Checks a program against the protocol and, with a script, for determinism. It has `timeout` for its hello and for each `done`.
pub fn run(command: &ProgramCommand, script: Option<&Script>, timeout: Duration) -> Report {
    let mut report = Report::default();
    let subject = Subject { command: command.clone(), environment: Environment::Fixed, timeout };
    let calls = script.map_or(&[][..], |script| &script.calls);
    if check_protocol(&mut report, &subject, calls).is_some() && !calls.is_empty() {
        check_calls(&mut report, &subject, calls);
    }
    report
}

fn check_protocol(report: &mut Report, subject: &Subject, calls: &[ScriptCall]) -> Option<()> {
    let mut session = match Session::start(subject) {
        Ok(session) => session,
        Err(fault) => return report.add("hello", Err::<String, _>(fault)),
    };
    report.add("hello", Ok(format!("service {}, version {}", session.hello.service, session.hello.version)))?;

    let probes = [ScriptCall::probe(""), ScriptCall::probe(ODD_TEXT)];
    let [empty, odd] = &probes;
    let large = ScriptCall::probe("x".repeat(LARGE_OPERATION_BYTES));
    let many = vec![ScriptCall::probe("x"); MAX_CALLS];
    let mut results = Vec::new();
    for (name, calls, property) in [
        ("empty", std::slice::from_ref(empty), "answers an empty operation"),
        ("text", std::slice::from_ref(odd), "answers an operation with non-ASCII and control characters"),
        ("large", std::slice::from_ref(&large), "answers an operation of 1 MiB"),
        ("many", &many, "answers 1,024 calls in one message"),
    ] {
        let answered = session.execute(1, calls).map(|effects| results.extend(effects.results));
        report.add(name, answered.map(|()| property))?;
    }
    // A correct function may fail on such operations too. Only a file of calls can then show that it works.
    if calls.is_empty() && results.iter().all(has_failed) {
        return report.add("calls", Err::<String, _>(Fault::AllFailed(Box::new(session.explain_failure()))));
    }

    let reads = session.read(&probes).and_then(|()| session.read(calls));
    report.add("read", reads.map(|()| "answers reads without writing"))?;

    session.always_forgets = true;
    report.add("forget", exchange(&mut session, &probes).map(|()| "accepts the order to drop its cache"))?;

    session.program.adds_fields = true;
    let extended = exchange(&mut session, &probes).and_then(|()| session.read(calls));
    report.add("fields", extended.map(|()| "ignores fields that it does not know"))
}

fn exchange(session: &mut Session, calls: &[ScriptCall]) -> Result<(), Fault> {
    session.execute(2, calls)?;
    session.read(calls)
}

fn check_calls(report: &mut Report, subject: &Subject, calls: &[ScriptCall]) -> Option<()> {
    let baseline = match Baseline::record(subject, calls) {
        Ok(baseline) => baseline,
        Err(fault) => return report.add("calls", Err::<String, _>(fault)),
    };
    let refusals = baseline.refusals();
    let verdict = match refusals.first() {
        Some(reason) if refusals.len() == calls.len() => Err(Fault::AllRefused(excerpt(reason))),
        _ => Ok(format!("answers the calls: {} in all, {} refused", calls.len(), refusals.len())),
    };
    report.add("calls", verdict)?;
    report.add("determinism", baseline.check_determinism().map(|()| "a second run gives the same results and writes"))?;
    report.add("cache", baseline.check_forgetting().map(|()| "remembers nothing after the state is replaced"))
}
