//! Seals what a store sends, and opens what it receives.

use super::cipher::Flaw;
use super::values::{Sent, Slot, asked_by_command, asked_by_operation, concerns_values, in_response, in_result};
use super::{SealError, Secret};
use crate::{Error, Retries, Store};
use pbft_client::ClientError;
use pbft_message::Blob;
use pbft_services::kv::{
    Action, Command, Entry, Event, Interval, KeyRange, KvResult, Operation, Response, SealedFormat, SealedRange, SealedRanges,
    SecretId, Setback,
};
use std::borrow::Cow;
use std::slice;
use std::sync::Arc;

/// A value that has the form of a sealed one, and does not open.
struct Unopened {
    key: Blob,
    cause: Cause,
}

enum Cause {
    NoSecret(SecretId),
    Flaw(Flaw),
    File(SealError),
}

impl Cause {
    fn into_error(self, key: Blob, range: &SealedRange) -> SealError {
        match self {
            Self::NoSecret(secret) => SealError::NoSecret { key, secret, contact: range.contact.clone() },
            Self::File(error) => error,
            Self::Flaw(Flaw::Moved) => SealError::Moved { key },
            Self::Flaw(Flaw::Damaged) => SealError::Damaged { key },
        }
    }
}

impl Store {
    /// Gives this store and its clones a secret. A client that was loaded from a home also finds the secrets in its `keys/`.
    pub fn add_secret(&self, secret: Secret) {
        self.sealing.shared().keyring.add(secret);
    }

    /// The sealed ranges, as they were at most [`SEALING_DELAY`](crate::SEALING_DELAY) before the call.
    pub async fn sealed_ranges(&self) -> Result<Arc<SealedRanges>, Error> {
        let known = &self.sealing.shared().ranges;
        match known.recent() {
            Some(ranges) => Ok(ranges),
            None => Box::pin(known.fetch_unless_recent(self.client())).await,
        }
    }

    pub(crate) async fn current_sealed_ranges(&self) -> Result<Arc<SealedRanges>, Error> {
        // The box keeps the future of every write small.
        Box::pin(self.sealing.shared().ranges.fetch(self.client())).await
    }

    /// Waits, through outages too, until the sealed ranges are known.
    pub(crate) async fn await_sealed_ranges(&self) -> Result<Arc<SealedRanges>, Error> {
        let mut retries = Retries::until_answered();
        loop {
            match self.sealed_ranges().await {
                Err(Error::Client(ClientError::NoQuorum { .. } | ClientError::NoAgreement | ClientError::NotSent)) => {}
                result => return result,
            }
            retries.wait_after(Setback::Outage).await;
        }
    }

    pub(crate) fn forget_sealed_ranges(&self) {
        self.sealing.shared().ranges.forget();
    }

    /// The newest format of sealed values that the cluster accepts, as far as the client knows.
    pub(super) fn sealed_format(&self) -> SealedFormat {
        SealedFormat::newest_in(self.client().chain().head().service_version())
    }

    fn secret(&self, id: SecretId) -> Result<Option<Arc<Secret>>, SealError> {
        self.sealing.shared().keyring.find(id, self.client().home())
    }

    pub(super) fn secret_of(&self, range: &SealedRange, key: &Blob) -> Result<Arc<Secret>, SealError> {
        let missing = || SealError::NoSecret { key: key.clone(), secret: range.secret, contact: range.contact.clone() };
        self.secret(range.secret)?.ok_or_else(missing)
    }

    /// The command as it may be sent. Only for callers that send it themselves.
    #[doc(hidden)]
    pub async fn seal<'a>(&self, command: &'a Command) -> Result<Cow<'a, Command>, Error> {
        if !concerns_values(command) {
            return Ok(Cow::Borrowed(command));
        }
        self.seal_for(command, &*self.sealed_ranges().await?)
    }

    /// Like [`seal`](Self::seal), but waits through outages.
    pub(crate) async fn seal_until_answered<'a>(&self, command: &'a Command) -> Result<Cow<'a, Command>, Error> {
        if concerns_values(command) {
            self.seal_for(command, &*self.await_sealed_ranges().await?)
        } else {
            Ok(Cow::Borrowed(command))
        }
    }

    fn seal_for<'a>(&self, command: &'a Command, ranges: &SealedRanges) -> Result<Cow<'a, Command>, Error> {
        let is_plain_put = matches!(command, Command::Action(Action::Put(put)) if ranges.around(&put.key).is_none());
        if is_plain_put || ranges.all().is_empty() {
            return Ok(Cow::Borrowed(command));
        }
        let mut sealed = command.clone();
        self.seal_all(Sent::of_command(&mut sealed), ranges)?;
        Ok(Cow::Owned(sealed))
    }

    /// Seals the values of an operation that the caller sends itself.
    #[doc(hidden)]
    pub async fn seal_operation(&self, operation: &Operation) -> Result<Operation, Error> {
        let mut sealed = operation.clone();
        let sent = Sent::of_operation(&mut sealed);
        if !sent.written.is_empty() || !sent.compared.is_empty() {
            self.seal_all(sent, &*self.sealed_ranges().await?)?;
        }
        Ok(sealed)
    }

    /// Seals entries that the caller writes itself.
    #[doc(hidden)]
    pub async fn seal_entries(&self, entries: &mut [Entry]) -> Result<(), Error> {
        let sent = Sent { written: entries.iter_mut().map(Slot::from).collect(), ..Sent::default() };
        Ok(self.seal_all(sent, &*self.sealed_ranges().await?)?)
    }

    /// Fails if any of these keys is sealed.
    pub(crate) async fn check_comparable(&self, keys: &KeyRange) -> Result<(), Error> {
        let sent = Sent { compared: vec![keys.into()], ..Sent::default() };
        Ok(self.seal_all(sent, &*self.sealed_ranges().await?)?)
    }

    fn seal_all(&self, Sent { written, compared, is_import }: Sent<'_>, ranges: &SealedRanges) -> Result<(), SealError> {
        for keys in compared {
            if let Some(range) = ranges.overlapping(&keys) {
                return Err(SealError::Compared { key: keys.start.max(range.keys.start.clone()) });
            }
        }
        for Slot { key, value } in written {
            let Some(range) = ranges.around(key) else { continue };
            // A plain value can look sealed, so a value counts as sealed only if the caller copies values as they are stored.
            let sealed_with = if self.is_as_stored { SecretId::of_value(value) } else { None };
            let plain = match sealed_with {
                None if value.is_empty() => continue,
                None => value.clone(),
                Some(id) if (id == range.secret || is_import) && self.sealed_format().covers(value) => continue,
                // The replicas accept neither an earlier secret nor a format that is newer than their store.
                Some(id) => self.open(id, key, value).map_err(|cause| cause.into_error(key.clone(), range))?.into(),
            };
            *value = self.secret_of(range, key)?.seal(self.sealed_format(), key, &plain)?.into();
        }
        Ok(())
    }

    /// Opens the values in the response to a command that the caller has sent itself.
    #[doc(hidden)]
    pub async fn open_response(&self, command: &Command, response: &mut Response) -> Result<(), Error> {
        if self.is_as_stored {
            return Ok(());
        }
        let unopened = self.open_all(in_response(&mut response.body));
        if unopened.is_empty() {
            return Ok(());
        }
        self.report(unopened, &asked_by_command(command, &response.body)).await
    }

    /// Opens the values in the result of an operation that the caller has sent itself.
    #[doc(hidden)]
    pub async fn open_result(&self, operation: &Operation, result: &mut KvResult) -> Result<(), Error> {
        let unopened = self.open_all(in_result(result));
        self.report(unopened, &asked_by_operation(operation, result)).await
    }

    /// Opens the entries that a read of `keys` has returned.
    #[doc(hidden)]
    pub async fn open_entries(&self, keys: &KeyRange, entries: &mut [Entry]) -> Result<(), Error> {
        let unopened = self.open_all(entries.iter_mut().map(Slot::from));
        self.report(unopened, slice::from_ref(keys)).await
    }

    /// Opens the events of a watch of `keys`. A replaced value that does not open stays sealed, so that its deletion ends no watch.
    #[doc(hidden)]
    pub async fn open_events(&self, keys: &KeyRange, events: &mut [Event]) -> Result<(), Error> {
        self.open_where_possible(events.iter_mut().flat_map(|event| &mut event.previous));
        let unopened = self.open_all(events.iter_mut().flat_map(|event| &mut event.entry).map(Slot::from));
        if unopened.is_empty() {
            return Ok(());
        }
        Ok(first_failure(unopened, slice::from_ref(keys), &*self.await_sealed_ranges().await?)?)
    }

    /// Opens those entries that this client can open.
    #[doc(hidden)]
    pub fn open_where_possible<'a>(&self, entries: impl IntoIterator<Item = &'a mut Entry>) {
        self.open_all(entries.into_iter().map(Slot::from));
    }

    fn open_all<'a>(&self, slots: impl IntoIterator<Item = Slot<'a>>) -> Vec<Unopened> {
        let mut unopened = Vec::new();
        // A search for a missing secret goes to the disk, so it is not repeated for each value.
        let mut missing = None;
        for Slot { key, value } in slots {
            let Some(id) = SecretId::of_value(value) else { continue };
            let opened = if missing == Some(id) { Err(Cause::NoSecret(id)) } else { self.open(id, key, value) };
            if matches!(opened, Err(Cause::NoSecret(_))) {
                missing = Some(id);
            }
            match opened {
                Ok(plain) => *value = plain.into(),
                Err(cause) => unopened.push(Unopened { key: key.clone(), cause }),
            }
        }
        unopened
    }

    fn open(&self, id: SecretId, key: &[u8], sealed: &[u8]) -> Result<Vec<u8>, Cause> {
        let secret = self.secret(id).map_err(Cause::File)?.ok_or(Cause::NoSecret(id))?;
        secret.open(key, sealed).map_err(Cause::Flaw)
    }

    async fn report(&self, unopened: Vec<Unopened>, asked: &[KeyRange]) -> Result<(), Error> {
        if unopened.is_empty() || asked.is_empty() {
            return Ok(());
        }
        Ok(first_failure(unopened, asked, &*self.sealed_ranges().await?)?)
    }
}

/// Fails for the first value in a sealed range that is damaged, or whose secret is missing for a read within that range.
fn first_failure(unopened: Vec<Unopened>, asked: &[KeyRange], ranges: &SealedRanges) -> Result<(), SealError> {
    for Unopened { key, cause } in unopened {
        // Outside the sealed ranges, a value that does not open counts as plain.
        let Some(range) = ranges.around(&key) else { continue };
        let is_asked_within = |keys: &KeyRange| keys.contains(&key) && lies_within(&keys.into(), &range.keys);
        // A wider read must still serve its other keys.
        if matches!(cause, Cause::Flaw(_)) || asked.iter().any(is_asked_within) {
            return Err(cause.into_error(key, range));
        }
    }
    Ok(())
}

fn lies_within(inner: &Interval, outer: &Interval) -> bool {
    outer.start <= inner.start && outer.reaches_end_of(inner)
}
