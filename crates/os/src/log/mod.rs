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
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt, registry};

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

/// Sends log lines and panic messages to standard error. `PBFT_LOG` sets the levels, for example `info,pbft_network=debug`.
///
/// A running replica never waits for the log's reader: if that falls behind, the oldest lines are dropped and counted.
pub fn start_logging(format: LogFormat) {
    let parsed = parse_filter(&std::env::var_os("PBFT_LOG").unwrap_or_default().to_string_lossy());
    let filter = parsed.as_ref().map_or_else(|_| default_filter(), Targets::clone);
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
        if let Err(error) = parsed {
            tracing::warn!(event = "invalid_log_filter", "PBFT_LOG has no effect: {error}; write it like info,pbft_network=debug");
        }
        for warning in unknown_variables() {
            tracing::warn!(event = "unknown_variable", "{warning}");
        }
    }
}

fn default_filter() -> Targets {
    Targets::new().with_default(Level::INFO)
}

fn parse_filter(text: &str) -> Result<Targets, String> {
    // `Targets` would read an empty directive as the level `error`, and a misspelt level as a module, which silences all others.
    let directives: Vec<&str> = text.split(',').map(str::trim).filter(|directive| !directive.is_empty()).collect();
    if directives.is_empty() {
        return Ok(default_filter());
    }
    if let Some(invalid) = directives.iter().find(|directive| !is_directive(directive)) {
        return Err(format!("{invalid:?} is neither LEVEL nor MODULE=LEVEL"));
    }
    directives.join(",").parse::<Targets>().map_err(|error| error.to_string())
}

fn is_directive(text: &str) -> bool {
    let (module, level) = text.split_once('=').unwrap_or(("", text));
    let is_module = module.chars().all(|char| char.is_ascii_alphanumeric() || "_:".contains(char));
    is_module && level.parse::<LevelFilter>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filter_has_a_level_for_each_module_and_defaults_to_info() {
        assert_eq!(parse_filter("").unwrap(), default_filter());
        let filter = parse_filter("info, pbft_network=debug,").unwrap();
        assert_eq!(filter, default_filter().with_target("pbft_network", Level::DEBUG));
        for invalid in ["pbft_network=loud", "warning", "[span]=debug"] {
            assert_eq!(parse_filter(&format!("info,{invalid}")), Err(format!("{invalid:?} is neither LEVEL nor MODULE=LEVEL")));
        }
    }
}
