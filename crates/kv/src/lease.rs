//! [`Lease`], which a background task keeps alive.

use crate::moment::Moment;
use crate::{Error, Loss, Store};
use pbft_client::ClientError;
use pbft_services::kv::{Command, LeaseId, RETRY_PAUSE, StoreError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The number of renewals per time to live.
const RENEWALS_PER_TTL: u32 = 4;
/// The holder stops trusting a lease one fifth of its time to live early. That allows for clock skew and for stopping its work.
const MARGIN_DIVISOR: u32 = 5;
/// The longest sleep between two checks of the wall clock. Timers stand still while the machine is suspended.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A lease that is renewed in the background. Dropping it ends the renewals, and the lease then expires.
///
/// Its validity counts from the *sending* of the last acknowledged renewal, because the acknowledgement may have been delayed.
pub struct Lease {
    store: Store,
    id: LeaseId,
    ttl: u64,
    /// The last acknowledged renewal, or `None` once the store has reported that the lease is gone.
    renewal: watch::Receiver<Option<Renewal>>,
    task: JoinHandle<()>,
}

impl Lease {
    /// Creates a lease of `ttl` seconds, at least 2.
    pub async fn grant(store: &Store, ttl: u64) -> Result<Self, Error> {
        let sent = Moment::now();
        let (lease, revision) = store.grant(0, ttl).await?;
        Ok(Self::start(store, lease.id, Renewal::new(sent, lease.granted_ttl, revision)))
    }

    /// Renews an existing lease, and keeps it alive.
    pub async fn resume(store: &Store, id: LeaseId) -> Result<Self, Error> {
        Ok(Self::start(store, id, renew(store, id).await?))
    }

    fn start(store: &Store, id: LeaseId, first: Renewal) -> Self {
        let (sender, renewal) = watch::channel(Some(first));
        let task = tokio::spawn(keep_alive(store.clone(), id, first, sender));
        Self { store: store.clone(), id, ttl: first.ttl.as_secs(), renewal, task }
    }

    /// The id, for attaching keys.
    pub const fn id(&self) -> LeaseId {
        self.id
    }

    /// The granted time to live, in seconds.
    pub const fn ttl(&self) -> u64 {
        self.ttl
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    /// The store's revision at the last acknowledged renewal, or `None` if the lease is gone.
    pub(crate) fn revision(&self) -> Option<u64> {
        self.renewal.borrow().map(|renewal| renewal.revision)
    }

    /// The time for which the lease cannot expire, less a fifth of its time to live. Zero if it cannot be relied on now.
    pub fn valid_for(&self) -> Duration {
        self.renewal.borrow().map_or(Duration::ZERO, Renewal::valid_for)
    }

    /// Completes when [`valid_for`](Self::valid_for) reaches zero. After [`Loss::Unconfirmed`] the renewals go on, and a later one
    /// may show that the lease has survived.
    pub async fn lost(&self) -> Loss {
        let mut renewal = self.renewal.clone();
        loop {
            let Some(last) = *renewal.borrow_and_update() else { return Loss::Ended };
            let left = last.valid_for();
            if left.is_zero() {
                return Loss::Unconfirmed;
            }
            tokio::select! {
                Ok(()) = renewal.changed() => {}
                () = sleep(left.min(CLOCK_CHECK_INTERVAL)) => {}
            }
        }
    }

    /// Waits, through outages too, for the next acknowledged renewal. Fails with [`StoreError::LeaseNotFound`] if the lease is gone.
    pub async fn renewed(&self) -> Result<(), Error> {
        let mut renewal = self.renewal.clone();
        renewal.mark_unchanged();
        let is_running = renewal.changed().await.is_ok();
        match *renewal.borrow() {
            None => Err(StoreError::LeaseNotFound.into()),
            Some(_) if is_running => Ok(()),
            Some(_) => Err(ClientError::Closed.into()),
        }
    }

    /// Ends the lease and deletes its keys. Succeeds too if it has ended already.
    pub async fn revoke(self) -> Result<(), Error> {
        self.task.abort();
        revoke(&self.store, self.id).await
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Ends a lease unless it has ended already.
pub(crate) async fn revoke(store: &Store, id: LeaseId) -> Result<(), Error> {
    match store.execute(&Command::Revoke { id }).await {
        Ok(_) | Err(Error::Store(StoreError::LeaseNotFound)) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn keep_alive(store: Store, id: LeaseId, first: Renewal, renewals: watch::Sender<Option<Renewal>>) {
    let mut pause = first.next_due_in();
    loop {
        sleep(pause).await;
        pause = match renew(&store, id).await {
            Ok(renewal) => {
                renewals.send_replace(Some(renewal));
                renewal.next_due_in()
            }
            Err(Error::Store(StoreError::LeaseNotFound)) => {
                renewals.send_replace(None);
                return;
            }
            Err(Error::Client(ClientError::Closed)) => return,
            Err(error) => {
                tracing::debug!(lease = id, %error, "a renewal failed");
                RETRY_PAUSE
            }
        };
    }
}

async fn renew(store: &Store, id: LeaseId) -> Result<Renewal, Error> {
    let sent = Moment::now();
    let (lease, revision) = store.renew(id).await?;
    Ok(Renewal::new(sent, lease.granted_ttl, revision))
}

/// An acknowledged grant or renewal.
#[derive(Clone, Copy)]
struct Renewal {
    sent: Moment,
    ttl: Duration,
    revision: u64,
}

impl Renewal {
    const fn new(sent: Moment, ttl: u64, revision: u64) -> Self {
        Self { sent, ttl: Duration::from_secs(ttl), revision }
    }

    fn valid_for(self) -> Duration {
        let margin = self.ttl.checked_div(MARGIN_DIVISOR).unwrap_or_default();
        self.ttl.saturating_sub(margin).saturating_sub(self.sent.elapsed())
    }

    fn next_due_in(self) -> Duration {
        self.ttl.checked_div(RENEWALS_PER_TTL).unwrap_or_default().saturating_sub(self.sent.elapsed())
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use std::time::SystemTime;
    use tokio::time::Instant;

    /// A renewal of 100 s that was sent this many seconds ago on each clock.
    fn renewal(monotonic: u64, wall: u64) -> Renewal {
        let (monotonic, wall) = (Instant::now() - Duration::from_secs(monotonic), SystemTime::now() - Duration::from_secs(wall));
        Renewal::new(Moment { monotonic, wall }, 100, 1)
    }

    fn tens_of_seconds(time: Duration) -> u128 {
        time.as_millis().div_ceil(10_000)
    }

    #[test]
    fn a_lease_is_trusted_for_four_fifths_of_its_ttl_from_the_sending() {
        assert_eq!([0, 30, 80, 200].map(|age| tens_of_seconds(renewal(age, age).valid_for())), [8, 5, 0, 0]);
        assert_eq!([5, 25].map(|age| tens_of_seconds(renewal(age, age).next_due_in())), [2, 0]);
    }

    #[test]
    fn neither_a_suspension_nor_a_clock_set_back_extends_the_trust() {
        assert_eq!((renewal(0, 80).valid_for(), renewal(80, 0).valid_for()), (Duration::ZERO, Duration::ZERO));
    }
}
