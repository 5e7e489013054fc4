//! `pbft journal dump`: prints a journal's records as JSON lines.

use super::record;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, record_write_error};
use pbft_recovery::journal::read;
use std::io::{BufWriter, Write};
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Dump {
    /// A replica's home, or its data directory.
    directory: PathBuf,
}

impl Dump {
    pub fn run(self) -> ExitCode {
        let mut output = BufWriter::new(std::io::stdout().lock());
        // Stop writing after the first error.
        let mut written = Ok(());
        let read = read(&self.directory, |place, record| {
            if written.is_ok() {
                written = writeln!(output, "{}", record::line(place, record));
            }
        });
        record_write_error(written.and_then(|()| output.flush()));
        match read {
            Ok(Ok(_)) => ExitCode::Yes,
            Ok(Err(damage)) => Format::Table.fail(&Failure::new(ExitCode::No, "Damaged", damage.reason)),
            Err(error) => Format::Table.fail(&error.into()),
        }
    }
}
