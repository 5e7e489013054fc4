//! Runs a cluster's past calls in an old and a new program. Both get each call in the same state, so one difference causes no others.

use super::report::{Difference, Fault, Outcome};
use super::script::{Moment, ScriptCall};
use super::session::Session;
use super::setup::Setup;
use super::supervised::Subject;
use crate::command::ProgramCommand;
use crate::limits::OVER_QUOTA;
use crate::lines::{Call, CallResult};
use pbft_message::call::FAILED;
use pbft_services::kv::SettledCall;
use std::sync::Arc;

/// Two programs, and the state that the feed has led to. Its methods fail with the cause in words.
pub struct Replay {
    old: Session,
    new: Session,
    /// The version at which the new program runs, if it is not that of each call.
    version: Option<u32>,
}

impl Replay {
    /// Starts the programs.
    pub fn start(old: &ProgramCommand, new: &ProgramCommand, setup: Setup) -> Result<Self, String> {
        let version = setup.version;
        let setup = Arc::new(setup);
        let start = |name: &str, command| {
            let mut session = Session::start(&Subject::new(command, setup.clone())).map_err(|fault| blame(name, &fault))?;
            session.always_forgets = true;
            Ok::<_, String>(session)
        };
        Ok(Self { old: start("old", old)?, new: start("new", new)?, version })
    }

    /// Runs the call on a line of the feed, and then gives the state the writes that it had in the cluster. Returns `None` if it did
    /// not run, and otherwise the two outcomes.
    pub fn run(&mut self, line: usize, settled: SettledCall) -> Result<Option<Difference>, String> {
        let SettledCall { number, time, version, account, user, client, timer, operation, result, refused, failed, writes, .. } =
            settled;
        // Such a call would stop the programs again.
        let has_stopped_program = failed && refused.as_deref() != Some(FAILED);
        let is_upgrade = timer.as_ref().is_some_and(|name| name.starts_with("upgrade/")) && !self.old.hello.upgrade;
        let can_run = operation.is_some() && !has_stopped_program && !is_upgrade;
        let operation = operation.unwrap_or_default();
        let text = format!("call {number}: {operation}");
        let client = client.map(|client| client.0.to_string()).unwrap_or_default();
        let call = ScriptCall { line, text, call: Call { client, account, user, timer, operation } };
        let moment = Moment { time: time.unwrap_or(0), version };
        let outcomes = can_run.then(|| self.compare(moment, &call)).transpose()?;
        // The replicas refuse some calls whatever the program answers.
        let own_refusal = refused.filter(|reason| reason != OVER_QUOTA);
        let answer = result.map(CallResult::Ok).or_else(|| own_refusal.map(CallResult::Refused));
        if outcomes.as_ref().zip(answer).is_some_and(|(outcomes, answer)| outcomes.first.result != answer) {
            return Err(format!(
                "the old program does not give call {number} the answer that the feed has, so a comparison would prove nothing: check \
                 that it is the program which ran, that the feed follows --state, and that --accounts names all accounts"
            ));
        }
        let recorded = Outcome { writes, ..Outcome::only(CallResult::Ok(String::new())) };
        self.old.apply(&call, &recorded);
        self.new.apply(&call, &recorded);
        Ok(outcomes)
    }

    fn compare(&mut self, moment: Moment, call: &ScriptCall) -> Result<Difference, String> {
        let first = self.old.try_alone(moment, call).map_err(|fault| blame("old", &fault.at_line(call.line)))?;
        let moment = Moment { version: self.version.or(moment.version), ..moment };
        let second = self.new.try_alone(moment, call).map_err(|fault| blame("new", &fault.at_line(call.line)))?;
        Ok(Difference { line: call.line, call: call.text.clone(), first, second })
    }
}

fn blame(program: &str, fault: &Fault) -> String {
    format!("the {program} program failed: {fault}")
}
