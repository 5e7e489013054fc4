//! Collects the replicas' reports on themselves, and their evidence. Nothing here is verified.

use super::Client;
use crate::query_wait::QueryWait;
use pbft_message::{
    CHECKPOINT_QUERY, ClientMessage, Evidence, FastPathReport, LinkReport, ReplicaId, ReplicaMessage, ReplicaReport, TimeoutReport,
};
use std::collections::BTreeMap;
use std::time::Duration;

impl Client {
    /// Each replica's unverified status report, or `None` if it did not answer in time.
    pub async fn reports(&self, time: Duration) -> Vec<(ReplicaId, Option<ReplicaReport>)> {
        self.gather_reports(QueryWait::Fixed(time)).await
    }

    /// Like [`reports`](Self::reports), but a silent replica does not cost all of `time`. Once a quorum has answered, the call ends
    /// after three times as long as that took, or after a second if that is longer.
    pub async fn prompt_reports(&self, time: Duration) -> Vec<(ReplicaId, Option<ReplicaReport>)> {
        self.gather_reports(QueryWait::Scaled { max: time, quorum: self.members().quorum() }).await
    }

    async fn gather_reports(&self, wait: QueryWait) -> Vec<(ReplicaId, Option<ReplicaReport>)> {
        let extract = |message| match message {
            ReplicaMessage::Report { report, .. } => Some(*report),
            _ => None,
        };
        let mut reports = self.gather(|query| ClientMessage::Report { query }, extract, wait).await;
        // Take the replica ID from the connection, because a Byzantine replica could claim another's.
        let mut named = |replica| reports.remove(&replica).map(|report| ReplicaReport { replica, ..report });
        self.members().replica_ids().map(|replica| (replica, named(replica))).collect()
    }

    /// Asks for a stable checkpoint of everything executed, as soon as the cluster has been idle for `timing.idle_checkpoint`.
    /// Otherwise a light load can postpone it by up to 16 times that. Watch for it with [`reports`](Self::reports).
    pub async fn request_checkpoint(&self) {
        self.query_all(|_| ClientMessage::Report { query: CHECKPOINT_QUERY }).await;
    }

    /// The unverified link report of each replica that answered in time.
    pub async fn link_reports(&self, time: Duration) -> BTreeMap<ReplicaId, LinkReport> {
        let extract = |message| match message {
            ReplicaMessage::Links { report, .. } => Some(report),
            _ => None,
        };
        self.gather(|query| ClientMessage::Links { query }, extract, QueryWait::Fixed(time)).await
    }

    /// Each replica's unverified report on how its most recent batches were committed.
    pub async fn fast_path_reports(&self, time: Duration) -> BTreeMap<ReplicaId, FastPathReport> {
        let extract = |message| match message {
            ReplicaMessage::FastPath { report, .. } => Some(report),
            _ => None,
        };
        self.gather(|query| ClientMessage::FastPath { query }, extract, QueryWait::Fixed(time)).await
    }

    /// Each replica's unverified report on its timeout. It waits like [`prompt_reports`](Self::prompt_reports), and omits replicas
    /// that are starting.
    pub async fn timeout_reports(&self, time: Duration) -> BTreeMap<ReplicaId, TimeoutReport> {
        let extract = |message| match message {
            ReplicaMessage::Timeout { report, .. } => Some(report),
            _ => None,
        };
        let wait = QueryWait::Scaled { max: time, quorum: self.members().quorum() };
        let mut reports = self.gather(|query| ClientMessage::Timeout { query }, extract, wait).await;
        reports.retain(|_, report| *report != TimeoutReport::default());
        reports
    }

    /// The evidence held by each replica that answered in time. It is unverified: check it with
    /// [`Authenticator::verify_evidence`](pbft_message::Authenticator::verify_evidence).
    pub async fn evidence(&self, time: Duration) -> Vec<(ReplicaId, Vec<Evidence>)> {
        let extract = |message| match message {
            ReplicaMessage::Evidence { evidence, .. } => Some(evidence),
            _ => None,
        };
        self.gather(|query| ClientMessage::Evidence { query }, extract, QueryWait::Fixed(time)).await.into_iter().collect()
    }
}
