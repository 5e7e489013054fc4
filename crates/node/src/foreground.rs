//! Runs one replica in the foreground, for `pbft replica` and `pbft byzantine`.
//!
//! This module is internal to `pbft`, and its API may change in any release.

#![allow(missing_docs, reason = "an internal library")]

use crate::{Home, block_on, try_run_with};
use pbft_os::command::failure::Failure;
use pbft_os::{ExitCode, LogFormat, print_error, start_logging, stop_on_signals};
use pbft_protocol::Outbound;
use pbft_text::escape;
use std::path::Path;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time allowed for a clean shutdown after standard input closes.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

// The options that both commands have. A doc comment here would replace the command's help.
#[derive(clap::Args)]
pub struct Foreground {
    /// Format of the log on standard error: text or json.
    #[arg(long, env = "PBFT_LOG_FORMAT", default_value = "text")]
    log_format: LogFormat,
    /// Stop when standard input closes, for example because the parent process has exited.
    #[arg(long, hide = true)]
    end_with_stdin: bool,
}

impl Foreground {
    /// Runs the replica in `home` until a signal stops it. `hook` may return a hook that sees and changes its messages.
    pub fn run(&self, home: &Path, hook: impl FnOnce(&Home) -> Result<Option<Outbound>, Failure>) -> ExitCode {
        start_logging(self.log_format);
        let ended = Home::load(home).map_err(Failure::from).and_then(|home| {
            let outbound = hook(&home)?;
            block_on(self.run_until_signal(home, outbound)).map_err(Failure::io)?
        });
        match ended {
            Ok(()) => ExitCode::Yes,
            Err(failure) => {
                print_error(&format!("pbft: {}", escape(&failure.message)));
                failure.exit
            }
        }
    }

    async fn run_until_signal(&self, home: Home, outbound: Option<Outbound>) -> Result<(), Failure> {
        let stop = stop_on_signals().map_err(Failure::io)?;
        if self.end_with_stdin {
            watch_stdin(stop.clone())?;
        }
        try_run_with(home.clone(), || crate::built_in::service(&home), outbound, stop)
            .await
            .map_err(|error| Failure::new(error.exit_code(), "Replica", error))
    }
}

/// Stops the replica when standard input closes. Exits the process if shutdown hangs, since no parent is left to kill it.
fn watch_stdin(stop: CancellationToken) -> Result<(), Failure> {
    let watch = move || {
        // A read error counts as end of input.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        stop.cancel();
        std::thread::sleep(STOP_TIMEOUT);
        std::process::exit(i32::from(ExitCode::Io as u8));
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(watch).map(drop).map_err(Failure::io)
}
