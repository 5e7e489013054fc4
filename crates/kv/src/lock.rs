//! [`Lock`], a fair distributed lock with a fencing token. Its contenders wait in a [`Queue`].

use crate::lease::revoke;
use crate::retry::read_until_answered;
use crate::store::RETRY_PAUSE;
use crate::{Error, Lease, Loss, Queue, Store, Update, Watch};
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, KeyRange, Operand, Put, Range, Relation, Response, ResponseBody, StoreError,
    Transaction,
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
    key: Vec<u8>,
    token: u64,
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
        let queue = Queue::new(name);
        let key = queue.key_of(lease.id());
        let mut lock = Self { lease, key, token: 0, is_released: false };
        match lock.wait_in_queue(&queue, value).await {
            Ok(()) => Ok(lock),
            Err(Error::Store(StoreError::LeaseNotFound)) => Err(Error::Lost(Loss::Ended)),
            Err(error) => Err(error),
        }
    }

    /// The fencing token: the revision that created the key. It is above the token of every earlier holder.
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// The holder's key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// The lease. Keys that are attached to it are deleted together with the lock.
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// A condition that is true exactly while the lock is held, for transactions that only the holder may run.
    pub fn guard(&self) -> Condition {
        created_at(&self.key, self.token)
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
        Action::Put(Put { lease: Some(self.lease.id()), ..Put::new(&self.key, value) })
    }

    async fn wait_in_queue(&mut self, queue: &Queue, value: &[u8]) -> Result<(), Error> {
        self.token = self.enqueue(value).await?;
        loop {
            let (revision, predecessor) = self.predecessor(queue).await?;
            match predecessor {
                Some(key) => wait_for_deletion(self.store(), queue.keys(), revision, &[&key, &self.key]).await?,
                // After an outage the key may be first while the lease is in doubt.
                None if self.lease.valid_for().is_zero() => sleep(RETRY_PAUSE).await,
                None => return Ok(()),
            }
        }
    }

    /// Creates the key unless it exists, and returns its create revision.
    async fn enqueue(&self, value: &[u8]) -> Result<u64, Error> {
        let read = Action::Range(Range { keys_only: true, ..Range::new(KeyRange::key(&self.key)) });
        let create =
            Transaction { conditions: vec![created_at(&self.key, 0)], success: vec![self.put(value)], failure: vec![read.clone()] };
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
        let mut feed = self.store().feed(before.saturating_add(1));
        while feed.position() <= last {
            match feed.advance().await {
                Ok(Update::Rights(rights)) => rights.check_read(&KeyRange::key(&self.key)).map_err(StoreError::Denied)?,
                Ok(Update::Revisions(next)) if next.iter().flat_map(|next| &next.events).any(|event| *event.key == *self.key) => {
                    return Ok(true);
                }
                Ok(_) => {}
                Err(Error::Store(StoreError::Compacted { .. })) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// The store's revision, and the key that is directly before this one in the queue.
    async fn predecessor(&self, queue: &Queue) -> Result<(u64, Option<Vec<u8>>), Error> {
        match self.execute_guarded(Action::Range(queue.predecessor(self.token))).await? {
            (revision, ActionResult::Range(read)) => Ok((revision, read.entries.first().map(|entry| entry.key.to_vec()))),
            _ => Err(Error::UnexpectedResult),
        }
    }

    /// Runs a read if the key still exists, and returns the store's revision and the result.
    async fn execute_guarded(&self, action: Action) -> Result<(u64, ActionResult), Error> {
        let guarded = Transaction { conditions: vec![self.guard()], success: vec![action], failure: Vec::new() };
        let (revision, mut results) = read_until_answered(self.store(), &Command::Transaction(vec![guarded])).await?;
        match results.pop().ok_or(Error::UnexpectedResult)? {
            ActionResult::Transaction { .. } => Err(Error::Lost(Loss::Ended)),
            result => Ok((revision, result)),
        }
    }

    async fn key_deleted(&self) {
        let own = KeyRange::key(&self.key);
        loop {
            let waited = match self.execute_guarded(Action::Range(Range { count_only: true, ..Range::new(own.clone()) })).await {
                Ok((revision, _)) => wait_for_deletion(self.store(), own.clone(), revision, &[&self.key]).await,
                Err(Error::Lost(_)) => return,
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

fn created_at(key: &[u8], revision: u64) -> Condition {
    Condition { keys: KeyRange::key(key), relation: Relation::Equal, operand: Operand::CreateRevision(revision.cast_signed()) }
}

/// Waits until one of `keys` is deleted after `revision`. Also returns if compaction may have hidden that, so read again afterwards.
async fn wait_for_deletion(store: &Store, range: KeyRange, revision: u64, keys: &[&[u8]]) -> Result<(), Error> {
    let mut watch = Watch::new(store, range, revision.saturating_add(1));
    loop {
        match watch.next().await {
            Ok(next) if next.events.iter().any(|event| event.entry.is_none() && keys.contains(&&*event.key)) => return Ok(()),
            Ok(_) => {}
            Err(Error::Store(StoreError::Compacted { .. })) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}
