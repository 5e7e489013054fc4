//! `pbft service round`: prints what one replica's program made of a round that went wrong.

use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, escape_path, print_text};
use std::io::ErrorKind;
use std::path::PathBuf;

/// Print the calls of a round that went wrong, with this replica's outcome and its program's output.
///
/// A round is a group of calls that the replicas run together. `pbft doctor` and the log give the number of each round whose call was
/// refused for a failure of the program, or on which replicas differ. The command reads the replica's data/, so run it on the
/// replica's host, as its user. The replica may be running.
///
/// Exit code 1 if the replica has no record of the round.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft service round 65 --home net/replica-0\
    \n  diff <(pbft service round 65 --home net/replica-0) <(pbft service round 65 --home net/replica-1)")]
pub struct Round {
    /// The round's number.
    number: u64,
    /// The replica's home.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
}

impl Round {
    pub fn run(self) -> ExitCode {
        match self.read() {
            Ok(record) => {
                record.lines().for_each(print_text);
                ExitCode::Yes
            }
            Err(failure) => Format::Table.fail(&failure),
        }
    }

    fn read(&self) -> Result<String, Failure> {
        let data = self.home.join("data");
        let home = escape_path(&self.home);
        if !data.is_dir() {
            return Err(Failure::configuration(format!("{home} is not a replica's home that this user can read: it has no data/")));
        }
        pbft_program::read_record(&data, self.number).map_err(|error| {
            if error.kind() != ErrorKind::NotFound {
                return Failure::io(format!("cannot read the record of round {} in {home}: {error}", self.number));
            }
            let message = format!(
                "{home} has no record of round {}: no replica failed or differed in it, it is too old, or it did not run here",
                self.number
            );
            Failure::new(ExitCode::No, "RoundNotRecorded", message)
        })
    }
}
