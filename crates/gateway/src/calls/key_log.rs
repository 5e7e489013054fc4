//! Remembers the request that each idempotency key stands for, also across restarts.
//!
//! Keys are kept in two generations, each a file to which records are appended. Once the current one is full, it replaces the
//! previous one. A record is one line: its encoding and a checksum, in hexadecimal. The last record of a key counts.

use crate::limits::MIN_IDEMPOTENCY_KEY_LIFETIME;
use pbft_crypto::Digest;
use pbft_message::{Timestamp, codec};
use pbft_os::{create_directory, sync_directory};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

const CURRENT: &str = "idempotency-keys";
const PREVIOUS: &str = "idempotency-keys.previous";
const LOCK: &str = "idempotency-keys.lock";
/// Longer than any record.
const MAX_LINE_BYTES: u64 = 4096;

/// The request that a key stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The digest of the operation, the cluster, the gateway's client and the origin of the caller's certificate.
    pub call: Digest,
    pub timestamp: Timestamp,
    pub progress: Progress,
}

/// The last that is known about a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// It may have been sent.
    Bound,
    /// It ran, and only the replicas may still have its result.
    Executed,
    /// It ran, and this was the body of the response.
    Answered(Vec<u8>),
}

#[derive(Debug, thiserror::Error)]
pub enum KeyLogError {
    #[error("another gateway keeps its keys in the same directory")]
    Locked,
    #[error("line {line} of the file {name} is damaged; deleting that line forgets its key")]
    Damaged { name: &'static str, line: usize },
    #[error("too many keys are too recent to be forgotten")]
    Full,
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub struct KeyLog {
    directory: PathBuf,
    /// The keys in a full generation.
    capacity: usize,
    current: HashMap<Digest, Binding>,
    previous: HashMap<Digest, Binding>,
    /// No key in `previous` is younger.
    current_since: Instant,
    file: Arc<File>,
    _lock: File,
}

impl KeyLog {
    /// Whether the directory has keys, or cannot be searched for them.
    pub fn may_exist(directory: &Path) -> bool {
        [CURRENT, PREVIOUS].iter().any(|name| directory.join(name).try_exists().unwrap_or(true))
    }

    pub fn open(directory: &Path, capacity: usize) -> Result<Self, KeyLogError> {
        create_directory(directory)?;
        let lock = open_file(directory, LOCK)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => KeyLogError::Locked,
            TryLockError::Error(error) => error.into(),
        })?;
        let previous = read_records(&open_file(directory, PREVIOUS)?, PREVIOUS)?;
        let file = open_file(directory, CURRENT)?;
        let current = read_records(&file, CURRENT)?;
        sync_directory(directory)?;
        let directory = directory.to_owned();
        Ok(Self { directory, capacity, current, previous, current_since: Instant::now(), file: Arc::new(file), _lock: lock })
    }

    pub fn get(&self, key: &Digest) -> Option<&Binding> {
        self.current.get(key).or_else(|| self.previous.get(key))
    }

    /// Appends a record, and returns the file to sync. After an I/O error, the log must be opened again.
    pub fn put(&mut self, key: Digest, binding: Binding) -> Result<Arc<File>, KeyLogError> {
        if self.current.len() >= self.capacity && self.get(&key).is_none() {
            self.start_generation()?;
        }
        let mut record = codec::encode(&(key, &binding));
        record.extend(crc32c::crc32c(&record).to_le_bytes());
        (&*self.file).write_all(format!("{}\n", hex::encode(record)).as_bytes())?;
        self.current.insert(key, binding);
        Ok(self.file.clone())
    }

    fn start_generation(&mut self) -> Result<(), KeyLogError> {
        if !self.previous.is_empty() && self.current_since.elapsed() < MIN_IDEMPOTENCY_KEY_LIFETIME {
            return Err(KeyLogError::Full);
        }
        fs::rename(self.directory.join(CURRENT), self.directory.join(PREVIOUS))?;
        self.file = Arc::new(open_file(&self.directory, CURRENT)?);
        sync_directory(&self.directory)?;
        self.previous = std::mem::take(&mut self.current);
        self.current_since = Instant::now();
        Ok(())
    }
}

/// The files hold results, so only their owner may read them.
fn open_file(directory: &Path, name: &str) -> io::Result<File> {
    OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(directory.join(name))
}

/// Reads a file, and removes an unfinished last line. That line was never synced, so no request was sent because of it.
fn read_records(file: &File, name: &'static str) -> Result<HashMap<Digest, Binding>, KeyLogError> {
    let mut reader = BufReader::new(file);
    let mut records = HashMap::new();
    let mut length: u64 = 0;
    let mut text = Vec::new();
    for line in 1..usize::MAX {
        text.clear();
        let bytes = reader.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut text)? as u64;
        if bytes < MAX_LINE_BYTES && !text.ends_with(b"\n") {
            break;
        }
        let (key, binding) = decode(text.trim_ascii_end()).ok_or(KeyLogError::Damaged { name, line })?;
        records.insert(key, binding);
        length = length.saturating_add(bytes);
    }
    file.set_len(length)?;
    file.sync_data()?;
    Ok(records)
}

fn decode(line: &[u8]) -> Option<(Digest, Binding)> {
    let bytes = hex::decode(line).ok()?;
    let (record, checksum) = bytes.split_last_chunk()?;
    if crc32c::crc32c(record) != u32::from_le_bytes(*checksum) {
        return None;
    }
    codec::decode(record).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u8) -> Digest {
        Digest::of("test", &[&[number]])
    }

    fn binding(timestamp: u64, progress: Progress) -> Binding {
        Binding { call: Digest::ZERO, timestamp: Timestamp(timestamp), progress }
    }

    #[test]
    fn the_last_whole_record_of_a_key_survives_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = KeyLog::open(folder.path(), 10).unwrap();
        assert!(matches!(KeyLog::open(folder.path(), 10), Err(KeyLogError::Locked)));
        log.put(key(1), binding(7, Progress::Bound)).unwrap();
        let file = log.put(key(1), binding(7, Progress::Executed)).unwrap();
        (&*file).write_all(b"0123").unwrap();
        drop(log);
        KeyLog::open(folder.path(), 10).unwrap().put(key(2), binding(8, Progress::Bound)).unwrap();
        let log = KeyLog::open(folder.path(), 10).unwrap();
        assert_eq!(log.get(&key(1)), Some(&binding(7, Progress::Executed)));
        assert_eq!(log.get(&key(2)), Some(&binding(8, Progress::Bound)));
    }

    #[test]
    fn a_damaged_record_is_not_skipped() {
        let folder = tempfile::tempdir().unwrap();
        KeyLog::open(folder.path(), 10).unwrap().put(key(1), binding(7, Progress::Bound)).unwrap();
        let path = folder.path().join(CURRENT);
        fs::write(&path, fs::read_to_string(&path).unwrap().replacen("0000", "0001", 1)).unwrap();
        assert!(matches!(KeyLog::open(folder.path(), 10), Err(KeyLogError::Damaged { name: CURRENT, line: 1 })));
    }

    #[test]
    fn a_new_key_is_refused_rather_than_a_recent_one_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = KeyLog::open(folder.path(), 2).unwrap();
        let put = |log: &mut KeyLog, number| log.put(key(number), binding(7, Progress::Bound)).is_ok();
        assert_eq!([1, 2, 3, 4, 5].map(|number| put(&mut log, number)), [true, true, true, true, false]);
        log.current_since -= MIN_IDEMPOTENCY_KEY_LIFETIME;
        assert!(put(&mut log, 5));
        drop(log);
        let log = KeyLog::open(folder.path(), 2).unwrap();
        assert_eq!([1, 2, 3, 4, 5].map(|number| log.get(&key(number)).is_some()), [false, false, true, true, true]);
    }
}
