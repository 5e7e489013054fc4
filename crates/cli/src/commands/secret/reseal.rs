//! `pbft secret reseal`: seals the existing values of a range with its current secret.

use crate::commands::kv::{PurgeReport, quote, require_data_access, store_failure};
use crate::commands::range_argument::RangeArgument;
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_kv::{Error, Store};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{by_ok, print_text, print_warning};
use pbft_services::kv::{Interval, KeySet, SealedRange};
use serde::Serialize;

/// Seal the values of a range that are still plain, or that an earlier secret has sealed, and erase their old forms.
///
/// Give a sealed range or a part of one.
/// Others may keep writing, and none of their writes is lost. Each rewritten key gets a new revision, and the old values are then erased
/// as by `pbft purge`. If the command is interrupted, repeat it. The exit code is 1 if it had to skip a key, such as a guarded one, or
/// could not erase the old values.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft secret reseal deals/ --home alpha/client")]
pub struct Reseal {
    #[command(flatten)]
    range: RangeArgument,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    secret: String,
    rewritten: u64,
    current: u64,
    skipped: u64,
    /// The first skipped key, and the cause.
    problem: Option<String>,
    purged: Option<PurgeReport>,
    /// The reason why the store may still hold the old values.
    purge_problem: Option<String>,
}

impl Reseal {
    pub fn run(self) -> ExitCode {
        let output = self.range.keys().and_then(|keys| self.client.run(|cluster| Self::reseal(cluster, keys)));
        self.client.format.end(output.map(|output| by_ok(output.ok, output)), show)
    }

    async fn reseal(cluster: Cluster, keys: Interval) -> Result<Output, Failure> {
        require_data_access(&cluster.client)?;
        let store = Store::new(cluster.client);
        let ranges = store.sealed_ranges().await.map_err(|error| store_failure(&store, error))?;
        let covers = |range: &&SealedRange| KeySet::from_iter([range.keys.clone()]).covers(&keys);
        let Some(sealed) = ranges.all().iter().find(covers) else {
            let message = format!("no sealed range holds all of {keys}: see pbft secret list");
            return Err(Failure::new(ExitCode::Refused, "NotSealed", message));
        };
        let part = SealedRange { keys, ..sealed.clone() };
        let report = store.reseal(&part).await.map_err(|error| {
            let has_begun = !matches!(error, Error::NoRoom(_));
            let mut failure = store_failure(&store, error);
            if has_begun {
                failure.message.push_str("; no value is lost, and it is safe to repeat this command");
            }
            failure
        })?;
        Ok(Output {
            ok: report.skipped == 0 && report.purged.is_ok(),
            purge_problem: report.purged.as_ref().err().map(Error::to_string),
            purged: report.purged.ok().map(PurgeReport::from),
            secret: part.secret.to_string(),
            rewritten: report.rewritten,
            current: report.current,
            skipped: report.skipped,
            problem: report.first_skipped.map(|(key, error)| format!("{}: {error}", quote(&key))),
        })
    }
}

fn show(Output { secret, rewritten, current, skipped, problem, purged, purge_problem, .. }: &Output) {
    print_text(&format!("sealed {rewritten} value(s) with the secret {secret}; {current} needed no change"));
    if let Some(problem) = problem {
        print_warning(&format!("{skipped} value(s) stay as they were. The first is {problem}"));
    }
    if let Some(purged) = purged {
        purged.show("deleted or replaced value of this range that is plain or has an earlier secret");
    }
    if let Some(problem) = purge_problem {
        print_warning(&format!("the store may still hold the old values: {problem}"));
    }
}
