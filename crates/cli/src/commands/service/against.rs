//! `pbft service test --against`: runs a cluster's past calls in two programs.

use super::difference::show_difference;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::json_lines::JsonLines;
use pbft_os::command::output::{Format, by_ok, print_text};
use pbft_program::ProgramCommand;
use pbft_program::trial::{Difference, Replay, Setup};
use pbft_services::kv::SettledCall;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;

/// The JSON document lists this many differences. The text has all of them.
const MAX_LISTED: usize = 1000;

#[derive(Default, Serialize)]
struct Comparison {
    ok: bool,
    /// The number of calls that ran in both programs, of those whose outcomes differ, and of the lines that have no call to run.
    calls: u64,
    differing: u64,
    skipped: u64,
    differences: Vec<Difference>,
}

/// The names of the accounts that make calls in a feed. Reading it also finds its mistakes before any program starts.
pub fn accounts_in(feed: &Path) -> Result<BTreeSet<String>, Failure> {
    let mut lines = JsonLines::open(feed)?;
    let mut accounts = BTreeSet::new();
    let mut last = 0;
    while let Some(call) = lines.next_object::<SettledCall>()? {
        if std::mem::replace(&mut last, call.number) >= call.number {
            return Err(lines.mistake("expected a call whose number is above the last, as pbft calls -o json prints it"));
        }
        let client = call.client.map(|client| client.0.to_string());
        accounts.extend(call.account.filter(|account| Some(account) != client.as_ref()));
    }
    Ok(accounts)
}

pub fn run(old: &ProgramCommand, new: &ProgramCommand, feed: &Path, setup: Result<Setup, Failure>, format: Format) -> ExitCode {
    let comparison = setup.and_then(|setup| compare(old, new, feed, setup, format));
    format.end(comparison.map(|found| by_ok(found.ok, found)), |Comparison { calls, differing, skipped, .. }| {
        print_text(&format!("{differing} of {calls} calls have different outcomes."));
        if *skipped > 0 {
            print_text(&format!("{skipped} lines were skipped: the feed hides their calls, or those stopped the program."));
        }
    })
}

fn compare(old: &ProgramCommand, new: &ProgramCommand, feed: &Path, setup: Setup, format: Format) -> Result<Comparison, Failure> {
    let failure = |cause| Failure::new(ExitCode::No, "Invalid", cause);
    let exported_after = setup.state.number;
    let mut replay = Replay::start(old, new, setup).map_err(failure)?;
    let mut lines = JsonLines::open(feed)?;
    let mut found = Comparison::default();
    while let Some(call) = lines.next_object::<SettledCall>()? {
        if let Some(number) = exported_after.filter(|number| call.number <= *number) {
            return Err(lines.mistake(format!("the state has this call already: save the feed with pbft calls --after {number}")));
        }
        let Some(outcomes) = replay.run(lines.line, call).map_err(failure)? else {
            found.skipped = found.skipped.saturating_add(1);
            continue;
        };
        found.calls = found.calls.saturating_add(1);
        if outcomes.first == outcomes.second {
            continue;
        }
        found.differing = found.differing.saturating_add(1);
        if format == Format::Table {
            show_difference(&outcomes, ["old", "new"]);
            print_text("");
        } else if found.differences.len() < MAX_LISTED {
            found.differences.push(outcomes);
        }
    }
    if found.calls == 0 {
        return Err(Failure::new(
            ExitCode::Usage,
            "Usage",
            format!("{} has no call that can run, so nothing was compared", feed.display()),
        ));
    }
    Ok(Comparison { ok: found.differing == 0, ..found })
}
