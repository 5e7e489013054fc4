//! Rewrites the values of a sealed range that are still plain or sealed with an earlier secret, and then purges the old ones.
//!
//! Each write is conditional on the revision that was read, so no concurrent write is lost. The work keeps no state of its own, and
//! so can simply be repeated after a crash.

use super::SealError;
use crate::scan_waves::ScanWaves;
use crate::{Error, PurgeError, Purged, Store};
use futures_util::future::try_join_all;
use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, Denial, Entry, KeyRange, Operand, PURGE_STORE_VERSION, Put, Refusal, Relation,
    Reseal, ResponseBody, SealedRange, StoreError, Transaction,
};
use std::borrow::Cow;
use std::slice;

/// The outcome of [`Store::reseal`].
#[derive(Debug)]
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
    /// The outcome of purging the replaced values that the current secret has not sealed. After an error, the store may still hold them.
    pub purged: Result<Purged, Error>,
}

enum Outcome {
    Rewritten,
    Current,
    Skipped(Blob, Error),
}

impl Store {
    /// Seals every value of a sealed range with the range's current secret, while others keep writing. Each rewritten key gets a new
    /// revision and version, and keeps its lease. The plain values and those of earlier secrets are then [purged](Self::purge).
    ///
    /// It writes nothing if that would use up an account's quota.
    pub async fn reseal(&self, range: &SealedRange) -> Result<Resealed, Error> {
        self.secret_of(range, &range.keys.start)?;
        let store = self.patient();
        store.check_room(range).await?;
        let purged = Err(PurgeError::OldStoreVersion.into());
        let mut report = Resealed { rewritten: 0, current: 0, skipped: 0, first_skipped: None, purged };
        let mut waves = ScanWaves::new(store.client(), store.as_stored().scan(range.keys.clone(), 0));
        while let Some(wave) = waves.next(|_| true).await? {
            let rewrites = wave.into_iter().map(|entry| store.reseal_key(range, entry));
            for outcome in try_join_all(rewrites).await? {
                report.count(outcome);
            }
        }
        report.purged = self.purge_outdated(range).await;
        Ok(report)
    }

    /// Whether a resealed value stays charged to its account.
    pub(super) fn keeps_payers(&self) -> bool {
        self.client().chain().head().store_version() >= PURGE_STORE_VERSION
    }

    async fn reseal_key(&self, range: &SealedRange, mut entry: Entry) -> Result<Outcome, Error> {
        let key = entry.key.clone();
        while range.is_outdated(&entry.value, self.sealed_format()) {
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
        self.open_entries(&KeyRange::key(&entry.key), slice::from_mut(&mut entry)).await?;
        let plain = Command::from(Put::new(&entry.key, &entry.value));
        let value = match self.seal(&plain).await? {
            Cow::Owned(Command::Action(Action::Put(Put { value: Some(value), .. }))) if value != entry.value => value,
            // If the range has been unsealed meanwhile, the value must not leave in plain.
            _ => return Err(StoreError::Denied(Denial::Sealed).into()),
        };
        let reseal = Reseal { key: entry.key, mod_revision: entry.mod_revision, value };
        let command = if self.keeps_payers() { Command::Reseal(reseal) } else { conditional_put(&reseal) };
        match self.execute_sealed(&command).await?.body {
            ResponseBody::Resealed(is_rewritten) => Ok(is_rewritten),
            ResponseBody::Actions(results) => {
                Ok(matches!(results.first(), Some(ActionResult::Transaction { succeeded: true, .. })))
            }
            _ => Err(Error::UnexpectedResult),
        }
    }
}

/// The same write for store version 5, which charges it to the sender.
fn conditional_put(reseal: &Reseal) -> Command {
    let operand = Operand::ModRevision(reseal.mod_revision.cast_signed());
    let unchanged = Condition { keys: KeyRange::key(&reseal.key), relation: Relation::Equal, operand };
    Command::Transaction(vec![Transaction { conditions: vec![unchanged], success: vec![reseal.as_put()], failure: Vec::new() }])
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

fn concerns_one_key(error: &Error) -> bool {
    match error {
        Error::Seal(error) => matches!(error, SealError::NoSecret { .. } | SealError::Moved { .. } | SealError::Damaged { .. }),
        Error::Store(StoreError::Denied(denial)) => matches!(denial, Denial::Guarded | Denial::Account | Denial::User),
        Error::Store(error) => error.refusal() == Some(Refusal::ValueLength),
        _ => false,
    }
}
