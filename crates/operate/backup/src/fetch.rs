//! Turns a backup in a repository into a backup directory, which every command that takes a backup can read.

use crate::encryption::Identities;
use crate::inventory::Inventory;
use crate::manifest::{Description, Manifest};
use crate::object::Object;
use crate::repository::{PARALLEL_TRANSFERS, Repository, unless_damaged};
use crate::scratch::scratch_directory;
use futures_util::{StreamExt, TryStreamExt, stream};
use humantime_serde::re::humantime::format_rfc3339_seconds;
use pbft_command::client_home::run_until_interrupted;
use pbft_command::failure::Failure;
use pbft_command::output::{escape_path, print_stderr};
use pbft_crypto::Digest;
use pbft_files::Kind;
use pbft_files::paths::PathError;
use pbft_files::paths::make_folder;
use pbft_process::ExitCode;
use pbft_replica::BACKUP_FILE;
use pbft_storage::CHUNK_DIRECTORY;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use pbft_files::TemporaryDirectory;

const FILE: Kind = Kind { name: "a file of a backup", private: true, replaces: None };

/// The options of the commands that can read from a repository.
#[derive(Clone, clap::Args)]
pub struct FetchOptions {
    /// For an encrypted repository: a file with the secret key of a recipient, from age-keygen. May be given several times.
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// For a repository: the backup with this number, as `pbft backup list` shows it, instead of the newest.
    #[arg(long, value_name = "NUMBER")]
    backup: Option<u32>,
    #[arg(skip)]
    allows_gaps: bool,
}

/// A source on this machine. A fetched copy is removed when this is dropped.
pub enum Local<'a> {
    Given(&'a Path),
    Fetched(TemporaryDirectory),
}

impl Local<'_> {
    pub fn path(&self) -> &Path {
        match self {
            Self::Given(path) => path,
            Self::Fetched(directory) => directory.path(),
        }
    }
}

impl FetchOptions {
    /// Makes a lost file a warning, for a caller that has other sources. Only the backup's main file is still needed.
    pub fn allowing_gaps(&self) -> Self {
        Self { allows_gaps: true, ..self.clone() }
    }

    /// Refuses `--backup` for several repositories, whose numbers are unrelated.
    pub fn check_sources(&self, sources: &[PathBuf]) -> Result<(), Failure> {
        if self.backup.is_some() && sources.iter().filter(|source| Repository::is_at(source)).count() != 1 {
            let message =
                "--backup needs exactly one repository: use pbft backup fetch to take an older backup from one of several";
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        Ok(())
    }

    /// If `source` is a repository, fetches a backup of `cluster` into a temporary directory in `scratch`.
    pub fn fetch<'a>(&self, source: &'a Path, cluster: Digest, scratch: &Path) -> Result<Local<'a>, Failure> {
        if !Repository::is_at(source) {
            return Ok(Local::Given(source));
        }
        let directory = scratch_directory(scratch)?;
        self.fetch_into(source, Some(cluster), directory.path()).map(|_| Local::Fetched(directory))
    }

    /// Fetches a backup into an empty directory.
    pub fn fetch_into(&self, source: &Path, cluster: Option<Digest>, directory: &Path) -> Result<Description, Failure> {
        let (repository, identities) = (Repository::open(source)?, Identities::read(&self.identity)?);
        make_folder(&directory.join(CHUNK_DIRECTORY))?;
        run_until_interrupted(async {
            let message = format!("{} holds no backup with this cluster and number: see pbft backup list", source.display());
            let manifest = self.choose(&repository, cluster).await?.ok_or(Failure::new(ExitCode::No, "NoBackup", message))?;
            let Description { number, time, .. } = manifest.backup;
            print_stderr(&format!(
                "pbft: fetching backup {number} of {} from {}",
                format_rfc3339_seconds(time),
                escape_path(source)
            ));
            let inventory = repository.inventory().await?;
            let download = Download { repository: &repository, inventory, recipients: &manifest.recipients, identities, directory };
            let files = stream::iter(&manifest.files).map(async |(name, object)| {
                let fetched = download.any_copy(name, *object).await;
                if self.allows_gaps && name != BACKUP_FILE { unless_damaged(fetched).map(drop) } else { fetched }
            });
            files.buffer_unordered(PARALLEL_TRANSFERS).try_collect().await.map(|()| manifest.backup.clone())
        })
    }

    async fn choose(&self, repository: &Repository, cluster: Option<Digest>) -> Result<Option<Manifest>, Failure> {
        for number in
            repository.numbers().await?.into_iter().rev().filter(|number| self.backup.is_none_or(|chosen| chosen == *number))
        {
            let manifest = repository.manifest(number).await?;
            if cluster.is_none_or(|cluster| cluster == manifest.backup.cluster_id) {
                return Ok(Some(manifest));
            }
        }
        Ok(None)
    }
}

struct Download<'a> {
    repository: &'a Repository,
    inventory: Inventory,
    recipients: &'a [String],
    identities: Identities,
    directory: &'a Path,
}

impl Download<'_> {
    async fn any_copy(&self, name: &str, named: Object) -> Result<(), Failure> {
        let mut failure = self.repository.missing(named);
        for copy in self.inventory.copies(name, named) {
            match self.file(name, copy).await {
                Ok(()) => return Ok(()),
                Err(of_copy) => failure = of_copy,
            }
        }
        Err(failure)
    }

    async fn file(&self, name: &str, object: Object) -> Result<(), Failure> {
        let path = self.directory.join(name);
        let failed = |error: io::Error| PathError::write(&path, error);
        let output = FILE.create(&path).map_err(failed)?;
        if self.recipients.is_empty() {
            self.repository.download(object, output.file()).await?;
        } else {
            let mut encrypted = tempfile::tempfile_in(self.directory).map_err(failed)?;
            self.repository.download(object, &mut encrypted).await?;
            encrypted.rewind().map_err(failed)?;
            let mut plain = self.identities.decrypt(encrypted).ok_or_else(|| self.missing_key())?;
            io::copy(&mut plain, &mut output.file()).map_err(failed)?;
        }
        Ok(output.commit().map_err(failed)?)
    }

    fn missing_key(&self) -> Failure {
        let message =
            format!("the backup is encrypted, and no --identity file holds the secret key of {}", self.recipients.join(" or "));
        Failure::new(ExitCode::Configuration, "KeyUnavailable", message)
    }
}
