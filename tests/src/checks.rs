//! Waits and assertions on the state of a test cluster: status reports, agreement, the clients' history, evidence and journals.

use crate::commands::accepts_commands;
use crate::{MAX_WAIT, Network, eventually};
use pbft_client::Client;
use pbft_crypto::Digest;
use pbft_localnet::{ClusterStatus, History, wait_until};
use pbft_message::{Authenticator, Evidence, EvidenceKind, ReplicaId, ReplicaReport, SequenceNumber, codec};
use pbft_replica::Audit;
use pbft_services::kv::{KeyRange, Operation, Range, RangeEnd};
use pbft_storage::{FileDisk, Journal};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time that a query to all replicas waits for those that do not respond.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a query's first attempt, within which a running replica usually responds.
const SHORT_QUERY_TIMEOUT: Duration = Duration::from_millis(100);

/// The state that idle replicas agree on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Agreement {
    /// The last executed sequence number, which is also a stable checkpoint.
    pub sequence: SequenceNumber,
    /// The state root at that checkpoint.
    state_root: Digest,
}

impl Network {
    /// The status reports of the replicas that respond.
    pub async fn reports(&self, client: &Client) -> BTreeMap<ReplicaId, ReplicaReport> {
        ClusterStatus::query(client, QUERY_TIMEOUT).await.reports
    }

    /// Waits until `extract` returns a value for the replica's report.
    pub async fn wait_for_report<T>(
        &self,
        client: &Client,
        replica: ReplicaId,
        condition: &str,
        extract: impl Fn(&ReplicaReport) -> Option<T>,
    ) -> T {
        let condition = format!("replica {replica}: {condition}");
        eventually(&condition, async || status_of(client, &[replica]).await.reports.get(&replica).and_then(&extract)).await
    }

    /// Starts a replica, and waits until it is in an active view.
    pub async fn start_and_wait(&mut self, client: &Client, replica: ReplicaId) {
        self.start(replica);
        self.wait_for_report(client, replica, "is in an active view", |report| report.active.then_some(())).await;
    }

    /// The number of inputs that a replica has refused for `reason`.
    pub async fn refusal_count(&self, client: &Client, replica: ReplicaId, reason: &str) -> u64 {
        self.wait_for_report(client, replica, "responds", |report| Some(count_of(report, reason))).await
    }

    /// Waits until a replica's refusal count for `reason` exceeds `before`.
    pub async fn wait_for_refusal(&self, client: &Client, replica: ReplicaId, reason: &str, before: u64) {
        let increased = |report: &ReplicaReport| (count_of(report, reason) > before).then_some(());
        self.wait_for_report(client, replica, &format!("the count of {reason} exceeds {before}"), increased).await;
    }

    /// Waits until `replicas` are active and share a stable checkpoint of everything they have executed. Stop the load first.
    pub async fn wait_for_agreement(&self, client: &Client, replicas: &[ReplicaId]) -> Agreement {
        client.request_checkpoint().await;
        let mut status = ClusterStatus::default();
        let checkpoint = wait_until(MAX_WAIT, async || {
            status = status_of(client, replicas).await;
            status.common_checkpoint(replicas).filter(|_| replicas.iter().all(|id| status.reports[id].active))
        });
        let (sequence, state_root) = checkpoint.await.unwrap_or_else(|| panic!("replicas {replicas:?} do not agree: {status:#?}"));
        Agreement { sequence, state_root }
    }

    /// Reads back all keys, and asserts that `history` and this read are linearisable. So no acknowledged write was lost, and
    /// nothing else was written. Stop the load first.
    pub async fn check_history(&self, client: &Client, history: History) {
        assert!(self.genesis.service.max_range_entries >= 1000, "all keys must fit into one answer");
        let read_all = if accepts_commands(client) {
            history.send_commands(client, vec![Range::new(KeyRange::prefix("")).into()], Duration::ZERO).await
        } else {
            history.send(client, vec![Operation::range("", RangeEnd::Last, 0)], Duration::ZERO).await
        };
        read_all.expect("cannot read back the keys");
        history.check(&self.genesis.service).unwrap_or_else(|violation| panic!("{violation}"));
    }

    /// The kinds of evidence that `holder` has against `liar`. Asserts that all its evidence is valid and accuses only `liar`.
    pub async fn evidence_against(&self, client: &Client, holder: ReplicaId, liar: ReplicaId) -> BTreeSet<EvidenceKind> {
        let authenticator = Authenticator::new(self.genesis.clone());
        let mut kinds = BTreeSet::new();
        for (_, pieces) in client.evidence(QUERY_TIMEOUT).await.into_iter().filter(|(id, _)| *id == holder) {
            for piece in pieces {
                let (accused, kind) = (piece.accused().0, piece.kind());
                assert_eq!(accused, liar, "replica {holder} accuses an honest replica: {piece:?}");
                authenticator.verify_evidence(piece).expect("invalid evidence");
                kinds.insert(kind);
            }
        }
        kinds
    }

    /// Kills all replicas, and asserts that their journals hold no conflicting signed messages (R15) and do not diverge.
    pub fn audit_journals(&mut self) {
        let mut audit = Audit::new(Authenticator::new(self.genesis.clone()));
        for id in self.ids() {
            self.kill(id);
            let disk = FileDisk::open_to_read(&self.home(id).join("data")).unwrap();
            Journal::read(disk, |_, bytes| audit.read(codec::decode(bytes).unwrap())).unwrap();
        }
        let lies: Vec<_> = audit.lies().map(Evidence::lie).collect();
        assert!(audit.statements() > 0 && lies.is_empty() && audit.diverged().next().is_none(), "{lies:?}");
    }

    /// Asserts that no responding replica holds any evidence.
    pub async fn assert_no_evidence(&self, client: &Client) {
        for (holder, evidence) in client.evidence(QUERY_TIMEOUT).await {
            assert!(evidence.is_empty(), "replica {holder} accuses an honest replica: {evidence:?}");
        }
    }
}

/// Queries the status. A dead replica costs the whole timeout only if it is among the `wanted` ones.
async fn status_of(client: &Client, wanted: &[ReplicaId]) -> ClusterStatus {
    let status = ClusterStatus::query(client, SHORT_QUERY_TIMEOUT).await;
    if wanted.iter().all(|replica| status.reports.contains_key(replica)) {
        return status;
    }
    ClusterStatus::query(client, QUERY_TIMEOUT).await
}

fn count_of(report: &ReplicaReport, reason: &str) -> u64 {
    report.refused.iter().filter(|(name, _)| name == reason).map(|(_, count)| *count).sum()
}
