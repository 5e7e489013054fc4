//! A client's copy of the sealed ranges.
//!
//! A plain value reaches the replicas' journals even if they refuse it, so a client must know of a seal before it writes. Asking before
//! every write would cost a round trip. A copy is therefore trusted for a short time, and renewed in the background while it is in use.

use super::error::SealError;
use super::history::{earlier_seals, without_timestamp};
use super::keyring::Keyring;
use super::memory::Memory;
use super::record::Record;
use crate::Error;
use crate::moment::Moment;
use pbft_client::{Client, ClientError};
use pbft_services::kv::{Command, Interval, KeySet, Response, ResponseBody, SEALING_STORE_VERSION, SealedRanges, StoreError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// Every write that begins this long after a change of the sealed ranges follows that change.
pub const SEALING_DELAY: Duration = Duration::from_secs(2);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// A copy that has not been used for this long is no longer renewed.
const IDLE_TIME: Duration = Duration::from_secs(300);
/// The longest wait for a quorum of connections or answers, without which the question must be ordered.
const QUORUM_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct KnownRanges {
    latest: Arc<Latest>,
    renewal: Mutex<Option<AbortOnDropHandle<()>>>,
    /// Held by the write that asks for all concurrent ones.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Latest {
    answer: Mutex<Option<Answer>>,
    keyring: Keyring,
    memory: Memory,
}

struct Answer {
    seals: Arc<Seals>,
    /// The time of the question. The answer reflects every change that was complete by then.
    asked_at: Moment,
    used_at: Instant,
}

/// The policy's sealed ranges, compared with those that the client remembers.
pub(super) struct Seals {
    pub ranges: Arc<SealedRanges>,
    /// The keys whose remembered seal the policy has removed or changed. It is an error if the record cannot be read.
    pub disputed: Result<KeySet, SealError>,
}

impl Seals {
    fn new(ranges: SealedRanges, record: Result<Record, SealError>) -> Self {
        Self { disputed: record.map(|record| record.disputed(ranges.all())), ranges: Arc::new(ranges) }
    }

    /// Whether no key is sealed, or remembered as sealed.
    pub fn is_empty(&self) -> bool {
        self.ranges.all().is_empty() && self.disputed.as_ref().is_ok_and(|keys| keys.intervals().is_empty())
    }

    /// Whether a plain value may be written to a key.
    pub fn is_plain(&self, key: &[u8]) -> bool {
        self.ranges.around(key).is_none() && self.disputed.as_ref().is_ok_and(|keys| !keys.contains(key))
    }

    /// Fails if the seal of any of these keys is disputed.
    pub fn check_undisputed(&self, keys: impl FnOnce() -> Interval) -> Result<(), SealError> {
        let disputed = self.disputed.as_ref().map_err(SealError::clone)?.intervals();
        if disputed.is_empty() {
            return Ok(());
        }
        let keys = keys();
        match disputed.iter().find(|range| !range.ends_by(&keys.start) && !keys.ends_by(&range.start)) {
            Some(range) => Err(SealError::Disputed { key: keys.start.max(range.start.clone()), range: Box::new(range.clone()) }),
            None => Ok(()),
        }
    }
}

impl KnownRanges {
    pub fn keyring(&self) -> &Keyring {
        &self.latest.keyring
    }

    pub fn memory(&self) -> &Memory {
        &self.latest.memory
    }

    /// The copy, if it is still trusted.
    pub fn recent(&self) -> Option<Arc<Seals>> {
        let mut latest = self.latest.lock();
        let copy = latest.as_mut().filter(|copy| copy.asked_at.is_within(SEALING_DELAY))?;
        copy.used_at = Instant::now();
        Some(copy.seals.clone())
    }

    /// Asks the cluster, unless a concurrent call does. The wait for that call is short, so that timeouts do not add up in an outage.
    pub async fn fetch_unless_recent(&self, client: &Client) -> Result<Arc<Seals>, Error> {
        let _turn = timeout(client.timeout().min(QUORUM_WAIT), self.asking.lock()).await;
        match self.recent() {
            Some(seals) => Ok(seals),
            None => self.fetch(client).await,
        }
    }

    /// Stops trusting the copy.
    pub fn forget(&self) {
        *self.renewal.lock().unwrap_or_else(PoisonError::into_inner) = None;
        *self.latest.lock() = None;
    }

    /// Asks the cluster.
    pub async fn fetch(&self, client: &Client) -> Result<Arc<Seals>, Error> {
        if self.latest.lock().is_none() {
            let _ = client.wait_for_quorum(client.timeout().min(QUORUM_WAIT)).await;
        }
        let asked_at = Moment::now();
        let ranges = match ask(client).await? {
            Some(ranges) => ranges,
            None => decode(&client.operation(Command::SealedRanges.encode()).await.map_err(without_timestamp)?.result)?,
        };
        let record = self.latest.catch_up(client, &ranges).await?;
        let seals = self.latest.update(Seals::new(ranges, record), asked_at);
        if let Some(copy) = self.latest.lock().as_mut() {
            copy.used_at = Instant::now();
        }
        let mut renewal = self.renewal.lock().unwrap_or_else(PoisonError::into_inner);
        if renewal.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
            *renewal = Some(AbortOnDropHandle::new(tokio::spawn(renew(client.clone(), self.latest.clone(), asked_at))));
        }
        Ok(seals)
    }
}

impl Latest {
    fn lock(&self) -> MutexGuard<'_, Option<Answer>> {
        self.answer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the policy's seals to the record. A held secret that the record lacks may belong to a seal that has been removed
    /// unseen, so the register is searched for it.
    async fn catch_up(&self, client: &Client, ranges: &SealedRanges) -> Result<Result<Record, SealError>, Error> {
        let held = self.keyring.held(client.home());
        let known = match self.memory.update(client, |_| {}) {
            Ok(known) => known,
            Err(error) => return Ok(Err(error)),
        };
        let mut earlier = if held.iter().all(|secret| known.knows(*secret)) { Vec::new() } else { earlier_seals(client).await? };
        earlier.retain(|range| held.contains(&range.secret));
        Ok(self.memory.update(client, |record| {
            // Another process may have recorded a secret meanwhile, and the owner may have lifted its seal.
            let missed: Vec<_> = earlier.iter().filter(|range| !record.knows(range.secret)).cloned().collect();
            record.catch_up(&missed, ranges.all(), &held);
        }))
    }

    /// Like [`catch_up`](Self::catch_up), for a client that has followed the policy without a gap.
    fn follow(&self, client: &Client, ranges: &SealedRanges) -> Result<Record, SealError> {
        let held = self.keyring.held(client.home());
        self.memory.update(client, |record| record.follow(ranges.all(), &held))
    }

    /// Keeps the answer to the later question, and returns it.
    fn update(&self, seals: Seals, asked_at: Moment) -> Arc<Seals> {
        let seals = Arc::new(seals);
        let mut latest = self.lock();
        let copy = latest.get_or_insert_with(|| Answer { seals: seals.clone(), asked_at, used_at: asked_at.monotonic });
        if copy.asked_at.monotonic < asked_at.monotonic {
            copy.seals = seals;
            copy.asked_at = asked_at;
        }
        copy.seals.clone()
    }
}

/// Never orders a request, so that an idle cluster writes nothing.
async fn renew(client: Client, latest: Arc<Latest>, mut asked_at: Moment) {
    loop {
        // The interval includes the time of the last answer, so that a slow cluster does not let the copy expire.
        sleep(RENEWAL_INTERVAL.saturating_sub(asked_at.monotonic.elapsed())).await;
        if latest.lock().as_ref().is_none_or(|copy| copy.used_at.elapsed() >= IDLE_TIME) {
            return;
        }
        asked_at = Moment::now();
        match ask(&client).await {
            Ok(Some(ranges)) => {
                let record = latest.follow(&client, &ranges);
                latest.update(Seals::new(ranges, record), asked_at);
            }
            Err(Error::Client(ClientError::Closed)) => return,
            _ => {}
        }
    }
}

/// Returns `None` if the question must be ordered.
async fn ask(client: &Client) -> Result<Option<SealedRanges>, Error> {
    let has_ranges = || client.chain().head().store_version() >= SEALING_STORE_VERSION;
    // The cluster may have switched its version since this client last heard from it.
    if !has_ranges() && !client.confirm_chain(client.timeout().min(QUORUM_WAIT)).await {
        return Ok(None);
    }
    if !has_ranges() {
        return Ok(Some(SealedRanges::default()));
    }
    client.try_read(Command::SealedRanges.encode()).await.map(|result| decode(&result)).transpose()
}

fn decode(result: &[u8]) -> Result<SealedRanges, Error> {
    match Response::decode(result).map(|response| response.body) {
        Ok(ResponseBody::SealedRanges(ranges)) => Ok(ranges),
        Ok(_) => Err(Error::UnexpectedResult),
        Err(StoreError::Unsupported) => Ok(SealedRanges::default()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_trusted(asked_at: Moment) -> bool {
        let known = KnownRanges::default();
        known.latest.update(Seals::new(SealedRanges::default(), Ok(Record::default())), asked_at);
        known.recent().is_some()
    }

    #[test]
    fn r38_a_copy_from_before_a_suspension_of_the_machine_is_not_trusted() {
        let now = Moment::now();
        assert!(!is_trusted(Moment { wall: now.wall - SEALING_DELAY, ..now }));
    }

    #[test]
    fn r38_a_copy_is_not_trusted_once_the_wall_clock_has_been_set_back() {
        let now = Moment::now();
        assert!(!is_trusted(Moment { wall: now.wall + Duration::from_secs(3600), ..now }));
    }
}
