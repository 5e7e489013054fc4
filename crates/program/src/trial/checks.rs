//! The checks of a trial, in their order.

use super::comparison::Baseline;
use super::report::{Fault, Report};
use super::script::{Moment, Script, ScriptCall};
use super::session::{Session, has_failed};
use super::setup::Setup;
use super::supervised::Subject;
use crate::command::ProgramCommand;
use crate::error::excerpt;
use crate::lines::MAX_CALLS;
use std::sync::Arc;

/// Has the characters that JSON escapes, those that some languages take for the end of a line, and one beyond 16 bits.
const ODD_TEXT: &str = "é ß 漢字 🙂 \"\\ \0 \t \r \n \u{7f} \u{85} \u{2028} \u{2029} \u{feff} ²";
const LARGE_OPERATION_BYTES: usize = 1 << 20;

/// Checks a program against the protocol and, with a script, for determinism.
pub fn run(command: &ProgramCommand, script: Option<&Script>, setup: Setup) -> Report {
    let mut report = Report::default();
    let subject = Subject::new(command, Arc::new(setup));
    let calls = Vec::from_iter(script.into_iter().flat_map(Script::calls).cloned());
    if check_protocol(&mut report, &subject, &calls).is_some()
        && let Some(script) = script
    {
        check_calls(&mut report, &subject, script);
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
    let large = ScriptCall::probe(&"x".repeat(LARGE_OPERATION_BYTES));
    let many = vec![ScriptCall::probe("x"); MAX_CALLS];
    let moment = Moment::default();
    let mut outcomes = Vec::new();
    for (name, calls, property) in [
        ("empty", std::slice::from_ref(empty), "answers an empty operation"),
        ("text", std::slice::from_ref(odd), "answers an operation with non-ASCII and control characters"),
        ("large", std::slice::from_ref(&large), "answers an operation of 1 MiB"),
        ("many", &many, "answers 1,024 calls in one message"),
    ] {
        let answered = session.execute(moment, calls).map(|effects| outcomes.extend(effects.outcomes));
        report.add(name, answered.map(|()| property))?;
    }
    // A correct function may fail on such operations too. Only a file of calls can then show that it works.
    if calls.is_empty() && outcomes.iter().all(|outcome| has_failed(&outcome.result)) {
        return report.add("calls", Err::<String, _>(Fault::AllFailed(Box::new(session.explain_failure()))));
    }

    let reads = session.read(moment, &probes).and_then(|()| session.read(moment, calls));
    report.add("read", reads.map(|()| "answers reads without writing"))?;

    session.always_forgets = true;
    report.add("forget", exchange(&mut session, &probes).map(|()| "accepts the order to drop its cache"))?;

    session.program.adds_fields = true;
    let extended = exchange(&mut session, &probes).and_then(|()| session.read(moment, calls));
    report.add("fields", extended.map(|()| "ignores fields that it does not know"))
}

fn exchange(session: &mut Session, calls: &[ScriptCall]) -> Result<(), Fault> {
    session.execute(Moment::default(), calls)?;
    session.read(Moment::default(), calls)
}

fn check_calls(report: &mut Report, subject: &Subject, script: &Script) -> Option<()> {
    let baseline = match Baseline::record(subject, script) {
        Ok(baseline) => baseline,
        Err(fault) => return report.add("calls", Err::<String, _>(fault)),
    };
    let count = baseline.outcomes().count();
    let refusals = baseline.refusals();
    let verdict = match refusals.first() {
        Some(reason) if refusals.len() == count => Err(Fault::AllRefused(excerpt(reason))),
        _ => Ok(format!("answers the calls: {count} in all, {} refused", refusals.len())),
    };
    report.add("calls", verdict)?;
    report.add("determinism", baseline.check_determinism().map(|()| "a second run gives the same results and writes"))?;
    report.add("cache", baseline.check_forgetting().map(|()| "remembers nothing after the state is replaced"))
}
