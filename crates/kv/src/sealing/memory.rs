//! Keeps a client's [`Record`] in the file `seals`, which all processes of its home share.

use super::error::SealError;
use super::record::Record;
use pbft_client::Client;
use pbft_crypto::Digest;
use pbft_message::codec;
use pbft_os::{Kind, create_directory, read_text};
use pbft_services::kv::{Interval, SecretId};
use pbft_text::{Limit, ReadError, armor};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

const NAME: &str = "seals";
const LABEL: &str = "PBFT SEALS 1";
const FILE: Kind = Kind { name: "a record of seals", private: false, replaces: Some(|_| true) };
const LIMIT: Limit = Limit { name: FILE.name, bytes: 64 << 20 };

/// The record that this process could not save, or that of a client without a home.
#[derive(Default)]
pub(super) struct Memory(Mutex<Option<Unsaved>>);

struct Unsaved {
    record: Record,
    /// The saved record from which it derives. Once the file holds another, the owner has acted, and the file applies.
    base: Record,
}

/// The directories of a client's files.
#[derive(Clone, Copy)]
struct Place<'a> {
    home: &'a Path,
    state_directory: &'a Path,
}

impl<'a> Place<'a> {
    fn of(client: &'a Client) -> Option<Self> {
        Some(Self { home: client.home()?, state_directory: client.state_directory()? })
    }

    /// A read-only home may bring a record, which applies until the state directory has one.
    fn load(self) -> Result<Record, SealError> {
        for directory in [self.state_directory, self.home] {
            let path = directory.join(NAME);
            let problem = match read_text(&path, LIMIT).map(|text| decode(&text)) {
                Ok(Some(record)) => return Ok(record),
                Ok(None) => "it is damaged".to_owned(),
                Err(ReadError::Io(error)) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => error.to_string(),
            };
            return Err(SealError::RecordUnreadable { path, problem });
        }
        Ok(Record::default())
    }

    /// Changes the saved record under a lock, so that concurrent processes lose none of each other's changes.
    fn change(self, change: impl FnOnce(&mut Record)) -> Result<Record, SealError> {
        let directory = self.state_directory;
        let _lock = lock(directory).map_err(|error| not_saved(directory, &error))?;
        let mut record = self.load()?;
        change(&mut record);
        save(directory, &record)?;
        Ok(record)
    }
}

impl Memory {
    /// Applies a change that the policy has caused, and returns the new record. It writes only if the record changes.
    ///
    /// A failure to save is only logged. The next process reads the seals of its secrets from the register again.
    pub fn update(&self, client: &Client, change: impl Fn(&mut Record)) -> Result<Record, SealError> {
        let mut unsaved = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let place = Place::of(client);
        let base = place.map(Place::load).transpose()?.unwrap_or_default();
        let before = unsaved.as_ref().filter(|unsaved| unsaved.base == base).map_or(&base, |unsaved| &unsaved.record).clone();
        let mut record = before.clone();
        change(&mut record);
        if record == before {
            return Ok(record);
        }
        let catch_up = |saved: &mut Record| if *saved == base { saved.clone_from(&record) } else { change(saved) };
        match place.map(|place| place.change(catch_up)) {
            Some(Ok(saved)) => {
                *unsaved = None;
                return Ok(saved);
            }
            Some(Err(error)) => tracing::warn!(event = "seals_not_saved", "{error}"),
            None => {}
        }
        *unsaved = Some(Unsaved { record: record.clone(), base });
        Ok(record)
    }

    /// Forgets the seal of some keys. It fails unless later processes forget it too.
    pub fn forget(&self, client: &Client, keys: &Interval) -> Result<(), SealError> {
        let mut unsaved = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(place) = Place::of(client) {
            place.change(|record| record.forget(keys))?;
        }
        if let Some(unsaved) = unsaved.as_mut() {
            unsaved.record.forget(keys);
        }
        Ok(())
    }
}

/// Gives a new home the seals that another one remembers.
#[doc(hidden)]
pub fn copy_seals(home: &Path, state_directory: &Path, new_home: &Path) -> Result<(), SealError> {
    let record = Place { home, state_directory }.load()?;
    if record == Record::default() { Ok(()) } else { save(new_home, &record) }
}

fn lock(directory: &Path) -> io::Result<File> {
    create_directory(directory)?;
    let handle = File::open(directory)?;
    handle.lock()?;
    Ok(handle)
}

fn save(directory: &Path, record: &Record) -> Result<(), SealError> {
    FILE.write(&directory.join(NAME), encode(record).as_bytes()).map_err(|error| not_saved(directory, &error))
}

fn not_saved(directory: &Path, error: &io::Error) -> SealError {
    SealError::RecordNotSaved { path: directory.join(NAME), problem: error.to_string() }
}

/// The digest comes first. Without it, a changed byte could move a seal to other keys.
fn encode(record: &Record) -> String {
    let seals: Vec<(SecretId, Vec<Interval>)> =
        record.0.iter().map(|(secret, keys)| (*secret, keys.intervals().to_vec())).collect();
    let body = codec::encode(&seals);
    armor::encode(LABEL, &[Digest::plain_sha256(&body).as_bytes().as_slice(), &body].concat())
}

fn decode(text: &str) -> Option<Record> {
    let [block] = <[Vec<u8>; 1]>::try_from(armor::decode(LABEL, text).ok()?).ok()?;
    let (digest, body) = block.split_first_chunk::<32>()?;
    if Digest::plain_sha256(body).as_bytes() != digest {
        return None;
    }
    let seals: Vec<(SecretId, Vec<Interval>)> = codec::decode(body).ok()?;
    Some(Record(seals.into_iter().map(|(secret, keys)| (secret, keys.into_iter().collect())).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::KeySet;
    use std::{fs, thread};

    fn remember(record: &mut Record, number: u8) {
        record.0.insert(SecretId([number; 16]), KeySet::from_iter([Interval::prefix([number])]));
    }

    #[test]
    fn r38_concurrent_changes_are_all_kept_and_start_from_the_record_of_the_home() {
        let folder = tempfile::tempdir().unwrap();
        let home = folder.path();
        let in_home = Place { home, state_directory: home };
        in_home.change(|record| remember(record, 9)).unwrap();
        let place = Place { home, state_directory: &home.join("state") };
        thread::scope(|scope| {
            for number in 1..9 {
                scope.spawn(move || place.change(|record| remember(record, number)).unwrap());
            }
        });
        assert_eq!([place, in_home].map(|place| place.load().unwrap().0.len()), [9, 1]);
    }

    #[test]
    fn r38_a_shortened_or_changed_record_is_not_taken_for_another() {
        let folder = tempfile::tempdir().unwrap();
        let place = Place { home: folder.path(), state_directory: folder.path() };
        let text = encode(&place.change(|record| remember(record, 1)).unwrap());
        let changed = text.replacen("AQEB", "AQEC", 1);
        assert_ne!(changed, text);
        for damaged in ["", &text[..text.len() / 2], &changed] {
            fs::write(folder.path().join(NAME), damaged).unwrap();
            assert!(matches!(place.load(), Err(SealError::RecordUnreadable { .. })), "{damaged}");
        }
    }
}
