//! Adds backups to a repository, and removes the expired ones.
//!
//! A manifest is written after its objects and deleted before them, so an interruption never leaves an incomplete backup.

use crate::encryption::{Recipient, encrypt};
use crate::inventory::Inventory;
use crate::manifest::{self, Description, HOME_FILES, Manifest, is_chunk};
use crate::object::{ChecksumWriter, Object};
use crate::retention::Retention;
use crate::storage::{Storage, as_url};
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_command::failure::Failure;
use pbft_command::output::print_warning;
use pbft_crypto::Digest;
use pbft_files::paths::PathError;
use pbft_files::{parent_directory, sync_directory};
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

pub struct Repository(Storage);

impl Repository {
    /// Whether a location is a URL or a repository's directory.
    pub(crate) fn is_at(location: &Path) -> bool {
        as_url(location).is_some() || [MANIFESTS, OBJECTS].iter().all(|name| location.join(name).is_dir())
    }

    pub fn open(location: &Path) -> Result<Self, Failure> {
        Storage::open(location).map(Self)
    }

    /// Opens a repository, and creates its directory if necessary.
    ///
    /// A missing parent directory is an error, because it can mean that the backup disk is not mounted.
    pub fn create(location: &Path) -> Result<Self, Failure> {
        let directories = [location.to_owned(), location.join(MANIFESTS), location.join(OBJECTS)];
        for path in directories.iter().filter(|path| as_url(location).is_none() && !path.exists()) {
            let created = DirBuilder::new().mode(0o700).create(path).and_then(|()| sync_directory(parent_directory(path)));
            created.map_err(|error| PathError::new("create", path, error))?;
        }
        Self::open(location)
    }

    /// The numbers of all backups, oldest first.
    pub(crate) async fn numbers(&self) -> Result<BTreeSet<u32>, Failure> {
        let number = |name: &str| name.strip_suffix(".json")?.parse().ok().filter(|number| manifest_name(*number) == name);
        self.0.list(MANIFESTS, |name, _| number(name)).await.map(BTreeSet::from_iter)
    }

    pub(crate) async fn manifest(&self, number: u32) -> Result<Manifest, Failure> {
        let (path, mut bytes) = (manifest_path(number), Vec::new());
        self.0.read(&path, manifest::MAX_BYTES, &mut bytes).await?;
        Manifest::parse(&bytes, number)
            .map_err(|problem| self.0.invalid(&path, format!("{problem}; nothing is pruned until you delete this file")))
    }

    /// All backups, oldest first. A damaged manifest gives only a warning, so that it hides no other backup.
    pub async fn backups(&self) -> Result<Vec<Description>, Failure> {
        let mut backups = Vec::new();
        for number in self.numbers().await? {
            backups.extend(unless_damaged(self.manifest(number).await)?.map(|manifest| manifest.backup));
        }
        Ok(backups)
    }

    pub async fn next_number(&self) -> Result<u32, Failure> {
        let next = self.numbers().await?.last().unwrap_or(&0).checked_add(1);
        next.ok_or_else(|| self.0.invalid(MANIFESTS, "no number is left: use another repository"))
    }

    /// Stores a backup directory and the public files of `home`. Returns the number of bytes uploaded.
    pub async fn add(&self, backup: Description, directory: &Path, home: &Path, recipients: &[Recipient]) -> Result<u64, Failure> {
        let stored = self.inventory().await?.whole;
        let keys = Vec::from_iter(recipients.iter().map(|recipient| recipient.text.clone()).collect::<BTreeSet<_>>());
        let previous = self.manifest(backup.number.saturating_sub(1)).await.map(|manifest| manifest.files).unwrap_or_default();
        let store = async |(name, path): (String, PathBuf)| {
            let source = *Digest::of("pbft backup object", &[format!("{name} {}", keys.join(" ")).as_bytes()]).as_bytes();
            // Only a chunk's name determines its contents.
            for &object in stored.get(&source).filter(|_| is_chunk(&name)).into_iter().flatten() {
                let is_trusted =
                    previous.get(&name) == Some(&object) && u32::from(source[0]) % SCRUB_RUNS != backup.number % SCRUB_RUNS;
                if is_trusted || unless_damaged(self.read_back(object).await)?.is_some() {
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
        let bytes = serde_json::to_vec_pretty(&manifest).map_err(Failure::io)?;
        if self.next_number().await? != number || !self.0.create(&manifest_path(number), bytes).await? {
            return Err(self
                .0
                .invalid(MANIFESTS, "another run has added a backup meanwhile: give each replica its own repository"));
        }
        let inventory = self.inventory().await?;
        let files = self.manifest(number).await?.files;
        let lost = files.iter().find(|(file, named)| inventory.copies(file, **named).next().is_none());
        lost.map_or(Ok(uploaded), |(_, named)| Err(self.missing(*named)))
    }

    /// Uploads a file and reads it back. `scratch` holds the encrypted copy meanwhile.
    async fn upload(&self, path: &Path, source: [u8; 32], recipients: &[Recipient], scratch: &Path) -> Result<Object, Failure> {
        let prepare = || {
            let mut copy = tempfile::tempfile_in(scratch)?;
            let mut writer = ChecksumWriter::new(&mut copy);
            encrypt(recipients, File::open(path)?, &mut writer)?;
            let object = writer.finish(source);
            copy.rewind().map(|()| (object, copy))
        };
        let (object, copy) = prepare().map_err(|error| PathError::new("prepare the upload of", path, error))?;
        self.0.write(&object_path(object), copy).await?;
        self.read_back(object).await.map(|()| object)
    }

    /// Checks an object, and deletes it if it is damaged.
    async fn read_back(&self, object: Object) -> Result<(), Failure> {
        let checked = self.download(object, io::sink()).await;
        if checked.as_ref().is_err_and(|failure| failure.code == "Invalid") {
            self.0.delete(&object_path(object)).await?;
            return Err(self.0.invalid(&object_path(object), "it was damaged and has been deleted: check the storage"));
        }
        checked
    }

    /// Copies an object's stored bytes to `output`, and checks them.
    pub(crate) async fn download(&self, object: Object, output: impl Write) -> Result<(), Failure> {
        let (path, mut writer) = (object_path(object), ChecksumWriter::new(output));
        self.0.read(&path, object.bytes, &mut writer).await?;
        let problem = "it is damaged: delete it, so that the next backup stores the file again";
        if writer.finish(object.source) == object { Ok(()) } else { Err(self.0.invalid(&path, problem)) }
    }

    pub(crate) fn missing(&self, object: Object) -> Failure {
        self.0.invalid(&object_path(object), "it is missing or cut off: back up again")
    }

    /// Removes the expired ones among `backups`, and then the objects that no backup needs. Returns the removed numbers.
    pub async fn prune(&self, backups: &[Description], retention: Retention) -> Result<Vec<u32>, Failure> {
        let expired = retention.expired(backups);
        let inventory = self.inventory().await?;
        let mut unused: BTreeSet<Object> = inventory.whole.values().flatten().chain(&inventory.wrong_size).copied().collect();
        for number in &expired {
            self.0.delete(&manifest_path(*number)).await?;
        }
        // A listing may not show the newest backup yet.
        let kept: BTreeSet<u32> = self.numbers().await?.into_iter().chain(backups.iter().map(|backup| backup.number)).collect();
        for number in kept.into_iter().filter(|number| !expired.contains(number)) {
            for (file, named) in self.manifest(number).await?.files {
                inventory.copies(&file, named).for_each(|copy| _ = unused.remove(&copy));
            }
        }
        let deletions = stream::iter(unused).map(async |object| self.0.delete(&object_path(object)).await);
        deletions.buffer_unordered(PARALLEL_TRANSFERS).try_collect().await.map(|()| expired)
    }

    pub(crate) async fn inventory(&self) -> Result<Inventory, Failure> {
        let mut inventory = Inventory::default();
        for (object, bytes) in self.0.list(OBJECTS, |name, bytes| Some((Object::try_from(name.to_owned()).ok()?, bytes))).await? {
            inventory.add(object, bytes);
        }
        Ok(inventory)
    }
}

/// Turns the failure for a damaged file into a warning.
pub(crate) fn unless_damaged<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.code == "Invalid" => {
            print_warning(&failure.message);
            Ok(None)
        }
        result => result.map(Some),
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
        let (home, repository) = (folder.path(), Repository::create(&folder.path().join("vault")).unwrap());
        [BACKUP_FILE, "genesis.toml"].iter().for_each(|name| std::fs::write(home.join(name), "contents").unwrap());
        let (cluster_id, time) = (Digest::ZERO, SystemTime::UNIX_EPOCH);
        let backup = |last_sequence| Description { number: 1, cluster_id, time, last_sequence, current: true, encrypted: false };
        repository.add(backup(7), home, home, &[]).await.unwrap();
        let refusal = repository.add(backup(8), home, home, &[]).await.unwrap_err();
        assert!(refusal.to_string().contains("another run has added a backup meanwhile"), "{refusal}");
        assert_eq!(repository.0.create(&manifest_path(1), Vec::new()).await, Ok(false));
        assert_eq!(repository.manifest(1).await.unwrap().backup.last_sequence, 7);
    }
}
