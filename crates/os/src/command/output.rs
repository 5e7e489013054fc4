//! Prints results and failures as text or JSON, and turns write errors on standard output into an exit code.
//!
//! All text is escaped here, so that no key, value, name or path can send control sequences to a terminal. Line breaks pass,
//! so a path in a message goes through [`escape_path`].

use crate::ExitCode;
use crate::command::failure::Failure;
use clap::ValueEnum;
use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use pbft_text::{escape, escape_json, escape_lines};
use serde::Serialize;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::path::Path;
use std::sync::OnceLock;

/// The first error from writing to standard output. [`end`] reports it when the process exits.
static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text and tables.
    #[default]
    Table,
    /// One JSON document on standard output, errors included.
    Json,
}

impl Format {
    /// Prints a command's result, as JSON or with `show`, or reports its failure. Returns the exit code.
    pub fn end<T: Serialize>(self, result: Result<(T, ExitCode), Failure>, show: impl FnOnce(&T)) -> ExitCode {
        match result {
            Ok((found, code)) => {
                match self {
                    Self::Json => print_json(&found),
                    Self::Table => show(&found),
                }
                code
            }
            Err(failure) => self.fail(&failure),
        }
    }

    /// Prints a failure to standard error, and in JSON mode also to standard output. Returns its exit code.
    pub fn fail(self, failure: &Failure) -> ExitCode {
        if self == Self::Json {
            print_json(&failure_json(failure));
        }
        print_stderr(&format!("pbft: {}", escape(&failure.message)));
        failure.exit
    }
}

/// The JSON document of a failure.
pub fn failure_json(failure: &Failure) -> serde_json::Value {
    serde_json::json!({ "ok": false, "error": { "code": failure.code, "message": failure.message } })
}

/// Pairs a result with exit code 0 if `ok`, otherwise 1.
pub fn by_ok<T>(ok: bool, found: T) -> (T, ExitCode) {
    (found, if ok { ExitCode::Yes } else { ExitCode::No })
}

/// The `--format` option, for commands that do not connect to a cluster.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct FormatOption {
    /// Output format.
    #[arg(short = 'o', long = "format", value_enum, default_value_t)]
    pub format: Format,
}

/// Prints a line to standard error. Write errors are ignored, since the exit code still reports the outcome.
pub fn print_stderr(line: &str) {
    let _ = writeln!(io::stderr(), "{}", escape_lines(line));
}

/// Prints a warning to standard error, on one line.
pub fn print_warning(message: &str) {
    print_stderr(&format!("pbft: warning: {}", escape(message)));
}

/// Formats a path for a message, on one line.
pub fn escape_path(path: &Path) -> String {
    escape(&path.to_string_lossy())
}

/// Prints one JSON document.
pub fn print_json(value: &impl Serialize) {
    match serde_json::to_string(value) {
        Ok(text) => print_text(&escape_json(&text)),
        Err(error) => record_write_error(Err(error.into())), // for example, a path that is not UTF-8
    }
}

/// Prints text followed by a newline.
pub fn print_text(text: &str) {
    print_with_suffix(escape_lines(text).as_bytes(), b"\n");
}

/// Prints bytes unchanged.
pub fn print_bytes(bytes: &[u8]) {
    print_with_suffix(bytes, b"");
}

fn print_with_suffix(bytes: &[u8], end: &[u8]) {
    let mut output = io::stdout().lock();
    record_write_error(output.write_all(bytes).and_then(|()| output.write_all(end)).and_then(|()| output.flush()));
}

/// Records a failed write to standard output. A broken pipe is ignored, because the reader chose to stop.
pub fn record_write_error(result: io::Result<()>) {
    match result {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => drop(STDOUT_ERROR.set(error)),
        _ => {}
    }
}

/// Whether a write to standard output has failed.
pub fn is_output_lost() -> bool {
    STDOUT_ERROR.get().is_some()
}

/// Returns the final exit code. Lost output turns exit codes 0 and 1 into an I/O error; other failures take precedence.
pub fn end(code: ExitCode) -> ExitCode {
    match STDOUT_ERROR.get() {
        Some(error) if matches!(code, ExitCode::Yes | ExitCode::No) => {
            Format::Table.fail(&Failure::io(format!("cannot write to standard output: {error}")))
        }
        _ => code,
    }
}

/// Prints a [`table`].
pub fn print_table<R: Into<comfy_table::Row>>(header: &[&str], rows: impl IntoIterator<Item = R>) {
    print_with_suffix(table(header, rows).to_string().as_bytes(), b"\n");
}

/// A table, in colour if standard output is a terminal and `NO_COLOR` is unset or empty.
/// The caller escapes the cells, so that the columns have the right width.
pub fn table<R: Into<comfy_table::Row>>(header: &[&str], rows: impl IntoIterator<Item = R>) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED).set_header(header).add_rows(rows);
    let coloured = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    if coloured {
        table.enforce_styling();
    } else {
        table.force_no_tty();
    }
    table
}
