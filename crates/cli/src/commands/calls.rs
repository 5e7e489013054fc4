//! `pbft calls`: prints a program's feed of calls.

use super::kv::{Lines, quote, until_signal};
use pbft_client::command::client_home::ClientOptions;
use pbft_kv::{Error, Store};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::Format;
use pbft_services::kv::{Command, ResponseBody, SettledCall, StoreError};
use pbft_text::duration::display_instant;

/// Print the calls that a service program has run, with their results, writes and events.
///
/// Each call is printed once and in order, after f + 1 replicas have reported it alike. You see your account's calls, and the writes
/// and events that you may read. With the right to read all keys, you see every call. `-o json` prints one line for each.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft calls --home net/client-0\
        \n  pbft calls --follow --after 17\
        \n  pbft calls -o json > feed.jsonl")]
pub struct Calls {
    /// Start after the call with this number, instead of with the oldest that the history has.
    #[arg(long, value_name = "N")]
    after: Option<u64>,
    /// Wait for further calls, also through outages, until Ctrl-C.
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    options: ClientOptions,
}

impl Calls {
    pub fn run(self) -> ExitCode {
        let mut refusal = None;
        let code = until_signal(&self.options, async |store| {
            refusal = self.print(store).await?;
            Ok(())
        });
        refusal.map_or(code, |failure| self.options.format.fail(&failure))
    }

    /// Returns the failures that only this command has.
    async fn print(&self, store: &Store) -> Result<Option<Failure>, Error> {
        if !store.client().chain().head().genesis().service.program {
            let message = "only a service program has calls: for the store, use pbft watch or pbft history";
            return Ok(Some(Failure::new(ExitCode::Configuration, "WrongService", message)));
        }
        let status = store.execute(&Command::Status).await?;
        let ResponseBody::Status { compacted, .. } = status.body else { return Err(Error::UnexpectedResult) };
        let mut start = self.after.unwrap_or(compacted);
        if start > status.revision {
            return Ok(Some(Failure::new(
                ExitCode::Usage,
                "Usage",
                format!("there is no call {start}: the last is {}", status.revision),
            )));
        }
        let mut feed = store.calls_after(start);
        while self.follow || feed.number() < status.revision {
            let calls = match feed.next().await {
                // The oldest calls of a busy cluster leave the history before they are asked for.
                Err(Error::Store(StoreError::Compacted { oldest })) if self.after.is_none() && feed.number() == start => {
                    start = oldest.saturating_sub(1);
                    feed = store.calls_after(start);
                    continue;
                }
                Err(Error::Store(error @ StoreError::Compacted { .. })) => return Ok(Some(gone(&error, feed.number()))),
                calls => calls?,
            };
            let mut lines = Lines::new();
            for call in calls.iter().filter(|call| self.follow || call.number <= status.revision) {
                match self.options.format {
                    Format::Json => lines.json(call),
                    Format::Table => describe(call, &mut lines),
                }
            }
            if !lines.send().await {
                break;
            }
        }
        Ok(None)
    }
}

fn gone(error: &StoreError, number: u64) -> Failure {
    let message = format!(
        "the calls after {number} have left the history: run pbft service export, and continue after the number that it prints"
    );
    Failure::new(ExitCode::Refused, error.name(), message)
}

fn describe(call: &SettledCall, lines: &mut Lines) {
    let quoted = |text: &String| quote(text.as_bytes());
    let mut heading = vec![call.number.to_string()];
    heading.extend(call.time.map(display_instant));
    heading.extend(call.account.clone());
    heading.extend(call.user.as_ref().map(|user| format!("user {}", quoted(user))));
    heading.extend(call.timer.as_ref().map(|timer| format!("timer {}", quoted(timer))));
    heading.extend(call.operation.as_ref().map(quoted));
    lines.text(&heading.join("  "));
    if let Some(result) = &call.result {
        lines.text(&format!("  result {}", quoted(result)));
    }
    if let Some(reason) = &call.refused {
        lines.text(&format!("  {} {}", if call.failed { "failed" } else { "refused" }, quoted(reason)));
    }
    for (key, value) in &call.writes {
        lines.text(&match value {
            Some(value) => format!("  put {} = {}", quoted(key), quoted(value)),
            None => format!("  delete {}", quoted(key)),
        });
    }
    for event in &call.events {
        lines.text(&format!("  event {}: {}", quoted(&event.topic), quoted(&event.text)));
    }
    for (name, timer) in &call.timers {
        match timer {
            Some(timer) => {
                lines.text(&format!("  timer {} at {}: {}", quoted(name), display_instant(timer.time), quoted(&timer.operation)))
            }
            None if call.timer.as_ref() == Some(name) => {}
            None => lines.text(&format!("  cancel timer {}", quoted(name))),
        }
    }
}
