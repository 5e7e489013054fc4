//! Structured logging: one line per event, named by its `event` field.

mod escaped;
pub mod output;
mod queue;
pub mod rate_limit;

use crate::log::escaped::{EscapedJson, escaped_fields};
use crate::log::output::Output;
use crate::log::rate_limit::LogRateLimiter;
use crate::variables::unknown_variables;
use std::io::IsTerminal;
use std::str::FromStr;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt, registry};

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            other => Err(format!("unknown log format {other}: use text or json")),
        }
    }
}

/// Sends log lines and panic messages to standard error. `PBFT_LOG` sets the filter in `RUST_LOG` syntax; the default is `info`.
///
/// A running replica never waits for the log's reader: if that falls behind, the oldest lines are dropped and counted.
pub fn start_logging(format: LogFormat) {
    let filter = EnvFilter::try_from_env("PBFT_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    // Ignore write errors such as a full disk or a closed pipe: reporting them would panic and stop the replica.
    let lines = fmt::layer().log_internal_errors(false).with_writer(|| Output).with_target(false).with_ansi(colour);
    let lines = match format {
        LogFormat::Text => lines.fmt_fields(escaped_fields()).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).with_writer(|| EscapedJson(Output)).boxed(),
    };
    // A second call, as from tests that share a process, has no effect.
    if registry().with(lines).with(filter).with(LogRateLimiter::default()).try_init().is_ok() {
        output::start();
        std::panic::set_hook(Box::new(|panic| {
            let thread = std::thread::current();
            let (name, place) = (thread.name().unwrap_or("unnamed"), panic.location().map(ToString::to_string));
            let said = panic.payload_as_str().unwrap_or("no message").escape_debug().to_string();
            tracing::error!(event = "panic", thread = name, place, said, "a thread panicked: this is a bug");
            output::flush();
        }));
        for warning in unknown_variables() {
            tracing::warn!(event = "unknown_variable", "{warning}");
        }
    }
}
