//! Reads the sources of a recovery, and fills the gaps of each from the others.

use super::loss::Source;
use super::plan::Recovered;
use super::work_files::WorkFiles;
use crate::data::open_to_read;
use crate::error::Error;
use crate::snapshot::backup_file::{is_backup_directory, open};
use pbft_message::{Chain, Genesis};
use pbft_os::paths::PathError;
use pbft_protocol::service::Service;
use pbft_replica::{INITIAL_STATE_FILE, Salvage, unpack_initial_state};
use pbft_storage::FileDisk;
use std::path::Path;
use std::sync::Arc;

/// Collects the surviving data of a lost cluster. No source is trusted, and none is changed.
pub struct Recovery {
    genesis: Arc<Genesis>,
    salvage: Salvage,
    sources: Vec<Source>,
    /// These are read again at the end, when the other sources may have supplied the chunks that they lack.
    damaged: Vec<Box<dyn AsRef<Path>>>,
    work: WorkFiles,
}

impl Recovery {
    /// Starts with the lost cluster's genesis and known hand-offs, and creates the directory `output` for the results.
    pub fn begin(chain: Chain, output: &Path) -> Result<Self, Error> {
        let work = WorkFiles::open(output)?;
        let genesis = chain.head().genesis().clone();
        let salvage = Salvage::new(chain).unpacking_into(work.chunks.as_ref());
        Ok(Self { genesis, salvage, sources: Vec::new(), damaged: Vec::new(), work })
    }

    /// Reads the backup, home or data directory at `local`, which reports call `name`. `local` is kept for as long as it is
    /// needed, so it may own a temporary copy.
    ///
    /// A bad source contributes what is valid in it, so that a faulty replica cannot block the recovery. Returns its damage.
    pub fn add(&mut self, name: &Path, local: impl AsRef<Path> + 'static) -> Result<Option<String>, Error> {
        let path = local.as_ref();
        let mut source = Source { path: name.to_owned(), ..Source::default() };
        let added = if is_replica(path) {
            match open_to_read(path) {
                // A running replica's data is good, and would be missed.
                Err(running @ Error::Running(_)) => return Err(running),
                Err(error) => Err(error),
                Ok(disk) => {
                    source.has_journal = true;
                    self.salvage.add_data((disk.share(), disk)).map_err(Error::from)
                }
            }
        } else {
            path.metadata().map_err(|error| PathError::new("read", path, error))?;
            add_backup(&mut self.salvage, path)
        };
        // So would a source that could not be unpacked.
        self.work.check_writes()?;
        let damage = added.err().map(|error| error.to_string());
        if damage.is_some() {
            self.damaged.push(Box::new(local));
        }
        self.sources.push(Source { damage: damage.clone(), ..source });
        Ok(damage)
    }

    /// Lists a source of which nothing can be read, such as a backup that could not be fetched.
    pub fn add_unusable(&mut self, name: &Path, damage: String) {
        self.sources.push(Source { path: name.to_owned(), damage: Some(damage), ..Source::default() });
    }

    /// Rebuilds the newest state that the sources prove. `service` must be in its initial state.
    ///
    /// If the lost cluster was itself a successor, its initial state may be needed. It is taken from a source, or else from `home`.
    pub fn finish<S: Service>(self, mut service: S, home: &Path) -> Result<Recovered<S>, Error> {
        let Self { genesis, mut salvage, mut sources, damaged, work } = self;
        for local in damaged {
            let path = (*local).as_ref();
            if !is_replica(path) {
                let _ = add_backup(&mut salvage, path);
            } else if let Ok(disk) = open_to_read(path) {
                salvage.add_snapshots(disk);
            }
        }
        if !salvage.has_state() {
            let mut paths = sources.iter().map(|source| source.path.as_path());
            let folder = paths.find(|path| path.join(INITIAL_STATE_FILE).exists()).unwrap_or(home);
            unpack_initial_state(FileDisk::open_unlocked_to_read(folder)?, &genesis, &mut service, work.chunks.as_ref())?;
        }
        let salvaged = salvage.finish(service)?;
        if salvaged.loss.recovered.0 == 0 && sources.iter().all(|source| source.damage.is_some()) {
            return Err(Error::NoUsableSource);
        }
        for (source, doubt) in sources.iter_mut().filter(|source| source.has_journal).zip(&salvaged.doubts) {
            source.judge(*doubt);
        }
        Ok(Recovered { salvaged, sources, work })
    }
}

fn add_backup(salvage: &mut Salvage, path: &Path) -> Result<(), Error> {
    Ok(salvage.add_backup(open(path)?)?)
}

fn is_replica(path: &Path) -> bool {
    path.is_dir() && !is_backup_directory(path)
}
