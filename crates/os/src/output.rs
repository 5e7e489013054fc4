//! Writes files atomically and durably, without replacing a file of another kind.

use crate::temporary::{self, Listing};
use crate::{parent_directory, sync_directory};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use tempfile::TempPath;

/// Number of leading bytes by which a file's kind is recognised.
const PREFIX_BYTES: u64 = 512;

/// A kind of file that a command writes.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The name in messages, with its article: "a backup".
    pub name: &'static str,
    /// Whether only the owner may read the file.
    pub private: bool,
    /// Recognises a file of this kind by its first bytes. If `None`, no existing file is replaced.
    pub replaces: Option<fn(&[u8]) -> bool>,
}

impl Kind {
    /// Starts a file at `path`. Fails with [`ErrorKind::AlreadyExists`] if that would destroy anything but an empty file or an
    /// earlier file of this kind. A symbolic link is followed, and a [stream](is_stream) is written directly.
    pub fn create(self, path: &Path) -> io::Result<Output> {
        match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => return self.stage(path.to_owned(), None),
            found => found?,
        };
        let exists = |cause: String| io::Error::new(ErrorKind::AlreadyExists, format!("{cause}; choose another name"));
        let Some(is_same_kind) = self.replaces else {
            return Err(exists(format!("it exists, and {} is never overwritten", self.name)));
        };
        if let Some(file) = standard_stream(path) {
            return Ok(Output { file, staging: None });
        }
        let metadata = fs::metadata(path)?;
        if is_device_or_pipe(&metadata) {
            return Ok(Output { file: File::options().write(true).open(path)?, staging: None });
        }
        if !metadata.is_file() {
            return Err(exists("it is a directory or a special file".to_owned()));
        }
        let mut prefix = Vec::new();
        File::open(path)?.take(PREFIX_BYTES).read_to_end(&mut prefix)?;
        if !prefix.is_empty() && !is_same_kind(&prefix) {
            return Err(exists(format!("it exists and is not {}, so it was left unchanged", self.name)));
        }
        self.stage(fs::canonicalize(path)?, Some(metadata))
    }

    /// Writes a whole file, under the rules of [`create`](Self::create).
    pub fn write(self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let output = self.create(path)?;
        output.file().write_all(bytes)?;
        output.commit()
    }

    fn stage(self, path: PathBuf, replaced: Option<Metadata>) -> io::Result<Output> {
        if path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Err(io::Error::new(ErrorKind::IsADirectory, "it names a directory; add a file name"));
        }
        let directory = parent_directory(&path);
        let mode = if self.private { 0o600 } else { 0o666 };
        // Report a missing directory without the temporary name.
        fs::metadata(directory)?;
        let (temporary, _listing) = temporary::create(mode, |builder| builder.tempfile_in(directory))?;
        let (file, name) = temporary.into_parts();
        if let Some(replaced) = replaced.as_ref().filter(|_| !self.private) {
            // Some file systems have no permissions.
            let _ = file.set_permissions(replaced.permissions());
        }
        Ok(Output { file, staging: Some(Staging { path, name, _listing, replace: replaced.is_some() }) })
    }
}

/// Whether `path` is a terminal, a pipe, a character device, or a name such as `/dev/stdout` for this process's own output.
pub fn is_stream(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| is_device_or_pipe(&metadata)) || standard_stream(path).is_some()
}

fn is_device_or_pipe(metadata: &Metadata) -> bool {
    metadata.file_type().is_char_device() || metadata.file_type().is_fifo()
}

/// A duplicate of standard output or standard error, if `path` links to it. A duplicate shares the offset in a redirected file, so
/// nothing that the process prints is overwritten.
fn standard_stream(path: &Path) -> Option<File> {
    let target = fs::metadata(path).ok().filter(|_| path.is_symlink() || path.starts_with("/dev/fd"))?;
    let is_target = |file: &File| file.metadata().is_ok_and(|found| (found.dev(), found.ino()) == (target.dev(), target.ino()));
    let streams = [io::stdout().as_fd().try_clone_to_owned(), io::stderr().as_fd().try_clone_to_owned()];
    streams.into_iter().flatten().map(File::from).find(is_target)
}

/// A file being written. It appears under its name at [`commit`](Self::commit); dropping it leaves nothing behind.
#[derive(Debug)]
pub struct Output {
    file: File,
    /// `None` for a stream.
    staging: Option<Staging>,
}

#[derive(Debug)]
struct Staging {
    path: PathBuf,
    /// The temporary name.
    name: TempPath,
    _listing: Listing,
    replace: bool,
}

impl Output {
    /// The file to write to.
    pub const fn file(&self) -> &File {
        &self.file
    }

    /// Makes the bytes written so far durable.
    pub fn sync(&self) -> io::Result<()> {
        if self.staging.is_some() { self.file.sync_all() } else { Ok(()) }
    }

    /// Syncs the file, gives it its name and syncs its directory.
    pub fn commit(self) -> io::Result<()> {
        self.sync()?;
        let Some(Staging { path, name, _listing, replace }) = self.staging else { return Ok(()) };
        if replace {
            name.persist(&path)?;
        } else {
            name.persist_noclobber(&path)?;
        }
        sync_directory(parent_directory(&path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, symlink};

    const REPORT: Kind = Kind { name: "a report", private: false, replaces: Some(|start| start.starts_with(b"report")) };
    const SECRET: Kind = Kind { name: "a secret", private: true, replaces: None };

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn only_an_empty_file_or_one_of_the_same_kind_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let [report, secret, link] = ["report", "secret", "link"].map(|name| folder.path().join(name));
        fs::write(&report, "").unwrap();
        fs::set_permissions(&report, Permissions::from_mode(0o640)).unwrap();
        REPORT.write(&report, b"report 1").unwrap();
        REPORT.write(&report, b"report 2").unwrap();
        SECRET.write(&secret, b"secret").unwrap();
        symlink(&secret, &link).unwrap();
        for (kind, path) in [(REPORT, &*secret), (REPORT, &*link), (REPORT, folder.path()), (SECRET, &*secret), (SECRET, &*report)]
        {
            assert_eq!(kind.write(path, b"report 3").unwrap_err().kind(), ErrorKind::AlreadyExists, "{path:?}");
        }
        assert_eq!((fs::read(&report).unwrap(), mode(&report)), (b"report 2".to_vec(), 0o640));
        assert_eq!((fs::read(&secret).unwrap(), mode(&secret)), (b"secret".to_vec(), 0o600));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
    }

    #[test]
    fn links_and_devices_are_written_through() {
        let folder = tempfile::tempdir().unwrap();
        let [report, link] = ["report", "link"].map(|name| folder.path().join(name));
        REPORT.write(&report, b"report 1").unwrap();
        symlink(&report, &link).unwrap();
        REPORT.write(&link, b"report 2").unwrap();
        assert!(link.is_symlink() && fs::read(&report).unwrap() == b"report 2");
        assert!(REPORT.create(Path::new("/dev/null")).unwrap().staging.is_none());
    }

    #[test]
    fn an_abandoned_or_overtaken_output_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("report");
        REPORT.create(&path).unwrap().file().write_all(b"report").unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        let output = REPORT.create(&path).unwrap();
        fs::write(&path, "other").unwrap();
        assert_eq!(output.commit().unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!((fs::read(&path).unwrap(), fs::read_dir(folder.path()).unwrap().count()), (b"other".to_vec(), 1));
    }
}
