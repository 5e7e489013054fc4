use crate::failure::Failure;
use clap::ValueEnum;
use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use pbft_node::ExitCode;
use serde::Serialize;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::OnceLock;

/// Why standard output did not take what was printed. Commands print at many places, and `main` ends them all.
static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// How results look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people.
    #[default]
    Table,
    /// One JSON document on standard output, errors included.
    Json,
}

impl Format {
    /// Ends a command: what it found, as JSON or by `show`; or its failure, for people on standard error.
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

    /// Reports a failure.
    pub fn fail(self, failure: &Failure) -> ExitCode {
        if self == Self::Json {
            print_json(&serde_json::json!({
                "ok": false,
                "error": { "code": failure.code, "message": failure.message },
            }));
        }
        tell(&format!("pbft: {failure}"));
        failure.exit
    }
}

/// What was found, with its exit code: yes if all is well, else no.
pub fn by_ok<T>(ok: bool, found: T) -> (T, ExitCode) {
    (found, if ok { ExitCode::Yes } else { ExitCode::No })
}

/// The option of commands that do not speak to a cluster.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct FormatOption {
    /// How results look: a table for people, or one JSON document for programs.
    #[arg(short = 'o', long = "format", value_enum, default_value_t)]
    pub format: Format,
}

/// Tells people something beside the result. Standard error may be gone, or full: the exit code says enough.
pub fn tell(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Prints one JSON document.
pub fn print_json(value: &impl Serialize) {
    match serde_json::to_string(value) {
        Ok(text) => print_text(&text),
        Err(error) => record_write_error(Err(error.into())), // such as a path that is no text
    }
}

/// Prints lines for people.
pub fn print_text(text: &str) {
    print_with_suffix(text.as_bytes(), b"\n");
}

/// Prints bytes as they are; a terminal gets a line end too.
pub fn print_bytes(bytes: &[u8]) {
    print_with_suffix(bytes, if io::stdout().is_terminal() { b"\n" } else { b"" });
}

fn print_with_suffix(bytes: &[u8], end: &[u8]) {
    let mut output = io::stdout().lock();
    record_write_error(output.write_all(bytes).and_then(|()| output.write_all(end)).and_then(|()| output.flush()));
}

/// Remembers that standard output did not take something, unless its reader is gone: that is the reader's business.
pub fn record_write_error(result: io::Result<()>) {
    match result {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => drop(STDOUT_ERROR.set(error)),
        _ => {}
    }
}

/// How the process ends. An answer that nobody can read is none; whatever else went wrong matters more.
pub fn end(code: ExitCode) -> ExitCode {
    match STDOUT_ERROR.get() {
        Some(error) if matches!(code, ExitCode::Yes | ExitCode::No) => {
            Format::Table.fail(&Failure::io(format!("cannot write to standard output: {error}")))
        }
        _ => code,
    }
}

/// Prints a table. Colour is for terminals, and for people who did not say NO_COLOR.
pub fn print_table<R: Into<comfy_table::Row>>(header: &[&str], rows: impl IntoIterator<Item = R>) {
    let mut table = Table::new();
    table.load_preset(UTF8_FULL_CONDENSED).set_header(header).add_rows(rows);
    let coloured = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    if coloured {
        table.enforce_styling();
    } else {
        table.force_no_tty();
    }
    print_text(&table.to_string());
}
