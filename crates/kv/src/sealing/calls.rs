//! Seals what a store sends.

use super::opening::Cause;
use super::ranges::Seals;
use super::values::{Sent, Slot, concerns_values, returned_by_command};
use super::{SealError, Secret};
use crate::{Error, Retries, Store};
use pbft_client::ClientError;
use pbft_message::Blob;
use pbft_services::kv::{
    Action, Command, Entry, Interval, KeyRange, KeySet, SealedFormat, SealedRange, SealedRanges, SecretId, Setback,
};
use std::borrow::Cow;
use std::sync::Arc;

impl Store {
    /// Gives this store and its clones a secret. A client that was loaded from a home also finds the secrets in its `keys/`.
    pub fn add_secret(&self, secret: Secret) {
        self.sealing.shared().keyring().add(secret);
        // The secret may belong to a seal that the copy lacks.
        self.forget_sealed_ranges();
    }

    /// Whether this store or its client's home has any secret.
    #[doc(hidden)]
    pub fn holds_secrets(&self) -> bool {
        !self.sealing.shared().keyring().held(self.client().home()).is_empty()
    }

    /// The sealed ranges, as they were at most [`SEALING_DELAY`](crate::SEALING_DELAY) before the call.
    pub async fn sealed_ranges(&self) -> Result<Arc<SealedRanges>, Error> {
        Ok(self.seals().await?.ranges.clone())
    }

    pub(crate) async fn current_sealed_ranges(&self) -> Result<Arc<SealedRanges>, Error> {
        Ok(self.current_seals().await?.ranges.clone())
    }

    /// The keys that this client remembers as sealed, but that the policy has unsealed, or given a secret that is used elsewhere
    /// or missing. It writes no values to them.
    pub async fn disputed_seals(&self) -> Result<KeySet, Error> {
        Ok(self.current_seals().await?.disputed.clone()?)
    }

    /// Accepts what the policy now says about `keys`, even if their values are then plain. Returns those that were
    /// [disputed](Self::disputed_seals). It applies to every program of the client's home.
    pub async fn lift_seal(&self, keys: &Interval) -> Result<KeySet, Error> {
        let disputed = self.disputed_seals().await?;
        let lifted = disputed.without(&disputed.without(&KeySet::from_iter([keys.clone()])));
        for part in lifted.intervals() {
            self.sealing.shared().memory().forget(self.client(), part)?;
        }
        // Any seal that the policy has for these keys is now remembered in place of the old one.
        self.current_seals().await?;
        Ok(lifted)
    }

    async fn seals(&self) -> Result<Arc<Seals>, Error> {
        let known = self.sealing.shared();
        match known.recent() {
            Some(seals) => Ok(seals),
            None => Box::pin(known.fetch_unless_recent(self.client())).await,
        }
    }

    async fn current_seals(&self) -> Result<Arc<Seals>, Error> {
        // The box keeps the future of every write small.
        Box::pin(self.sealing.shared().fetch(self.client())).await
    }

    /// Runs `seal`. After a dispute it asks again, because the owner may have lifted the seal, or a new secret may have arrived.
    async fn with_seals<T>(&self, seal: impl Fn(&Seals) -> Result<T, SealError>) -> Result<T, Error> {
        match seal(&*self.seals().await?) {
            Err(SealError::Disputed { .. } | SealError::RecordUnreadable { .. }) => {}
            result => return Ok(result?),
        }
        Ok(seal(&*self.current_seals().await?)?)
    }

    pub(crate) fn forget_sealed_ranges(&self) {
        self.sealing.shared().forget();
    }

    /// The newest format of sealed values that the cluster accepts, as far as the client knows.
    pub(super) fn sealed_format(&self) -> SealedFormat {
        SealedFormat::newest_in(self.client().chain().head().store_version())
    }

    pub(super) fn secret(&self, id: SecretId) -> Result<Option<Arc<Secret>>, SealError> {
        self.sealing.shared().keyring().find(id, self.client().home())
    }

    pub(super) fn secret_of(&self, range: &SealedRange, key: &Blob) -> Result<Arc<Secret>, SealError> {
        let found = self.secret(range.secret).map_err(Cause::File).and_then(|found| found.ok_or(Cause::NoSecret(range.secret)));
        found.map_err(|cause| cause.into_error(key.clone(), range))
    }

    /// The command as it may be sent. Only for callers that send it themselves.
    #[doc(hidden)]
    pub async fn seal<'a>(&self, command: &'a Command) -> Result<Cow<'a, Command>, Error> {
        let sealed = if concerns_values(command) {
            self.with_seals(|seals| self.seal_for(command, seals)).await?
        } else {
            Cow::Borrowed(command)
        };
        self.check_returned(returned_by_command(command)).await?;
        Ok(sealed)
    }

    /// Like [`seal`](Self::seal), but waits through outages.
    pub(crate) async fn seal_until_answered<'a>(&self, command: &'a Command) -> Result<Cow<'a, Command>, Error> {
        let mut retries = Retries::until_answered();
        loop {
            match self.seal(command).await {
                Err(Error::Client(ClientError::NoQuorum { .. } | ClientError::NoAgreement | ClientError::NotSent)) => {}
                result => return result,
            }
            retries.wait_after(Setback::Outage).await;
        }
    }

    fn seal_for<'a>(&self, command: &'a Command, seals: &Seals) -> Result<Cow<'a, Command>, SealError> {
        let is_plain_put = matches!(command, Command::Action(Action::Put(put)) if seals.is_plain(&put.key));
        if is_plain_put || seals.is_empty() {
            return Ok(Cow::Borrowed(command));
        }
        let mut sealed = command.clone();
        self.seal_all(Sent::of_command(&mut sealed), seals)?;
        Ok(Cow::Owned(sealed))
    }

    /// Seals entries that the caller writes itself.
    #[doc(hidden)]
    pub async fn seal_entries(&self, entries: &mut [Entry]) -> Result<(), Error> {
        let sent = Sent { written: entries.iter_mut().map(Slot::from).collect(), ..Sent::default() };
        Ok(self.seal_all(sent, &*self.seals().await?)?)
    }

    /// Fails if any of these keys is sealed.
    pub(crate) async fn check_comparable(&self, keys: &KeyRange) -> Result<(), Error> {
        self.with_seals(|seals| self.seal_all(Sent { compared: vec![keys.into()], ..Sent::default() }, seals)).await
    }

    fn seal_all(&self, Sent { written, compared, is_import }: Sent<'_>, seals: &Seals) -> Result<(), SealError> {
        for keys in compared {
            if let Some(range) = seals.ranges.overlapping(&keys) {
                return Err(SealError::Compared { key: keys.start.max(range.keys.start.clone()) });
            }
            seals.check_undisputed(|| keys)?;
        }
        for Slot { key, value } in written.into_iter().filter(|slot| !slot.value.is_empty()) {
            let range = seals.ranges.around(key);
            if let Err(dispute) = seals.check_undisputed(|| (&KeyRange::key(key)).into()) {
                // During a rotation, all that the owner has to do is get the new secret.
                range.map(|range| self.secret_of(range, key)).transpose()?;
                return Err(dispute);
            }
            let Some(range) = range else { continue };
            // A plain value can look sealed, so a value counts as sealed only if the caller copies values as they are stored.
            let sealed_with = if self.is_as_stored { SecretId::of_value(value) } else { None };
            let plain = match sealed_with {
                None => value.clone(),
                Some(id) if (id == range.secret || is_import) && self.sealed_format().covers(value) => continue,
                // The replicas accept neither an earlier secret nor a format that is newer than their store.
                Some(id) => self.open(id, key, value).map_err(|cause| cause.into_error(key.clone(), range))?.into(),
            };
            *value = self.secret_of(range, key)?.seal(self.sealed_format(), key, &plain)?.into();
        }
        Ok(())
    }
}
