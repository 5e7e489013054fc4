//! [`Store`], which sends commands.

mod clock;
mod competition;
mod competition_reports;
mod line;
pub(crate) mod reads;
mod resend;

pub use line::Place;

use crate::sealing::Sealing;
use crate::{Error, Retries};
use clock::ReplicaClock;
use competition::Competition;
use line::{Line, Weight};
use pbft_client::{Client, Receipt};
use pbft_services::kv::{
    ACCESS_STORE_VERSION, Action, ActionResult, Command, Denial, Entry, Invocation, KeyRange, LeaseId, LeaseInfo, Login, Put,
    Range, RangeEnd, RangeResult, Response, ResponseBody, StoreError,
};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

/// The least time for which a command is repeated while the store is busy. It covers several of the costliest commands.
const MIN_BUSY_TIME: Duration = Duration::from_secs(5);
/// A patient store waits this many timeouts for the deletion of a range, which may have a million keys.
const DELETION_TIMEOUTS: u32 = 6;

/// A client of the key-value store. Clones share the connections.
#[derive(Clone)]
pub struct Store {
    client: Client,
    receipts: Option<Arc<dyn Fn(Receipt) + Send + Sync>>,
    login: Option<Arc<Login>>,
    line: Arc<Line>,
    /// The caller's own place in the line, if it is one of a gateway's.
    place: Option<Place>,
    competition: Arc<Competition>,
    clock: Arc<ReplicaClock>,
    /// Whether commands wait for a busy store beyond the client's timeout.
    is_patient: bool,
    pub(crate) sealing: Sealing,
    /// Whether reads return sealed values unopened.
    pub(crate) is_as_stored: bool,
    /// Whether sealed values count as unreadable even if their secret is at hand.
    pub(crate) withholds_values: bool,
    /// Whether a joint write is returned even if its values do not open.
    pub(crate) keeps_sealed_proposals: bool,
}

impl Store {
    /// Uses a connected client.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            receipts: None,
            login: None,
            line: Arc::new(Line::new()),
            place: None,
            competition: Arc::default(),
            clock: Arc::default(),
            is_patient: false,
            sealing: Sealing::new(),
            is_as_stored: false,
            withholds_values: false,
            keeps_sealed_proposals: false,
        }
    }

    /// A store on the same connections whose commands wait for as long as the store is busy, for callers with deadlines of their own.
    #[must_use]
    pub fn patient(&self) -> Self {
        Self { is_patient: true, ..self.clone() }
    }

    /// A store on the same connections for one of a gateway's callers, whose costly commands take turns with those of the others.
    #[doc(hidden)]
    #[must_use]
    pub fn with_place(&self, place: &Place) -> Self {
        Self { place: Some(place.clone()), ..self.clone() }
    }

    /// A store on the same connections that passes a [`Receipt`] of every executed command to `keep`. Each command then has a
    /// request of its own.
    #[must_use]
    pub fn with_receipts(&self, keep: impl Fn(Receipt) + Send + Sync + 'static) -> Self {
        Self { receipts: Some(Arc::new(keep)), ..self.clone() }
    }

    /// A store on the same connections for copying values as the replicas hold them. It does not open the sealed values that it
    /// reads, and does not seal again those that it writes. It still seals plain ones, and those of an earlier secret.
    #[must_use]
    pub fn as_stored(&self) -> Self {
        Self { is_as_stored: true, ..self.clone() }
    }

    /// A store on the same connections that seals what it writes, but opens nothing. A gateway uses it for unknown callers.
    #[doc(hidden)]
    #[must_use]
    pub fn withholding_values(&self) -> Self {
        Self { withholds_values: true, ..self.clone() }
    }

    /// Whether this store comes from [`withholding_values`](Self::withholding_values).
    #[doc(hidden)]
    pub const fn withholds_values(&self) -> bool {
        self.withholds_values
    }

    /// A store on the same connections for a caller that marks the sealed values in the joint writes that it shows.
    #[doc(hidden)]
    #[must_use]
    pub fn keeping_sealed_proposals(&self) -> Self {
        Self { keeps_sealed_proposals: true, ..self.clone() }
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
        self.client.chain().head().store_version() >= ACCESS_STORE_VERSION
    }

    pub(crate) const fn keeps_receipts(&self) -> bool {
        self.receipts.is_some()
    }

    pub(crate) fn login(&self) -> Option<&Login> {
        self.login.as_deref().filter(|_| self.has_access_control())
    }

    fn encode(&self, command: &Command) -> Vec<u8> {
        match self.login() {
            Some(login) => Invocation { login: Some(login.clone()), command: command.clone() }.encode(),
            None => command.encode(),
        }
    }

    /// The underlying client.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Runs a command, at most once. Concurrent commands share requests. A write is repeated only after a refusal, never after an
    /// unknown outcome. Ranges, read-only transactions, and reads of the status, leases, policy and users are ordered only if
    /// they must be (R21). Read large ranges with [`pages`](Self::pages).
    ///
    /// A deletion from an empty key or prefix fails with [`StoreError::EmptyKey`]. `KeyRange::all` names every key.
    ///
    /// In a sealed range, it seals the values that it writes and opens those that it reads. It fails with [`Error::Seal`], and
    /// has no effect, if a value does not open. If that shows only after a write, it fails with [`Error::ResultSealed`], except that
    /// a deletion leaves such entries out. [`as_stored`](Self::as_stored) gives the sealed bytes.
    pub async fn execute(&self, command: &Command) -> Result<Response, Error> {
        // An empty prefix is far more often a missing setting than the wish to delete every key.
        if deletes(command, |keys| keys.start.is_empty()) {
            return Err(StoreError::EmptyKey.into());
        }
        let mut is_first_attempt = true;
        let mut response = loop {
            let sealed = self.seal(command).await?;
            match self.execute_sealed(&sealed).await {
                // The range was sealed, or got another secret, after this client last asked.
                Err(Error::Store(StoreError::Denied(Denial::Sealed))) if is_first_attempt => is_first_attempt = false,
                result => break result?,
            }
            self.current_sealed_ranges().await?;
        };
        self.open_response(command, &mut response).await?;
        Ok(response)
    }

    pub(crate) async fn execute_sealed(&self, command: &Command) -> Result<Response, Error> {
        if self.is_patient && deletes(command, |keys| keys.end != RangeEnd::Start) {
            let client = self.client.with_timeout(self.client.timeout().saturating_mul(DELETION_TIMEOUTS));
            return Self { client, ..self.clone() }.order(command).await;
        }
        self.read_or_order(command).await
    }

    pub(crate) async fn order(&self, command: &Command) -> Result<Response, Error> {
        let Some(place) = &self.place else { return self.order_in_turn(command).await };
        let ordering = async {
            tokio::select! {
                biased;
                result = self.order_in_turn(command) => result,
                never = self.report_competition(place) => match never {},
            }
        };
        // The box keeps the future of every other command small.
        Box::pin(ordering).await
    }

    async fn order_in_turn(&self, command: &Command) -> Result<Response, Error> {
        // More than a batch has room for would only be refused, and would delay the small commands that share its request.
        let mut turn = None;
        if self.is_patient
            && let Some(weight) = Weight::of_bulk(command, || !self.client.distance().is_zero())
        {
            turn = self.line.turn(self.place.as_ref(), weight).await;
        }
        let mut result = self.send(self.encode(command), is_range_read(command)).await;
        if matches!(result, Err(Error::Store(StoreError::ResultTooLarge))) && !is_range_read(command) {
            // Other commands may have used up the shared request's result limit.
            result = self.send(self.encode(command), true).await;
        }
        if result.is_ok() {
            return result;
        }
        let patience = if self.is_patient { Duration::MAX } else { self.client.timeout().max(MIN_BUSY_TIME) };
        let mut retries = Retries::within(patience);
        let _front;
        // A lease could expire while its renewal stands in line.
        if is_busy(&result) && !matches!(command, Command::Renew { .. }) {
            if turn.is_none() {
                turn = timeout(patience, self.line.turn(self.place.as_ref(), Weight::of_refused(command)))
                    .await
                    .or(Err(StoreError::Busy))?;
            }
            result = self.send(self.encode(command), true).await;
            if is_busy(&result) {
                _front = timeout(patience, self.line.front()).await.or(Err(StoreError::Busy))?;
            }
        }
        while let Err(error) = &result
            && retries.wait_after_error(error, command).await
        {
            result = self.send(self.encode(command), true).await;
        }
        drop(turn);
        result
    }

    async fn send(&self, operation: Vec<u8>, alone: bool) -> Result<Response, Error> {
        let result = if let Some(keep) = &self.receipts {
            // The box keeps the future of every other command small.
            let receipt = Box::pin(self.client.request_with_receipt(vec![operation])).await?;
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
        // Unlike an empty transaction, the status needs no login.
        Ok(self.execute(&Command::Status).await?.revision)
    }

    /// The response to [`Command::Status`], which is always ordered. It therefore shows that the cluster can order writes.
    #[doc(hidden)]
    pub async fn ordered_status(&self) -> Result<Response, Error> {
        self.order(&Command::Status).await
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

    /// Describes a lease that may belong to another account. The command is always ordered, because replicas decline an unordered
    /// read that is denied, and with it the reads of other callers that follow in the same message.
    #[doc(hidden)]
    pub async fn ordered_time_to_live(&self, id: LeaseId) -> Result<LeaseInfo, Error> {
        match self.order(&Command::TimeToLive { id, keys: false }).await?.body {
            ResponseBody::Lease(lease) => Ok(lease),
            _ => Err(Error::UnexpectedResult),
        }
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

const fn is_busy(result: &Result<Response, Error>) -> bool {
    matches!(result, Err(Error::Store(StoreError::Busy)))
}

/// Whether the command reads a range that may fill a result. It gets a request of its own, so that it displaces no other result.
fn is_range_read(command: &Command) -> bool {
    matches!(command, Command::Action(Action::Range(range)) if range.keys.end != RangeEnd::Start && !range.count_only)
}

/// Whether a command has a deletion whose keys pass `test`.
fn deletes(command: &Command, test: impl Fn(&KeyRange) -> bool) -> bool {
    let is_deletion = |action: &Action| matches!(action, Action::Delete { keys, .. } if test(keys));
    match command {
        Command::Action(action) => is_deletion(action),
        Command::Transaction(all) | Command::Propose { transaction: all, .. } => {
            all.iter().flat_map(|one| one.success.iter().chain(&one.failure)).any(is_deletion)
        }
        _ => false,
    }
}

pub(crate) fn wall_clock() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
}
