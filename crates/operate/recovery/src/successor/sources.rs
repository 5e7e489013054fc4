//! Reads the sources of a recovery, and fills the gaps of each from the others.

use super::loss::Source;
use crate::commands::data::open_to_read;
use crate::commands::snapshot;
use pbft_backup::{FetchOptions, Local};
use pbft_command::failure::Failure;
use pbft_command::output::print_warning;
use pbft_crypto::Digest;
use pbft_files::parent_directory;
use pbft_replica::Salvage;
use pbft_storage::ChunkFiles;
use std::path::{Path, PathBuf};

pub struct Reader<'a> {
    pub salvage: &'a mut Salvage,
    pub fetch: FetchOptions,
    pub cluster: Digest,
    pub output: &'a Path,
    pub files: Option<&'a ChunkFiles>,
}

impl Reader<'_> {
    /// A bad source gives a warning and what is valid in it, so that a faulty replica cannot block the recovery.
    pub fn read_all(&mut self, paths: &[PathBuf]) -> Result<Vec<Source>, Failure> {
        let mut sources = Vec::new();
        let mut damaged: Vec<Local<'_>> = Vec::new();
        for given in paths {
            let mut source = Source { path: given.clone(), ..Source::default() };
            match self.fetch.fetch(given, self.cluster, parent_directory(self.output)) {
                Ok(local) => {
                    self.read(local.path(), &mut source)?;
                    damaged.extend(source.damage.is_some().then_some(local));
                }
                Err(failure) if failure.code == "Invalid" => {
                    let advice = "fetch an earlier backup with pbft backup fetch --backup NUMBER, and give that too";
                    source.damage = Some(format!("{failure}. Nothing of this repository is used: {advice}"));
                }
                Err(failure) => return Err(failure),
            }
            if let Some(damage) = &source.damage {
                print_warning(&format!(
                    "{} is used only as far as it is valid, or other sources complete it: {damage}",
                    given.display()
                ));
            }
            sources.push(source);
        }
        // By now the intact chunks of all sources are unpacked.
        for path in damaged.iter().map(Local::path) {
            if !is_replica(path) {
                let _ = self.add_backup(path);
            } else if let Ok(disk) = open_to_read(path) {
                self.salvage.add_snapshots(disk);
            }
        }
        Ok(sources)
    }

    fn read(&mut self, path: &Path, source: &mut Source) -> Result<(), Failure> {
        let added = if is_replica(path) {
            match open_to_read(path) {
                // A running replica's data is good, and would be missed.
                Err(failure) if failure.code == "Locked" => return Err(failure),
                Err(failure) => Err(failure),
                Ok(disk) => {
                    source.has_journal = true;
                    self.salvage.add_data((disk.share(), disk)).map_err(snapshot::failure)
                }
            }
        } else {
            path.metadata().map_err(|error| Failure::io(format!("cannot read {}: {error}", path.display())))?;
            self.add_backup(path)
        };
        source.damage = added.err().map(|failure| failure.to_string());
        // So would a source that could not be unpacked.
        self.files
            .map_or(Ok(()), ChunkFiles::check_writes)
            .map_err(|error| Failure::io(format!("{}: {error}", self.output.display())))
    }

    fn add_backup(&mut self, path: &Path) -> Result<(), Failure> {
        self.salvage.add_backup(snapshot::open(path)?).map_err(snapshot::invalid)
    }
}

fn is_replica(path: &Path) -> bool {
    path.is_dir() && !snapshot::is_backup_directory(path)
}
