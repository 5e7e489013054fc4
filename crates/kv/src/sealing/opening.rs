//! Opens the sealed values that a store receives. One that does not open never reaches the caller as a value.

use super::cipher::Flaw;
use super::history::earlier_seals;
use super::values::{Slot, deleted_entries, has_written, in_response};
use super::{SealError, has_sealed_value};
use crate::{Error, Retries, Store};
use pbft_client::ClientError;
use pbft_message::Blob;
use pbft_services::kv::{
    Command, Entry, Event, Interval, KeyRange, Range, Response, ResponseBody, SealedRange, SecretId, Setback, StoreError,
};
use std::mem;

/// A value that has the form of a sealed one, and does not open.
struct Unopened {
    /// Its position among the values that were to be opened.
    position: usize,
    key: Blob,
    cause: Cause,
}

pub(super) enum Cause {
    NoSecret(SecretId),
    Withheld,
    Flaw(Flaw),
    File(SealError),
}

impl Cause {
    /// The error for a key that `range` seals or has sealed.
    pub fn into_error(self, key: Blob, range: &SealedRange) -> SealError {
        let keys = Box::new(range.keys.clone());
        match self {
            Self::NoSecret(secret) => SealError::NoSecret { key, secret, contact: range.contact.clone(), range: keys },
            Self::File(error) => SealError::UnusableSecret { range: keys, cause: Box::new(error) },
            Self::Withheld => SealError::Withheld { key, range: keys },
            Self::Flaw(Flaw::Moved) => SealError::Moved { key },
            Self::Flaw(Flaw::Damaged) => SealError::Damaged { key },
        }
    }

    /// The error for a key that has never been sealed. There, a plain value may look sealed.
    fn into_error_outside(self, key: Blob) -> Option<SealError> {
        match self {
            Self::NoSecret(_) | Self::Flaw(Flaw::Moved) => None,
            Self::File(error) => Some(error),
            Self::Withheld => Some(SealError::Withheld { range: Box::new((&KeyRange::key(&key)).into()), key }),
            Self::Flaw(Flaw::Damaged) => Some(SealError::Damaged { key }),
        }
    }
}

impl Store {
    /// Opens the values in the response to a command that the caller has sent itself. Deleted entries that do not open are left out.
    #[doc(hidden)]
    pub async fn open_response(&self, command: &Command, response: &mut Response) -> Result<(), Error> {
        if self.is_as_stored {
            return Ok(());
        }
        // They are set aside, so that no value is opened twice.
        let mut deleted: Vec<Vec<Entry>> = deleted_entries(&mut response.body).map(mem::take).collect();
        let unopened = self.open_all(in_response(&mut response.body));
        for entries in deleted.iter_mut().filter(|entries| !entries.is_empty()) {
            // The box keeps the future of every other command small.
            Box::pin(self.open_or_omit(entries)).await;
        }
        for (place, entries) in deleted_entries(&mut response.body).zip(deleted) {
            *place = entries;
        }
        if self.keeps_sealed_proposals && matches!(response.body, ResponseBody::JointWrite(_)) {
            return Ok(());
        }
        let written_at = has_written(command, &response.body).then_some(response.revision);
        self.report(unopened).await.map_err(|error| after_write(error, written_at))
    }

    /// Opens the entries that a read of `keys` has returned.
    #[doc(hidden)]
    pub async fn open_entries(&self, keys: &KeyRange, entries: &mut [Entry]) -> Result<(), Error> {
        debug_assert!(entries.iter().all(|entry| keys.contains(&entry.key)), "the entries are those of the read");
        let unopened = self.open_all(entries.iter_mut().map(Slot::from));
        self.report(unopened).await
    }

    /// Opens the events of a watch, through outages too. A replaced entry that does not open is left out, so that neither its
    /// deletion nor its resealing ends a watch.
    #[doc(hidden)]
    pub async fn open_events(&self, events: &mut [Event]) -> Result<(), Error> {
        if self.is_as_stored || !events.iter().any(has_sealed_value) {
            return Ok(());
        }
        let mut retries = Retries::until_answered();
        loop {
            // A call that fails or is cancelled must leave the events as they were.
            let mut opened = events.to_vec();
            match self.try_to_open_events(&mut opened).await {
                Ok(()) => break events.swap_with_slice(&mut opened),
                Err(Error::Client(ClientError::NoQuorum { .. } | ClientError::NoAgreement | ClientError::NotSent)) => {}
                Err(Error::Store(StoreError::Busy)) => {}
                Err(error) => return Err(error),
            }
            retries.wait_after(Setback::Outage).await;
        }
        Ok(())
    }

    async fn try_to_open_events(&self, events: &mut [Event]) -> Result<(), Error> {
        let unopened = self.open_all(events.iter_mut().flat_map(|event| &mut event.entry).map(Slot::from));
        self.report(unopened).await?;
        let mut replaced: Vec<&mut Option<Entry>> = events.iter_mut().map(|event| &mut event.previous).collect();
        replaced.retain(|previous| previous.is_some());
        let unopened = self.open_all(replaced.iter_mut().flat_map(|previous| previous.as_mut()).map(Slot::from));
        for (position, _) in self.failures(unopened).await? {
            if let Some(previous) = replaced.get_mut(position) {
                **previous = None;
            }
        }
        Ok(())
    }

    /// Opens those entries that this client can open.
    #[doc(hidden)]
    pub fn open_where_possible<'a>(&self, entries: impl IntoIterator<Item = &'a mut Entry>) {
        self.open_all(entries.into_iter().map(Slot::from));
    }

    async fn open_or_omit(&self, entries: &mut Vec<Entry>) {
        let unopened = self.open_all(entries.iter_mut().map(Slot::from));
        let mut omitted: Vec<usize> = unopened.iter().map(|unopened| unopened.position).collect();
        if let Ok(failures) = self.failures(unopened).await {
            omitted = failures.into_iter().map(|(position, _)| position).collect();
        }
        let mut positions = 0_usize..;
        entries.retain(|_| positions.next().is_some_and(|position| omitted.binary_search(&position).is_err()));
    }

    /// Fails before a write is sent if the `reads` in it would return values that this caller cannot open. A holder asks nothing.
    pub(super) async fn check_returned(&self, reads: Vec<Range>) -> Result<(), Error> {
        if reads.is_empty() || self.is_as_stored {
            return Ok(());
        }
        let ranges = self.sealed_ranges().await?;
        for read in reads {
            let keys = Interval::from(&read.keys);
            for range in ranges.all() {
                let Some(common) = common_keys(&keys, &range.keys) else { continue };
                if self.withholds_values || !matches!(self.secret(range.secret), Ok(Some(_))) {
                    // The box keeps the future of every write small.
                    Box::pin(self.try_read(Range { keys: common.into_range(), ..read.clone() })).await?;
                }
            }
        }
        Ok(())
    }

    async fn try_read(&self, read: Range) -> Result<(), Error> {
        // The write itself reports any other failure.
        let Ok(mut response) = self.without_receipts().execute_sealed(&read.into()).await else { return Ok(()) };
        let unopened = self.open_all(in_response(&mut response.body));
        self.report(unopened).await
    }

    fn open_all<'a>(&self, slots: impl IntoIterator<Item = Slot<'a>>) -> Vec<Unopened> {
        let mut unopened = Vec::new();
        // A search for a missing secret goes to the disk, so it is not repeated for each value.
        let mut missing = None;
        for (position, Slot { key, value }) in slots.into_iter().enumerate() {
            let Some(id) = SecretId::of_value(value) else { continue };
            let opened = if missing == Some(id) { Err(Cause::NoSecret(id)) } else { self.open(id, key, value) };
            if matches!(opened, Err(Cause::NoSecret(_))) {
                missing = Some(id);
            }
            match opened {
                Ok(plain) => *value = plain.into(),
                Err(cause) => unopened.push(Unopened { position, key: key.clone(), cause }),
            }
        }
        unopened
    }

    pub(super) fn open(&self, id: SecretId, key: &[u8], sealed: &[u8]) -> Result<Vec<u8>, Cause> {
        let secret = self.secret(id).map_err(Cause::File)?.ok_or(Cause::NoSecret(id))?;
        if self.withholds_values { Err(Cause::Withheld) } else { secret.open(key, sealed).map_err(Cause::Flaw) }
    }

    /// Fails for the first value that is sealed.
    async fn report(&self, unopened: Vec<Unopened>) -> Result<(), Error> {
        self.failures(unopened).await?.into_iter().next().map_or(Ok(()), |(_, error)| Err(error.into()))
    }

    /// The positions and errors of the values that do not merely look sealed.
    async fn failures(&self, unopened: Vec<Unopened>) -> Result<Vec<(usize, SealError)>, Error> {
        if unopened.is_empty() {
            return Ok(Vec::new());
        }
        let ranges = self.sealed_ranges().await?;
        // A range that has been unsealed still holds its sealed values.
        let is_any_outside = unopened.iter().any(|unopened| ranges.around(&unopened.key).is_none());
        let earlier = if is_any_outside { Box::pin(earlier_seals(self.client())).await? } else { Vec::new() };
        let failure = |Unopened { position, key, cause }| {
            let holds_key = |range: &&SealedRange| range.keys.start <= key && !range.keys.ends_by(&key);
            let error = match ranges.around(&key).or_else(|| earlier.iter().rfind(holds_key)) {
                Some(range) => cause.into_error(key, range),
                None => cause.into_error_outside(key)?,
            };
            Some((position, error))
        };
        Ok(unopened.into_iter().filter_map(failure).collect())
    }
}

/// A write that has taken effect must not seem to have been refused.
fn after_write(cause: Error, written_at: Option<u64>) -> Error {
    match written_at {
        Some(revision) => Error::ResultSealed { revision, cause: Box::new(cause) },
        None => cause,
    }
}

fn common_keys(one: &Interval, other: &Interval) -> Option<Interval> {
    if one.ends_by(&other.start) || other.ends_by(&one.start) {
        return None;
    }
    let end = if one.reaches_end_of(other) { &other.end } else { &one.end };
    Some(Interval { start: (&one.start).max(&other.start).clone(), end: end.clone() })
}
