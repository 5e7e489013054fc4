//! Turns a backup in a repository into a backup directory, which every command that takes a backup can read.

use crate::backup::encryption::Identities;
use crate::backup::error::Error;
use crate::backup::inventory::Inventory;
use crate::backup::manifest::{Description, Manifest};
use crate::backup::object::Object;
use crate::backup::repository::{PARALLEL_TRANSFERS, Repository};
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_crypto::Digest;
use pbft_os::paths::{PathError, make_folder, rename, temporary_directory};
use pbft_os::{Kind, TemporaryDirectory, parent_directory};
use pbft_replica::BACKUP_FILE;
use pbft_storage::CHUNK_DIRECTORY;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};

const FILE: Kind = Kind { name: "a file of a backup", private: true, replaces: None };

/// Selects the newest matching backup of a repository, and copies it to this machine, decrypted.
#[derive(Clone, Copy)]
pub struct Fetch<'a> {
    /// The files with the secret keys of recipients, from `age-keygen`.
    pub identities: &'a [PathBuf],
    /// Selects only the backup with this number.
    pub number: Option<u32>,
    /// Selects only a backup of this cluster.
    pub cluster: Option<Digest>,
    /// Makes a lost file a warning, for a caller that has other sources. Only the backup's main file is still needed.
    pub allows_gaps: bool,
    /// Is told the repository's location and the selected backup, before the download.
    pub on_start: &'a (dyn Fn(&Path, &Description) + Sync),
    /// Is told of each lost file.
    pub warn: &'a (dyn Fn(&str) + Sync),
}

/// A backup directory that is removed when this is dropped.
#[derive(Debug)]
pub struct Fetched {
    /// The backup in it.
    pub backup: Description,
    directory: TemporaryDirectory,
}

impl AsRef<Path> for Fetched {
    fn as_ref(&self) -> &Path {
        self.directory.path()
    }
}

impl Fetch<'_> {
    /// Fetches from the repository at `location` into the new `directory`, which appears whole or not at all.
    pub async fn to_directory(self, location: &Path, directory: &Path) -> Result<Description, Error> {
        if directory.exists() {
            return Err(Error::Exists(directory.to_owned()));
        }
        let fetched = self.to_temporary(location, parent_directory(directory)).await?;
        rename(fetched.as_ref(), directory)?;
        Ok(fetched.backup)
    }

    /// Fetches from the repository at `location` into a temporary directory in `parent`.
    pub async fn to_temporary(self, location: &Path, parent: &Path) -> Result<Fetched, Error> {
        let temporary = temporary_directory(parent)?;
        let directory = temporary.path();
        let repository = Repository::open(location, self.warn)?;
        let identities = Identities::read(self.identities)?;
        make_folder(&directory.join(CHUNK_DIRECTORY))?;
        let manifest = self.choose(&repository).await?;
        (self.on_start)(location, &manifest.backup);
        let inventory = repository.inventory().await?;
        let download = Download { repository: &repository, inventory, recipients: &manifest.recipients, identities, directory };
        let files = stream::iter(&manifest.files).map(async |(name, object)| {
            let fetched = download.any_copy(name, *object).await;
            if self.allows_gaps && name != BACKUP_FILE { repository.unless_damaged(fetched).map(drop) } else { fetched }
        });
        files.buffer_unordered(PARALLEL_TRANSFERS).try_collect::<()>().await?;
        Ok(Fetched { backup: manifest.backup.clone(), directory: temporary })
    }

    async fn choose(&self, repository: &Repository<'_>) -> Result<Manifest, Error> {
        let newest_first = repository.numbers().await?.into_iter().rev();
        for number in newest_first.filter(|number| self.number.is_none_or(|chosen| chosen == *number)) {
            let manifest = repository.manifest(number).await?;
            if self.cluster.is_none_or(|cluster| cluster == manifest.backup.cluster_id) {
                return Ok(manifest);
            }
        }
        Err(Error::NoBackup(repository.location.to_owned()))
    }
}

struct Download<'a> {
    repository: &'a Repository<'a>,
    inventory: Inventory,
    recipients: &'a [String],
    identities: Identities,
    directory: &'a Path,
}

impl Download<'_> {
    async fn any_copy(&self, name: &str, named: Object) -> Result<(), Error> {
        let mut error = self.repository.missing(named);
        for copy in self.inventory.copies(name, named) {
            match self.file(name, copy).await {
                Ok(()) => return Ok(()),
                Err(of_copy) => error = of_copy,
            }
        }
        Err(error)
    }

    async fn file(&self, name: &str, object: Object) -> Result<(), Error> {
        let path = self.directory.join(name);
        let failed = |error: io::Error| PathError::write(&path, error);
        let output = FILE.create(&path).map_err(failed)?;
        if self.recipients.is_empty() {
            self.repository.download(object, output.file()).await?;
        } else {
            let mut encrypted = tempfile::tempfile_in(self.directory).map_err(failed)?;
            self.repository.download(object, &mut encrypted).await?;
            encrypted.rewind().map_err(failed)?;
            let mut plain = self.identities.decrypt(encrypted).ok_or_else(|| Error::KeyUnavailable(self.recipients.to_vec()))?;
            io::copy(&mut plain, &mut output.file()).map_err(failed)?;
        }
        Ok(output.commit().map_err(failed)?)
    }
}
