//! Erases deleted and replaced values from the replicas' state, and waits for a stable checkpoint without them (R39).

use crate::{Error, PurgeError, Store};
use pbft_message::{ReplicaId, ReplicaReport, SequenceNumber};
use pbft_services::kv::{
    Command, Denial, Interval, KeyRange, KeySet, Purge, ResponseBody, SealedRange, SecretId, StoreError, TimedHistory,
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time within which an idle cluster takes a checkpoint when it is asked to.
const IDLE_CHECKPOINT_TIME: Duration = Duration::from_secs(3);
/// The default of `timing.idle_checkpoint`, after which the primary pads the log to the next checkpoint.
const PADDING_DELAY: Duration = Duration::from_millis(500);
/// The pause between two queries for reports doubles, because replicas limit the rate of queries (R19).
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// The outcome of [`Store::purge`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Purged {
    /// The number of values that it has erased from the history. It also erases the copies of values that were compacted before.
    pub versions: u64,
    /// The sequence number from which no state and no backup holds the values.
    pub checkpoint: SequenceNumber,
    /// The replicas that have not reported this checkpoint as stable. They hold the values until they have caught up.
    pub unconfirmed: Vec<ReplicaId>,
}

impl Store {
    /// Erases the deleted and replaced values of some keys from the replicated state. It returns once a checkpoint without them is stable,
    /// so that no later backup holds them. Current values stay, but these keys can no longer be read or watched at earlier revisions.
    ///
    /// Each replica then removes the values from its files, usually within seconds. Earlier backups and receipts keep them.
    pub async fn purge(&self, keys: KeyRange) -> Result<Purged, Error> {
        let versions = self.erase(keys, None).await?;
        self.confirm_purge(versions).await
    }

    /// Purges the values of a sealed range that its current secret has not sealed. If guarded keys have such values that the
    /// client may not purge, it purges the others and then fails.
    pub(crate) async fn purge_outdated(&self, range: &SealedRange) -> Result<Purged, Error> {
        let erase = async |keys: &Interval| self.erase(keys.clone().into_range(), Some(range.secret)).await;
        match erase(&range.keys).await {
            Err(Error::Purge(PurgeError::Guarded)) => {}
            versions => return self.confirm_purge(versions?).await,
        }
        let guarded: KeySet = self.policy().await?.policy.guards.into_iter().map(|guard| guard.keys).collect();
        let mut versions = 0_u64;
        for keys in KeySet::from_iter([range.keys.clone()]).without(&guarded).intervals() {
            versions = versions.saturating_add(erase(keys).await?);
        }
        erase(&range.keys).await?;
        self.confirm_purge(versions).await
    }

    /// Runs all steps of a purge, and returns the number of erased versions. It keeps the values that `spared` has sealed.
    async fn erase(&self, keys: KeyRange, spared: Option<SecretId>) -> Result<u64, Error> {
        let store = self.patient();
        let mut purge = Purge { keys, spared, from: None };
        let mut versions = 0_u64;
        loop {
            let progress = match store.execute(&Command::Purge(purge.clone())).await.map(|response| response.body) {
                Ok(ResponseBody::Purged(progress)) => progress,
                Ok(_) => return Err(Error::UnexpectedResult),
                Err(Error::Store(StoreError::Unsupported)) => return Err(PurgeError::OldStoreVersion.into()),
                Err(Error::Store(StoreError::Denied(Denial::Guarded))) => return Err(PurgeError::Guarded.into()),
                Err(error) => return Err(error),
            };
            versions = versions.saturating_add(progress.versions);
            if let Some(id) = progress.joint_write {
                return Err(PurgeError::JointWrite(id).into());
            }
            purge.from = progress.next;
            if purge.from.is_none() {
                return Ok(versions);
            }
        }
    }

    async fn confirm_purge(&self, versions: u64) -> Result<Purged, Error> {
        let (checkpoint, unconfirmed) = self.await_next_checkpoint().await?;
        Ok(Purged { versions, checkpoint, unconfirmed })
    }

    /// Like [`timed_history`](Self::timed_history), but with the versions that a purge has hidden, and with every value left empty.
    pub async fn purged_history(&self, key: impl AsRef<[u8]>, through: u64) -> Result<TimedHistory, Error> {
        let response = self.execute(&Command::PurgedHistory { key: key.as_ref().into(), through }).await?;
        if let ResponseBody::PurgedHistory(page) = response.body { Ok(page) } else { Err(Error::UnexpectedResult) }
    }

    /// Waits until a quorum reports the next checkpoint as stable. Returns it with the replicas that do not.
    async fn await_next_checkpoint(&self) -> Result<(SequenceNumber, Vec<ReplicaId>), Error> {
        let began = Instant::now();
        let now = self.order_any_request().await?;
        let request_time = began.elapsed();
        let interval = self.client().chain().head().amended().parameters.checkpoint_interval;
        let checkpoint = SequenceNumber(now.0.checked_next_multiple_of(interval).unwrap_or(u64::MAX));
        if is_worth_filling(checkpoint.above(now), request_time) {
            self.fill_log(checkpoint).await?;
        }
        let mut standing = self.await_stable(checkpoint, IDLE_CHECKPOINT_TIME).await;
        if !standing.is_settled {
            // A trickle of requests keeps the primary from padding the log, and would take long to fill it.
            self.fill_log(checkpoint).await?;
            standing = self.await_stable(checkpoint, self.client().timeout()).await;
        }
        if standing.has_quorum { Ok((checkpoint, standing.unconfirmed)) } else { Err(PurgeError::NotStable.into()) }
    }

    async fn fill_log(&self, checkpoint: SequenceNumber) -> Result<(), Error> {
        while self.order_any_request().await? < checkpoint {}
        Ok(())
    }

    /// Orders a request without effect, and returns its sequence number.
    async fn order_any_request(&self) -> Result<SequenceNumber, Error> {
        Ok(self.client().request(vec![Command::Status.encode()]).await?.sequence)
    }

    async fn await_stable(&self, checkpoint: SequenceNumber, time: Duration) -> Standing {
        let (client, began) = (self.client(), Instant::now());
        let has_reached = |report: &ReplicaReport| report.stable_checkpoint.min(report.executed) >= checkpoint;
        let mut pause = FIRST_PAUSE;
        loop {
            client.request_checkpoint().await;
            let reports = client.prompt_reports(client.timeout()).await;
            let behind = reports.iter().filter(|(_, report)| !report.as_ref().is_some_and(has_reached));
            let unconfirmed: Vec<ReplicaId> = behind.map(|(replica, _)| *replica).collect();
            let has_quorum = reports.len().saturating_sub(unconfirmed.len()) >= client.chain().head().amended().quorum();
            let is_settled = has_quorum && reports.iter().flat_map(|(_, report)| report).all(has_reached);
            if is_settled || began.elapsed() >= time {
                return Standing { unconfirmed, has_quorum, is_settled };
            }
            sleep(pause).await;
            pause = pause.saturating_mul(2).min(LONGEST_PAUSE);
        }
    }
}

/// Whether one request for each of the `missing` sequence numbers reaches a checkpoint before the primary would begin to pad the log.
fn is_worth_filling(missing: u64, request_time: Duration) -> bool {
    let requests = u32::try_from(missing).unwrap_or(u32::MAX);
    requests > 0 && request_time.saturating_mul(requests) < PADDING_DELAY
}

/// The replicas' reports about a checkpoint.
struct Standing {
    unconfirmed: Vec<ReplicaId>,
    has_quorum: bool,
    /// Whether a quorum has reached it, and so has every other replica that answers.
    is_settled: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r39_a_client_fills_the_log_itself_only_if_that_is_quicker_than_the_padding() {
        let fills = |(missing, millis)| is_worth_filling(missing, Duration::from_millis(millis));
        assert_eq!([(63, 2), (63, 7), (2, 180)].map(fills), [true; 3]);
        assert_eq!([(0, 2), (63, 8), (3, 180), (1000, 2), (u64::MAX, 1)].map(fills), [false; 5]);
    }
}
