//! Rewrites the values of a sealed range that are still plain, or sealed with an earlier secret.
//!
//! Each write is conditional on the revision that was read, so no concurrent write is lost. The work keeps no state of its own, and
//! so can simply be repeated after a crash.

use super::SealError;
use crate::{Error, Store, Waves};
use futures_util::future::try_join_all;
use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, Denial, Entry, KeyRange, Operand, Put, Refusal, Relation, ResponseBody, SealedRange,
    SecretId, StoreError, Transaction,
};
use std::collections::VecDeque;
use std::slice;

/// The writes that are sent at once within a site. Over long links, a wave holds several such groups.
const WRITES_PER_GROUP: usize = 64;
/// About the bytes that sealing and the condition add to a write.
const WRITE_OVERHEAD: usize = 256;

/// The outcome of [`Store::reseal`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Resealed {
    /// The number of values that it has sealed with the current secret.
    pub rewritten: u64,
    /// The number of values that needed no change.
    pub current: u64,
    /// The number of values that it could not rewrite, such as guarded or damaged ones.
    pub skipped: u64,
    /// The first of those, and the cause.
    pub first_skipped: Option<(Blob, Error)>,
}

enum Outcome {
    Rewritten,
    Current,
    Skipped(Blob, Error),
}

impl Store {
    /// Seals every value of a sealed range with the range's current secret, while others keep writing. Each rewritten key gets a new
    /// revision and version, and keeps its lease.
    pub async fn reseal(&self, range: &SealedRange) -> Result<Resealed, Error> {
        self.secret_of(range, &range.keys.start)?;
        let store = self.patient();
        let mut report = Resealed::default();
        let mut scan = store.as_stored().scan(range.keys.clone(), 0);
        let mut waves = Waves::new(store.client());
        while let Some(entries) = scan.next().await? {
            let mut groups: VecDeque<&[Entry]> = entries.chunks(WRITES_PER_GROUP).collect();
            while let Some(wave) = waves.take(&mut groups, |group| bytes_to_write(group)) {
                let rewrites = wave.concat().into_iter().map(|entry| store.reseal_key(range.secret, entry));
                for outcome in try_join_all(rewrites).await? {
                    report.count(outcome);
                }
            }
        }
        Ok(report)
    }

    async fn reseal_key(&self, secret: SecretId, mut entry: Entry) -> Result<Outcome, Error> {
        let key = entry.key.clone();
        while !entry.value.is_empty() && SecretId::of_value(&entry.value) != Some(secret) {
            match self.rewrite(entry).await {
                Ok(true) => return Ok(Outcome::Rewritten),
                Ok(false) => {}
                Err(error) if concerns_one_key(&error) => return Ok(Outcome::Skipped(key, error)),
                Err(error) => return Err(error),
            }
            // The key has changed, but may still hold the old value, for example if only its lease has changed.
            let Some(newer) = self.as_stored().get(&key).await? else { break };
            entry = newer;
        }
        Ok(Outcome::Current)
    }

    /// Writes an entry's value again. Returns `false` if the key has changed since the entry was read.
    async fn rewrite(&self, mut entry: Entry) -> Result<bool, Error> {
        let keys = KeyRange::key(&entry.key);
        self.open_entries(&keys, slice::from_mut(&mut entry)).await?;
        let unchanged =
            Condition { keys, relation: Relation::Equal, operand: Operand::ModRevision(entry.mod_revision.cast_signed()) };
        let put = Put { key: entry.key, value: Some(entry.value), lease: None, previous: false };
        let transaction = Transaction { conditions: vec![unchanged], success: vec![Action::Put(put)], failure: Vec::new() };
        // If the range has been unsealed meanwhile, the value must not leave in plain.
        let command = Command::Transaction(vec![transaction]);
        let sealed = self.seal(&command).await?;
        if *sealed == command {
            return Err(StoreError::Denied(Denial::Sealed).into());
        }
        let ResponseBody::Actions(results) = self.execute_sealed(&sealed).await?.body else { return Err(Error::UnexpectedResult) };
        Ok(matches!(results.first(), Some(ActionResult::Transaction { succeeded: true, .. })))
    }
}

impl Resealed {
    fn count(&mut self, outcome: Outcome) {
        let counter = match outcome {
            Outcome::Rewritten => &mut self.rewritten,
            Outcome::Current => &mut self.current,
            Outcome::Skipped(key, error) => {
                self.first_skipped.get_or_insert((key, error));
                &mut self.skipped
            }
        };
        *counter = counter.saturating_add(1);
    }
}

fn bytes_to_write(entries: &[Entry]) -> usize {
    let size = |entry: &Entry| entry.key.len().saturating_add(entry.value.len()).saturating_add(WRITE_OVERHEAD);
    entries.iter().map(size).sum()
}

fn concerns_one_key(error: &Error) -> bool {
    match error {
        Error::Seal(error) => matches!(error, SealError::NoSecret { .. } | SealError::Moved { .. } | SealError::Damaged { .. }),
        Error::Store(StoreError::Denied(denial)) => matches!(denial, Denial::Guarded | Denial::Account | Denial::User),
        Error::Store(error) => error.refusal() == Some(Refusal::ValueLength),
        _ => false,
    }
}
