//! Adds backups to a repository, and removes the expired ones.
//!
//! A manifest is written after its objects and deleted before them, so an interruption never leaves an incomplete backup.

use crate::backup::encryption::{Recipient, encrypt};
use crate::backup::error::{Defect, Error};
use crate::backup::inventory::Inventory;
use crate::backup::manifest::{self, Description, HOME_FILES, Manifest, is_chunk};
use crate::backup::object::{ChecksumWriter, Object};
use crate::backup::retention::Retention;
use crate::backup::storage::{Storage, as_url};
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_crypto::Digest;
use pbft_os::paths::PathError;
use pbft_os::{parent_directory, sync_directory};
use pbft_replica::BACKUP_FILE;
use pbft_storage::CHUNK_DIRECTORY;
use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::io::{self, Seek, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const MANIFESTS: &str = "backups";
const OBJECTS: &str = "objects";
/// Transfers run side by side, to hide the round trips to a distant server.
pub const PARALLEL_TRANSFERS: usize = 8;
/// Each run reads a share of the objects that it reuses, so that all are checked within this many runs.
const SCRUB_RUNS: u32 = 128;

/// A directory or a bucket with the backups of one replica.
pub struct Repository<'a> {
    pub(crate) location: &'a Path,
    storage: Storage,
    warn: &'a (dyn Fn(&str) + Sync),
}

impl<'a> Repository<'a> {
    /// Whether a location is a URL or a repository's directory.
    pub fn is_at(location: &Path) -> bool {
        as_url(location).is_some() || [MANIFESTS, OBJECTS].iter().all(|name| location.join(name).is_dir())
    }

    /// Opens a directory, or `s3://BUCKET/PREFIX` with the credentials in the environment. `warn` is told of each damaged file
    /// that an operation can do without.
    pub fn open(location: &'a Path, warn: &'a (dyn Fn(&str) + Sync)) -> Result<Self, Error> {
        Ok(Self { location, storage: Storage::open(location)?, warn })
    }

    /// Opens a repository, and creates its directory if necessary.
    ///
    /// A missing parent directory is an error, because it can mean that the backup disk is not mounted.
    pub fn create(location: &'a Path, warn: &'a (dyn Fn(&str) + Sync)) -> Result<Self, Error> {
        let directories = [location.to_owned(), location.join(MANIFESTS), location.join(OBJECTS)];
        for path in directories.iter().filter(|path| as_url(location).is_none() && !path.exists()) {
            let created = DirBuilder::new().mode(0o700).create(path).and_then(|()| sync_directory(parent_directory(path)));
            created.map_err(|error| PathError::new("create", path, error))?;
        }
        Self::open(location, warn)
    }

    /// The numbers of all backups, oldest first.
    pub(crate) async fn numbers(&self) -> Result<BTreeSet<u32>, Error> {
        let number = |name: &str| name.strip_suffix(".json")?.parse().ok().filter(|number| manifest_name(*number) == name);
        self.storage.list(MANIFESTS, |name, _| number(name)).await.map(BTreeSet::from_iter)
    }

    pub(crate) async fn manifest(&self, number: u32) -> Result<Manifest, Error> {
        let (path, mut bytes) = (manifest_path(number), Vec::new());
        self.storage.read(&path, manifest::MAX_BYTES, &mut bytes).await?;
        Manifest::parse(&bytes, number).map_err(|problem| self.storage.invalid(&path, Defect::Manifest(problem)))
    }

    /// All backups, oldest first. A damaged manifest gives only a warning, so that it hides no other backup.
    pub async fn backups(&self) -> Result<Vec<Description>, Error> {
        let mut backups = Vec::new();
        for number in self.numbers().await? {
            backups.extend(self.unless_damaged(self.manifest(number).await)?.map(|manifest| manifest.backup));
        }
        Ok(backups)
    }

    pub(crate) async fn next_number(&self) -> Result<u32, Error> {
        let next = self.numbers().await?.last().unwrap_or(&0).checked_add(1);
        next.ok_or_else(|| self.storage.invalid(MANIFESTS, Defect::NoNumberLeft))
    }

    /// Stores a backup directory and the public files of `home`. Returns the number of bytes uploaded.
    pub(crate) async fn add(
        &self,
        backup: Description,
        directory: &Path,
        home: &Path,
        recipients: &[Recipient],
    ) -> Result<u64, Error> {
        let stored = self.inventory().await?.whole;
        let keys = Vec::from_iter(recipients.iter().map(|recipient| recipient.text.clone()).collect::<BTreeSet<_>>());
        let previous = self.manifest(backup.number.saturating_sub(1)).await.map(|manifest| manifest.files).unwrap_or_default();
        let store = async |(name, path): (String, PathBuf)| {
            let source = *Digest::of("pbft backup object", &[format!("{name} {}", keys.join(" ")).as_bytes()]).as_bytes();
            // Only a chunk's name determines its contents.
            for &object in stored.get(&source).filter(|_| is_chunk(&name)).into_iter().flatten() {
                let is_trusted =
                    previous.get(&name) == Some(&object) && u32::from(source[0]) % SCRUB_RUNS != backup.number % SCRUB_RUNS;
                if is_trusted || self.unless_damaged(self.read_back(object).await)?.is_some() {
                    return Ok((name, object, 0));
                }
            }
            self.upload(&path, source, recipients, directory).await.map(|object| (name, object, object.bytes))
        };
        let files = files_to_store(directory, home).map_err(|error| PathError::new("list", directory, error))?;
        let files: Vec<(String, Object, u64)> =
            stream::iter(files).map(store).buffer_unordered(PARALLEL_TRANSFERS).try_collect().await?;
        let (number, uploaded) = (backup.number, files.iter().map(|(_, _, bytes)| bytes).sum());
        let files = files.into_iter().map(|(name, object, _)| (name, object)).collect();
        let manifest = Manifest { format: manifest::FORMAT, backup, recipients: keys, files };
        let bytes = serde_json::to_vec_pretty(&manifest).map_err(Error::Encode)?;
        if self.next_number().await? != number || !self.storage.create(&manifest_path(number), bytes).await? {
            return Err(self.storage.invalid(MANIFESTS, Defect::OtherWriter));
        }
        let inventory = self.inventory().await?;
        let files = self.manifest(number).await?.files;
        let lost = files.iter().find(|(file, named)| inventory.copies(file, **named).next().is_none());
        lost.map_or(Ok(uploaded), |(_, named)| Err(self.missing(*named)))
    }

    /// Uploads a file and reads it back. `scratch` holds the encrypted copy meanwhile.
    async fn upload(&self, path: &Path, source: [u8; 32], recipients: &[Recipient], scratch: &Path) -> Result<Object, Error> {
        let prepare = || {
            let mut copy = tempfile::tempfile_in(scratch)?;
            let mut writer = ChecksumWriter::new(&mut copy);
            encrypt(recipients, File::open(path)?, &mut writer)?;
            let object = writer.finish(source);
            copy.rewind().map(|()| (object, copy))
        };
        let (object, copy) = prepare().map_err(|error| PathError::new("prepare the upload of", path, error))?;
        self.storage.write(&object_path(object), copy).await?;
        self.read_back(object).await.map(|()| object)
    }

    /// Checks an object, and deletes it if it is damaged.
    async fn read_back(&self, object: Object) -> Result<(), Error> {
        let checked = self.download(object, io::sink()).await;
        if matches!(checked, Err(Error::Invalid { .. })) {
            self.storage.delete(&object_path(object)).await?;
            return Err(self.storage.invalid(&object_path(object), Defect::Deleted));
        }
        checked
    }

    /// Copies an object's stored bytes to `output`, and checks them.
    pub(crate) async fn download(&self, object: Object, output: impl Write) -> Result<(), Error> {
        let (path, mut writer) = (object_path(object), ChecksumWriter::new(output));
        self.storage.read(&path, object.bytes, &mut writer).await?;
        if writer.finish(object.source) == object { Ok(()) } else { Err(self.storage.invalid(&path, Defect::Damaged)) }
    }

    pub(crate) fn missing(&self, object: Object) -> Error {
        self.storage.invalid(&object_path(object), Defect::Missing)
    }

    /// Removes the expired ones among `backups`, and then the objects that no backup needs. Returns the removed numbers.
    pub(crate) async fn prune(&self, backups: &[Description], retention: Retention) -> Result<Vec<u32>, Error> {
        let expired = retention.expired(backups);
        let inventory = self.inventory().await?;
        let mut unused: BTreeSet<Object> = inventory.whole.values().flatten().chain(&inventory.wrong_size).copied().collect();
        for number in &expired {
            self.storage.delete(&manifest_path(*number)).await?;
        }
        // A listing may not show the newest backup yet.
        let kept: BTreeSet<u32> = self.numbers().await?.into_iter().chain(backups.iter().map(|backup| backup.number)).collect();
        for number in kept.into_iter().filter(|number| !expired.contains(number)) {
            for (file, named) in self.manifest(number).await?.files {
                inventory.copies(&file, named).for_each(|copy| _ = unused.remove(&copy));
            }
        }
        let deletions = stream::iter(unused).map(async |object| self.storage.delete(&object_path(object)).await);
        deletions.buffer_unordered(PARALLEL_TRANSFERS).try_collect().await.map(|()| expired)
    }

    /// Turns the error for a damaged file into a warning.
    pub(crate) fn unless_damaged<T>(&self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(damage @ Error::Invalid { .. }) => {
                (self.warn)(&damage.to_string());
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    pub(crate) async fn inventory(&self) -> Result<Inventory, Error> {
        let mut inventory = Inventory::default();
        for (object, bytes) in
            self.storage.list(OBJECTS, |name, bytes| Some((Object::try_from(name.to_owned()).ok()?, bytes))).await?
        {
            inventory.add(object, bytes);
        }
        Ok(inventory)
    }
}

/// Each file's name in the manifest, and its path.
fn files_to_store(directory: &Path, home: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut files = vec![(BACKUP_FILE.to_owned(), directory.join(BACKUP_FILE))];
    files.extend(HOME_FILES.map(|name| (name.to_owned(), home.join(name))).into_iter().filter(|(_, path)| path.exists()));
    let chunks = directory.join(CHUNK_DIRECTORY);
    if chunks.try_exists()? {
        for entry in chunks.read_dir()? {
            let name = format!("{CHUNK_DIRECTORY}/{}", entry?.file_name().display());
            files.extend(is_chunk(&name).then(|| (name.clone(), directory.join(name))));
        }
    }
    Ok(files)
}

fn manifest_name(number: u32) -> String {
    format!("{number:08}.json")
}

fn manifest_path(number: u32) -> String {
    format!("{MANIFESTS}/{}", manifest_name(number))
}

fn object_path(object: Object) -> String {
    format!("{OBJECTS}/{object}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    #[tokio::test]
    async fn a_second_writer_does_not_replace_a_backup_with_the_same_number() {
        let folder = tempfile::tempdir().unwrap();
        let (home, vault) = (folder.path(), folder.path().join("vault"));
        let repository = Repository::create(&vault, &|_| {}).unwrap();
        [BACKUP_FILE, "genesis.toml"].iter().for_each(|name| std::fs::write(home.join(name), "contents").unwrap());
        let (cluster_id, time) = (Digest::ZERO, SystemTime::UNIX_EPOCH);
        let backup = |last_sequence| Description { number: 1, cluster_id, time, last_sequence, current: true, encrypted: false };
        repository.add(backup(7), home, home, &[]).await.unwrap();
        let refusal = repository.add(backup(8), home, home, &[]).await.unwrap_err();
        assert!(refusal.to_string().contains("another run has added a backup meanwhile"), "{refusal}");
        assert!(!repository.storage.create(&manifest_path(1), Vec::new()).await.unwrap());
        assert_eq!(repository.manifest(1).await.unwrap().backup.last_sequence, 7);
    }
}
