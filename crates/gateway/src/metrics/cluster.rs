//! The metrics of the cluster and its store, which each scrape asks the replicas for.

use super::register::add;
use crate::api::{Api, signed};
use crate::mutex::lock;
use crate::version::ETCD_VERSION;
use pbft_client::Client;
use pbft_message::ReplicaId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::timeout;

/// The time that a scrape waits for the cluster. Prometheus gives up after 10 s by default.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(4);

type Counts = BTreeMap<ReplicaId, u64>;

pub struct ClusterMetrics {
    replicas_connected: Gauge,
    reported_revision: Gauge,
    has_leader: Gauge,
    view_changes: Counter,
    /// Each replica's count of view changes at the last scrape.
    counts: Mutex<Counts>,
    revision: Gauge,
    compacted: Gauge,
    keys: Gauge,
    bytes: Gauge,
    quota: Gauge,
}

impl ClusterMetrics {
    pub fn new(registry: &mut Registry) -> Self {
        let version: Family<[(&str, &str); 1], Gauge> = add(registry, &["etcd_server_version"], "The reported version of etcd");
        version.get_or_create(&[("server_version", ETCD_VERSION)]).set(1);
        let revision_names = [
            "etcd_debugging_mvcc_current_revision",
            "etcd_server_proposals_committed_total",
            "etcd_server_proposals_applied_total",
        ];
        let size_names = ["etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"];
        Self {
            replicas_connected: add(registry, &["pbft_gateway_replicas_connected"], "Replicas that the gateway is connected to"),
            reported_revision: add(registry, &["pbft_gateway_revision"], "Highest revision reported to a client"),
            has_leader: add(registry, &["etcd_server_has_leader", "etcd_server_is_leader"], "Whether the cluster orders requests"),
            view_changes: add(
                registry,
                &["etcd_server_leader_changes_seen"],
                "View changes other than rotation since the first scrape",
            ),
            counts: Mutex::default(),
            revision: add(registry, &revision_names, "The store's revision"),
            compacted: add(registry, &["etcd_debugging_mvcc_compact_revision"], "The oldest readable revision"),
            keys: add(registry, &["etcd_debugging_mvcc_keys_total"], "Keys in the store"),
            bytes: add(registry, &size_names, "Bytes that count towards the account's quota"),
            quota: add(registry, &["etcd_server_quota_backend_bytes"], "The account's quota"),
        }
    }

    /// Asks the cluster. Without an answer, the figures of the store keep their last values.
    pub async fn refresh(&self, api: &Api) {
        let client = api.store().client();
        // An outage may have made the gateway too busy to ask.
        if !api.has_quorum() {
            self.has_leader.set(0);
        }
        if let Ok(_permit) = api.admit() {
            let (status, counts) = tokio::join!(timeout(SCRAPE_TIMEOUT, api.ordered_status()), view_change_counts(client));
            self.has_leader.set(matches!(status, Ok(Ok(_))).into());
            if let Ok(Ok(status)) = status {
                self.revision.set(signed(status.revision));
                self.compacted.set(signed(status.compacted));
                self.keys.set(signed(status.keys));
                self.bytes.set(signed(status.bytes));
                self.quota.set(signed(status.quota));
            }
            let members = client.chain().head().amended().clone();
            // With fewer answers, the changes are left for a later scrape to count.
            if counts.len() >= members.quorum() {
                let mut earlier = lock(&self.counts);
                self.view_changes.inc_by(vouched_increase(&earlier, &counts, members.max_faulty()));
                *earlier = counts;
            }
        }
        self.replicas_connected.set(signed(client.connected().len() as u64));
        self.reported_revision.set(signed(api.latest_revision()));
    }
}

/// The view itself would not do: it rises with every rotation, and alerts for etcd take a change of leader for trouble.
async fn view_change_counts(client: &Client) -> Counts {
    let reports = client.prompt_reports(SCRAPE_TIMEOUT).await;
    reports.iter().filter_map(|(replica, report)| Some((*replica, report.as_ref()?.view_changes))).collect()
}

/// The highest increase that f + 1 replicas claim, so that no liar can raise it.
fn vouched_increase(earlier: &Counts, counts: &Counts, max_faulty: usize) -> u64 {
    let increase = |(replica, count): (&ReplicaId, &u64)| Some(count.saturating_sub(*earlier.get(replica)?));
    let mut increases: Vec<u64> = counts.iter().filter_map(increase).collect();
    increases.sort_unstable();
    increases.into_iter().rev().nth(max_faulty).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budgets::Budgets;
    use pbft_client::ClientConfig;
    use pbft_crypto::SecretKey;
    use pbft_message::ReplicaEntry;
    use pbft_samples::first_genesis;
    use std::net::UdpSocket;

    #[test]
    fn neither_a_liar_nor_a_restart_counts_as_a_view_change() {
        let counts = |counts: [u64; 4]| (0..).map(ReplicaId).zip(counts).collect::<Counts>();
        let increase = |now| vouched_increase(&counts([5, 5, 0, 0]), &counts(now), 1);
        assert_eq!([[5, 5, 0, 0], [99, 5, 0, 0], [0, 5, 0, 0], [0, 7, 2, 99]].map(increase), [0, 0, 0, 2]);
        assert_eq!(vouched_increase(&Counts::new(), &counts([5; 4]), 1), 0, "the first scrape");
    }

    #[tokio::test]
    async fn a_gateway_that_is_too_busy_to_ask_still_reports_a_lost_quorum() {
        let key = |seed: u8| SecretKey::from_seed(&[seed; 32]);
        let genesis = first_genesis(
            "test",
            (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(!id).public() }).collect(),
        );
        let silent = [(); 4].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let addresses = silent.iter().map(|socket| socket.local_addr().unwrap());
        let client = Client::connect(ClientConfig::new(genesis.into(), key(100), key(101), addresses)).unwrap();
        let api = Api::new(client, None, &Budgets::default());
        let _waiting_calls: Vec<_> = std::iter::from_fn(|| api.admit().ok()).collect();

        let metrics = ClusterMetrics::new(&mut Registry::default());
        metrics.has_leader.set(1);
        metrics.refresh(&api).await;
        assert_eq!(metrics.has_leader.get(), 0);
    }
}
