//! [`Lock`], a fair distributed lock with a fencing token. Its contenders wait in a [`Queue`].

use crate::lease::revoke;
use crate::persistent::read_until_answered;
use crate::{Error, Lease, Loss, Queue, Store, Update, Watch};
use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, KeyRange, Put, RETRY_PAUSE, Range, Response, ResponseBody, Standing, StoreError,
    Ticket, Transaction,
};
use tokio::runtime::Handle;
use tokio::time::sleep;

/// A held lock. Dropping it releases it in the background.
///
/// A holder can be paused for longer than its lease, so protect writes with [`token`](Self::token) or [`guard`](Self::guard).
///
/// ```no_run
/// # async fn work(token: u64) {}
/// # async fn example(store: pbft_kv::Store) -> Result<(), pbft_kv::Error> {
/// use pbft_kv::{Lease, Lock};
///
/// let lock = Lock::acquire(Lease::grant(&store, 10).await?, "jobs").await?;
/// tokio::select! {
///     () = work(lock.token()) => {}
///     loss = lock.lost() => eprintln!("stopped: {loss}"),
/// }
/// lock.release().await
/// # }
/// ```
pub struct Lock {
    lease: Lease,
    ticket: Ticket,
    is_released: bool,
}

impl Lock {
    /// Waits, through outages too, until the lock is held. Contenders get it in the order of their arrival. Cancelling the call
    /// leaves the queue.
    ///
    /// The lock owns the lease and ends by revoking it, so that no delayed request can bring its key back. Fails with
    /// [`Error::Lost`] if the lease or the key ends during the wait.
    pub async fn acquire(lease: Lease, name: impl AsRef<[u8]>) -> Result<Self, Error> {
        Self::acquire_with_value(lease, name.as_ref(), b"").await
    }

    pub(crate) async fn acquire_with_value(lease: Lease, name: &[u8], value: &[u8]) -> Result<Self, Error> {
        // An empty name would queue behind every key that begins with a slash.
        if name.is_empty() {
            return Err(StoreError::EmptyKey.into());
        }
        let queue = Queue::new(name);
        let ticket = Ticket { key: queue.key_of(lease.id()).into(), token: 0 };
        let mut lock = Self { lease, ticket, is_released: false };
        match lock.wait_in_queue(&queue, value).await {
            Ok(()) => Ok(lock),
            Err(Error::Store(StoreError::LeaseNotFound)) => Err(Error::Lost(Loss::Ended)),
            Err(error) => Err(error),
        }
    }

    /// The fencing token: the revision that created the key. It is above the token of every earlier holder.
    pub const fn token(&self) -> u64 {
        self.ticket.token
    }

    /// The holder's key.
    pub fn key(&self) -> &[u8] {
        &self.ticket.key
    }

    /// The lease. Keys that are attached to it are deleted together with the lock.
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// A condition that is true exactly while the lock is held, for transactions that only the holder may run.
    pub fn guard(&self) -> Condition {
        self.ticket.guard()
    }

    /// Completes when the lock can no longer be relied on: its lease is [lost](Lease::lost), or its key was deleted.
    pub async fn lost(&self) -> Loss {
        tokio::select! {
            biased;
            loss = self.lease.lost() => loss,
            () = self.key_deleted() => Loss::Ended,
        }
    }

    /// Releases the lock by revoking its lease. If that fails, the lease expires by itself.
    pub async fn release(mut self) -> Result<(), Error> {
        self.is_released = true;
        revoke(self.store(), self.lease.id()).await
    }

    const fn store(&self) -> &Store {
        self.lease.store()
    }

    /// The action that writes the holder's key.
    pub(crate) fn put(&self, value: &[u8]) -> Action {
        Action::Put(Put { lease: Some(self.lease.id()), ..Put::new(&self.ticket.key, value) })
    }

    async fn wait_in_queue(&mut self, queue: &Queue, value: &[u8]) -> Result<(), Error> {
        self.ticket.token = self.enqueue(value).await?;
        loop {
            match self.standing(queue.keys()).await? {
                (revision, Standing::Behind(key)) => self.wait_for_deletion(queue.keys(), revision, &key).await?,
                // After an outage the key may be first while the lease is in doubt.
                (_, Standing::First) if self.lease.valid_for().is_zero() => sleep(RETRY_PAUSE).await,
                (_, Standing::First) => return Ok(()),
                (_, Standing::Lost) => return Err(Error::Lost(Loss::Ended)),
            }
        }
    }

    /// Creates the key unless it exists, and returns its create revision.
    async fn enqueue(&self, value: &[u8]) -> Result<u64, Error> {
        let read = Action::Range(Range { keys_only: true, ..Range::new(KeyRange::key(&self.ticket.key)) });
        let create = Transaction { conditions: vec![self.guard()], success: vec![self.put(value)], failure: vec![read.clone()] };
        let (create, read) = (Command::Transaction(vec![create]), Command::Action(read));
        loop {
            let before = self.lease.revision().ok_or(Error::Lost(Loss::Ended))?;
            let (revision, results) = match self.store().write_until_answered(&create).await? {
                Some(Response { revision, body: ResponseBody::Actions(results) }) => (revision, results),
                Some(_) => return Err(Error::UnexpectedResult),
                None => read_until_answered(self.store(), &read).await?,
            };
            match results.last() {
                Some(ActionResult::Put { revision, .. }) => return Ok(*revision),
                Some(ActionResult::Range(read)) => match read.entries.first() {
                    Some(own) => return Ok(own.create_revision),
                    None if self.may_have_existed(before, revision).await? => return Err(Error::Lost(Loss::Ended)),
                    // The request has provably had no effect, so a new one may replace it.
                    None => {}
                },
                _ => return Err(Error::UnexpectedResult),
            }
        }
    }

    /// Whether the key may have changed after the revision `before`, up to `last`.
    async fn may_have_existed(&self, before: u64, last: u64) -> Result<bool, Error> {
        let mut feed = self.store().as_stored().feed(before.saturating_add(1));
        while feed.position() <= last {
            match feed.advance_within(&[KeyRange::key(&self.ticket.key)]).await {
                Ok(Update::Rights(rights)) => rights.check_read(&KeyRange::key(&self.ticket.key)).map_err(StoreError::Denied)?,
                Ok(Update::Revisions(next))
                    if next.iter().flat_map(|next| &next.events).any(|event| *event.key == *self.ticket.key) =>
                {
                    return Ok(true);
                }
                Ok(_) => {}
                Err(Error::Store(StoreError::Compacted { .. })) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// The store's revision, and the key's place among `keys`.
    async fn standing(&self, keys: KeyRange) -> Result<(u64, Standing), Error> {
        let (revision, results) = read_until_answered(self.store(), &self.ticket.find_standing(keys)).await?;
        Ok((revision, Standing::of(&results)))
    }

    /// Waits until `key` or the own one is deleted after `revision`. Also returns if compaction may have hidden that, so read again.
    async fn wait_for_deletion(&self, range: KeyRange, revision: u64, key: &Blob) -> Result<(), Error> {
        let mut watch = Watch::new(&self.store().as_stored(), range, revision.saturating_add(1));
        loop {
            match watch.next().await {
                Ok(next) if next.events.iter().any(|event| self.ticket.is_woken_by(event, key)) => return Ok(()),
                Ok(_) => {}
                Err(Error::Store(StoreError::Compacted { .. })) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    async fn key_deleted(&self) {
        let own = KeyRange::key(&self.ticket.key);
        loop {
            let waited = match self.standing(own.clone()).await {
                Ok((_, Standing::Lost)) => return,
                Ok((revision, _)) => self.wait_for_deletion(own.clone(), revision, &self.ticket.key).await,
                Err(error) => Err(error),
            };
            // A lasting failure stops the renewals too, and so ends the wait.
            if waited.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.is_released, Handle::try_current()) {
            let (store, id) = (self.store().clone(), self.lease.id());
            runtime.spawn(async move { revoke(&store, id).await });
        }
    }
}
