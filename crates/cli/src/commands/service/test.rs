//! `pbft service test`: checks a service program without a cluster.

use super::against;
use super::difference::show_difference;
use crate::commands::kv::input_failure;
use pbft_kv::state_file::read_entries;
use pbft_message::ServiceParameters;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{FormatOption, by_ok, print_text};
use pbft_os::{CommandLine, ExitCode};
use pbft_program::ProgramCommand;
use pbft_program::trial::{self, FirstState, Report, Script, Setup};
use pbft_services::kv::Timer;
use pbft_text::duration::parse_time;
use pbft_text::{Limit, decode_text, escape, size};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CALLS_LIMIT: Limit = Limit { name: "a file of calls", bytes: 1 << 20 };

/// Check a service program against the protocol, and find calls that are not deterministic.
///
/// It starts the program as a replica does, and needs no cluster. With --calls, it runs the calls in separate processes, at
/// different real times, alone and in groups, with and without a cache. It names the first call whose result or writes differ.
/// It also fails if the function throws on one of the calls, or refuses all of them.
///
/// With --against, it instead runs a cluster's past calls in the old and the new program, and shows each call whose outcomes differ.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
    \n  pbft service test \"python3 ledger.py\"\
    \n  pbft service test \"python3 ledger.py\" --calls calls.txt --state state.jsonl\
    \n  pbft service test \"python3 new.py\" --against \"python3 old.py\" --state state.jsonl --feed feed.jsonl\
    \n\nExit code 0 if all checks pass, 1 if one fails.")]
pub struct Test {
    /// The command that starts the program. It is split as a shell would split it, and runs in the current directory.
    command: CommandLine,
    #[arg(long, value_name = "FILE", help = calls_help())]
    calls: Option<PathBuf>,
    /// Start from this file of JSON lines, such as `pbft service export` writes.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// The version of the service, instead of the state's or the program's highest. With --against, that of the new program, instead of each call's own.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    service_version: Option<u32>,
    /// The cluster's accounts, separated by commas, instead of those that make calls.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    accounts: Vec<String>,
    /// The command of the program that the cluster has run.
    #[arg(long, value_name = "OLD-COMMAND", requires = "feed", conflicts_with = "calls")]
    against: Option<CommandLine>,
    /// The calls for --against, as `pbft calls -o json` prints them. They must follow the state.
    #[arg(long, value_name = "FILE", requires = "against")]
    feed: Option<PathBuf>,
    /// The time in which the program must start, and answer each message.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_time)]
    timeout: Duration,
    #[command(flatten)]
    output: FormatOption,
}

fn calls_help() -> String {
    format!(
        "A file with one operation on each line, or - for standard input. \"@alice pay @bob 5\" is a call of the client alice, with \
         bob's key in place of @bob. \"#! wait 1h\" lets time pass. Blank lines and other lines that start with # are skipped. At most {} calls and {}",
        trial::MAX_CALLS,
        size::display(CALLS_LIMIT.bytes)
    )
}

impl Test {
    pub fn run(self) -> ExitCode {
        if let Some((old, feed)) = self.against.as_ref().zip(self.feed.as_deref()) {
            let setup = against::accounts_in(feed).and_then(|callers| self.setup(callers));
            return against::run(&program(old), &program(&self.command), feed, setup, self.output.format);
        }
        self.output.format.end(self.test(), |report| {
            show(report);
            if report.ok && self.calls.is_none() {
                print_text("Only the protocol was checked. Give --calls FILE to run your operations and check their determinism.");
            }
        })
    }

    fn test(&self) -> Result<(Report, ExitCode), Failure> {
        let script = self.calls.as_deref().map(read_script).transpose()?;
        let mut setup = self.setup(script.as_ref().map(Script::accounts).unwrap_or_default())?;
        setup.version = setup.version.or(setup.state.version).or_else(|| script.as_ref()?.version_before_switches());
        let report = trial::run(&program(&self.command), script.as_ref(), setup);
        Ok(by_ok(report.ok, report))
    }

    fn setup(&self, callers: BTreeSet<String>) -> Result<Setup, Failure> {
        let accounts = if self.accounts.is_empty() { callers } else { self.accounts.iter().cloned().collect() };
        let state = self.state.as_deref().map(read_state).transpose()?.unwrap_or_default();
        Ok(Setup { timeout: self.timeout, version: self.service_version, accounts: accounts.into_iter().collect(), state })
    }
}

fn program(command: &CommandLine) -> ProgramCommand {
    ProgramCommand::new(command.words(), Path::new("."), &[])
}

fn read_state(path: &Path) -> Result<FirstState, Failure> {
    let mut state = FirstState::default();
    let mut repeated = None;
    let header = read_entries(path, &ServiceParameters::default(), |line, key, value| {
        let is_repeated = match Timer::name_in(&key).and_then(|name| Some((name, Timer::decode(&value)?))) {
            Some((name, timer)) => state.timers.insert(name.to_owned(), timer).is_some(),
            None => state.entries.insert(String::from_utf8_lossy_owned(key), String::from_utf8_lossy_owned(value)).is_some(),
        };
        repeated = repeated.or(is_repeated.then_some(line));
        Ok(())
    })?;
    state.number = header.number;
    state.version = header.version;
    let message = |line| format!("{}: line {line} has the same key or timer as an earlier one: remove one of them", path.display());
    repeated.map_or(Ok(state), |line| Err(Failure::new(ExitCode::Usage, "Usage", message(line))))
}

fn read_script(path: &Path) -> Result<Script, Failure> {
    let text = read_input(path, CALLS_LIMIT).and_then(|bytes| decode_text(&bytes)).map_err(|error| input_failure(path, &error))?;
    Script::parse(&text).map_err(|error| Failure::new(ExitCode::Usage, "Usage", format!("{}: {error}", input_name(path))))
}

fn show(report: &Report) {
    for check in &report.checks {
        print_text(&format!("{:<6}  {:<11}  {}", if check.ok { "ok" } else { "FAILED" }, check.name, escape(&check.message)));
    }
    if let Some(difference) = &report.difference {
        print_text("");
        show_difference(difference, ["first run", "second run"]);
    }
}
