//! [`Store`], which sends commands, and [`Pages`], which reads a range of any size.

mod resend;

use crate::Error;
use pbft_client::{Client, ClientError, Receipt};
use pbft_services::kv::{
    ACCESS_STORE_VERSION, Action, ActionResult, Command, Entry, KeyRange, LeaseId, LeaseInfo, Login, Put, Range, RangeEnd,
    RangeResult, Response, ResponseBody, StoreError,
};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, sleep};

/// The number of times that a command without effect is sent.
const ATTEMPTS: u32 = 8;
/// The pause after a failed attempt.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The time for which a command is repeated while the store is busy. It covers several of the costliest commands.
const MAX_BUSY_TIME: Duration = Duration::from_secs(5);

/// A client of the key-value store. Clones share the connections.
#[derive(Clone)]
pub struct Store {
    client: Client,
    receipts: Option<Arc<dyn Fn(Receipt) + Send + Sync>>,
    login: Option<Arc<Login>>,
}

impl Store {
    /// Uses a connected client.
    pub const fn new(client: Client) -> Self {
        Self { client, receipts: None, login: None }
    }

    /// A store on the same connections that passes a [`Receipt`] of every executed command to `keep`. Each command then has a
    /// request of its own.
    #[must_use]
    pub fn with_receipts(&self, keep: impl Fn(Receipt) + Send + Sync + 'static) -> Self {
        Self { receipts: Some(Arc::new(keep)), ..self.clone() }
    }

    pub(crate) fn without_receipts(&self) -> Self {
        Self { receipts: None, ..self.clone() }
    }

    /// A store on the same connections that acts for one of the account's users. The caller vouches for the login, as a gateway does.
    #[must_use]
    pub fn with_login(&self, login: Login) -> Self {
        Self { login: Some(Arc::new(login)), ..self.clone() }
    }

    /// Whether the store's version has accounts and users, as far as the client knows.
    pub fn has_access_control(&self) -> bool {
        self.client.chain().head().service_version() >= ACCESS_STORE_VERSION
    }

    fn encode(&self, command: &Command) -> Vec<u8> {
        command.encode_as(self.login.as_deref().filter(|_| self.has_access_control()))
    }

    /// The underlying client.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Runs a command, at most once. Concurrent commands share requests. A write is repeated only after a refusal, never after an
    /// unknown outcome. Ranges and read-only transactions are ordered only if they must be (R21). Read large ranges
    /// with [`pages`](Self::pages).
    pub async fn execute(&self, command: &Command) -> Result<Response, Error> {
        if self.receipts.is_none()
            && command.is_read()
            && matches!(command, Command::Action(_) | Command::Transaction(_))
            && let Some((result, revision)) = self.client.try_read_with_revision(self.encode(command)).await
        {
            return Ok(Response::decode(&result)?.at_revision(revision));
        }
        let mut result = self.send(self.encode(command), is_range_read(command)).await;
        if matches!(result, Err(Error::Store(StoreError::ResultTooLarge))) && !is_range_read(command) {
            // Other commands may have used up the shared request's result limit.
            result = self.send(self.encode(command), true).await;
        }
        // Each of these errors is the result of a request that has run, or of a read, so no write can take effect twice.
        let began = Instant::now();
        for attempt in 1_u32.. {
            match &result {
                Err(Error::Store(StoreError::Busy)) if began.elapsed() < MAX_BUSY_TIME => sleep(RETRY_PAUSE).await,
                Err(Error::Store(StoreError::ClockAhead)) if attempt < ATTEMPTS => sleep(RETRY_PAUSE).await,
                Err(Error::Client(ClientError::ResultGone(_))) if attempt < ATTEMPTS && command.is_read() => {}
                _ => break,
            }
            result = self.send(self.encode(command), true).await;
        }
        result
    }

    async fn send(&self, operation: Vec<u8>, alone: bool) -> Result<Response, Error> {
        let result = if let Some(keep) = &self.receipts {
            let receipt = self.client.request_with_receipt(vec![operation]).await?;
            let result = receipt.results.parts().into_iter().next().unwrap_or_default();
            keep(receipt);
            result
        } else if alone {
            self.client.request(vec![operation]).await?.results.into_iter().next().unwrap_or_default()
        } else {
            self.client.operation(operation).await?.result
        };
        Ok(Response::decode(&result)?)
    }

    /// Writes a key without a lease, and returns the revision of the write.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<u64, Error> {
        match self.action(Action::Put(Put::new(key, value))).await? {
            ActionResult::Put { revision, .. } => Ok(revision),
            _ => Err(Error::UnexpectedResult),
        }
    }

    /// Reads a key's current entry, or `None` if the key does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>, Error> {
        let mut found = self.range(Range::new(KeyRange::key(key))).await?;
        Ok(found.entries.pop())
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        match self.action(Action::Delete { keys: KeyRange::key(key), previous: false }).await? {
            ActionResult::Delete { deleted, .. } => Ok(deleted > 0),
            _ => Err(Error::UnexpectedResult),
        }
    }

    async fn action(&self, action: Action) -> Result<ActionResult, Error> {
        match self.execute(&Command::Action(action)).await?.body {
            ResponseBody::Actions(mut results) => results.pop().ok_or(Error::UnexpectedResult),
            _ => Err(Error::UnexpectedResult),
        }
    }

    /// Reads a range page by page, all at one revision.
    pub fn pages(&self, range: Range) -> Pages {
        Pages { store: self.clone(), next: Some(range), first: None }
    }

    /// Reads a whole range into memory, at one revision.
    pub async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        let (mut pages, mut entries, mut last) = (self.pages(range), Vec::new(), RangeResult::default());
        while let Some(mut page) = pages.next().await? {
            entries.append(&mut page.entries);
            last = page;
        }
        Ok(RangeResult { entries, ..last })
    }

    /// The store's current revision.
    pub async fn revision(&self) -> Result<u64, Error> {
        Ok(self.execute(&Command::Status).await?.revision)
    }

    /// Creates a lease of `ttl` seconds; `id` 0 lets the store choose. Returns it with the store's revision.
    pub async fn grant(&self, id: LeaseId, ttl: u64) -> Result<(LeaseInfo, u64), Error> {
        self.lease(&Command::Grant { id, ttl, sent: wall_clock() }).await
    }

    /// Renews a lease. It then lasts at least its time to live from the start of this call, less the skew of the clocks.
    pub async fn renew(&self, id: LeaseId) -> Result<(LeaseInfo, u64), Error> {
        self.lease(&Command::Renew { id, sent: wall_clock() }).await
    }

    /// Describes a lease, with its keys if `keys` is set.
    pub async fn time_to_live(&self, id: LeaseId, keys: bool) -> Result<(LeaseInfo, u64), Error> {
        self.lease(&Command::TimeToLive { id, keys }).await
    }

    /// The ids of the account's leases, by expiry. Before store version 3, they are in ascending order.
    pub async fn leases(&self) -> Result<(Vec<LeaseId>, u64), Error> {
        let command = if self.has_access_control() { Command::LeasesByExpiry } else { Command::Leases };
        match self.execute(&command).await? {
            Response { revision, body: ResponseBody::Leases(ids) } => Ok((ids, revision)),
            _ => Err(Error::UnexpectedResult),
        }
    }

    async fn lease(&self, command: &Command) -> Result<(LeaseInfo, u64), Error> {
        match self.execute(command).await? {
            Response { revision, body: ResponseBody::Lease(lease) } => Ok((lease, revision)),
            _ => Err(Error::UnexpectedResult),
        }
    }
}

/// Whether the command reads a range that may fill a result. It gets a request of its own, so that it displaces no other result.
fn is_range_read(command: &Command) -> bool {
    matches!(command, Command::Action(Action::Range(range)) if range.keys.end != RangeEnd::Start && !range.count_only)
}

pub(crate) fn wall_clock() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
}

/// A read of a range in pages of at most `max_result_bytes`.
pub struct Pages {
    store: Store,
    next: Option<Range>,
    /// The store's revision and the count, as the first page reported them.
    first: Option<(u64, u64)>,
}

impl Pages {
    /// The next page, or `None` after the last. Each has the revision and count of the first. If that revision is compacted in
    /// between, the read fails with [`StoreError::Compacted`].
    pub async fn next(&mut self) -> Result<Option<RangeResult>, Error> {
        let Some(range) = self.next.clone() else { return Ok(None) };
        let ActionResult::Range(page) = self.store.action(Action::Range(range.clone())).await? else {
            return Err(Error::UnexpectedResult);
        };
        let (revision, count) = *self.first.get_or_insert((page.revision, page.count));
        self.next = page.is_partial.then(|| rest(range, &page));
        Ok(Some(RangeResult { revision, count, ..page }))
    }
}

/// The read of the entries that follow a partial page.
fn rest(mut range: Range, page: &RangeResult) -> Range {
    let read = page.entries.len() as u64;
    range.revision = if range.revision == 0 { page.revision } else { range.revision };
    range.limit = range.limit.saturating_sub(read);
    match page.entries.last().filter(|_| range.sort.is_none()) {
        // Restart at the last key, and skip only that one.
        Some(last) => {
            if range.keys.end == RangeEnd::Prefix {
                range.keys.end = RangeEnd::after_prefix(&range.keys.start);
            }
            (range.keys.start, range.offset) = (last.key.clone(), 1);
        }
        None => range.offset = range.offset.saturating_add(read),
    }
    range
}
