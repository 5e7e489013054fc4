//! `pbft demo`: runs the demo in a temporary directory and prints the results of its checks.

use crate::demo::acts::run_acts;
use crate::demo::checks::{Check, Report};
use crate::demo::narrator::Narrator;
use crate::testnet::cluster::run_until_signal;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, by_ok, escape_path, print_table, print_text};

/// Watch a cluster survive a crashed and a lying primary, and evict the liar. Takes under 30 seconds and needs no setup.
///
/// On a busy machine it takes longer: it waits for as long as there is progress. It stops at the first failed check, or after a
/// minute without progress, and marks the remaining checks as skipped.
///
/// With -o json, progress messages go to standard error.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft demo\n  pbft demo -o json\n\nExits 0 only if every check passed.")]
pub struct Demo {
    #[command(flatten)]
    format: FormatOption,
}

impl Demo {
    /// Runs the command.
    pub fn run(self) -> ExitCode {
        let narrator = Narrator::new(self.format.format);
        self.format.format.end(run_demo(&narrator), show)
    }
}

/// Runs the demo. If it fails, the replicas' homes are kept for inspection.
fn run_demo(narrator: &Narrator) -> Result<(Report, ExitCode), Failure> {
    let home = tempfile::Builder::new().prefix("pbft-demo-").tempdir().map_err(Failure::io)?;
    let network = home.path().join("network");
    let result = run_until_signal(run_acts(&network, narrator));
    narrator.finish();
    let keep = match &result {
        Ok(report) => !report.ok,
        Err(failure) => failure.exit != ExitCode::Interrupted,
    };
    if keep {
        narrator.print(&format!("\nThe homes and logs of the replicas are kept in {}", escape_path(&home.keep())));
    }
    result.map(|report| by_ok(report.ok, report))
}

fn show(report: &Report) {
    let row = |check: &Check| {
        let time = check.value_ms.map(|time| format!("{time} ms")).unwrap_or_default();
        [check.name.to_owned(), check.verdict().to_owned(), time]
    };
    print_text("");
    print_table(&["check", "passed", "time"], report.checks.iter().map(row));
    for check in report.checks.iter().filter(|check| !check.ok && !check.skipped) {
        print_text(&format!("{}: {}", check.name, check.detail));
    }
    print_text(if report.ok { "All checks passed." } else { "The demo stopped at a failed check." });
}
