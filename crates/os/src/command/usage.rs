//! Reports command-line usage errors as text and, if requested, as JSON.

use crate::ExitCode;
use crate::command::output::{print_json, record_write_error};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::io::{Write, stderr};

/// Prints a clap error and returns the exit code. Also handles `--help` and `--version`, which clap returns as errors.
pub fn end(error: &clap::Error) -> ExitCode {
    let shown = error.print();
    if !error.use_stderr() {
        record_write_error(shown);
        return ExitCode::Yes;
    }
    if lacks_home(error) {
        let _ = writeln!(stderr(), "Instead of --home, you can set the environment variable PBFT_HOME.");
    }
    if wants_json(std::env::args_os().map(|argument| argument.to_string_lossy().into_owned())) {
        let message = error.to_string();
        print_json(&serde_json::json!({
            "ok": false,
            "error": { "code": "Usage", "message": message.trim_start_matches("error: ").trim_end() },
        }));
    }
    ExitCode::Usage
}

fn lacks_home(error: &clap::Error) -> bool {
    let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else { return false };
    error.kind() == ErrorKind::MissingRequiredArgument && missing.iter().any(|name| name.starts_with("--home"))
}

/// Whether the raw arguments ask for JSON output. Used when clap could not parse them.
fn wants_json(arguments: impl Iterator<Item = String>) -> bool {
    let mut follows_option = false;
    for argument in arguments {
        let joined = matches!(argument.as_str(), "--json" | "-ojson" | "-o=json" | "--format=json");
        if joined || (follows_option && argument == "json") {
            return true;
        }
        follows_option = matches!(argument.as_str(), "-o" | "--format");
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(line: &str) -> bool {
        wants_json(line.split(' ').map(str::to_owned))
    }

    #[test]
    fn json_is_recognised_among_arguments_that_are_not_valid() {
        assert!(
            of("pbft put -o json") && of("pbft put -ojson --bad") && of("pbft --format=json put") && of("pbft x --format json")
        );
        assert!(!of("pbft put -o table") && !of("pbft put json") && !of("pbft put -o"));
    }
}
