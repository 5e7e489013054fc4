//! The records of rounds that went wrong, which a replica keeps as text files in `data/rounds/` for `pbft service round`.

use pbft_message::Incident;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The most records of refused calls, and the most of other rounds. A liar's reports thus cannot displace a refusal.
const MAX_RECORDS: usize = 100;

/// Saves a round's record in a replica's data folder, and removes the oldest of its kind.
pub(crate) fn write_record(data: &Path, incident: &Incident, text: &str) -> io::Result<()> {
    let folder = folder(data, incident.is_refused);
    DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
    fs::write(folder.join(incident.round.to_string()), text)?;
    let files = fs::read_dir(&folder)?.flatten();
    let mut rounds: Vec<u64> = files.filter_map(|file| file.file_name().to_str()?.parse().ok()).collect();
    rounds.sort_unstable();
    for old in rounds.into_iter().rev().skip(MAX_RECORDS) {
        fs::remove_file(folder.join(old.to_string()))?;
    }
    Ok(())
}

/// Reads a round's record from a replica's data folder.
pub fn read_record(data: &Path, round: u64) -> io::Result<String> {
    let read = |is_refused| fs::read_to_string(folder(data, is_refused).join(round.to_string()));
    read(true).or_else(|_| read(false))
}

fn folder(data: &Path, is_refused: bool) -> PathBuf {
    data.join("rounds").join(if is_refused { "refused" } else { "differing" })
}
