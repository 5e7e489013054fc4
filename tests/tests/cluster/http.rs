//! The HTTP monitoring endpoints: their content, their documentation, and their limits on misbehaving connections.

use crate::start::{IO, assert_exits, run_pbftd};
use crate::{NEVER, OBSERVER, assert_healthy, plan_with_timeout, replace_primary, replica, start_under_load};
use pbft_message::{EvidenceKind, ReplicaId};
use pbft_node::{PollPage, ReplicaConfig, StatusPage};
use pbft_tests::{Load, MAX_WAIT, Network, Plan, Rng, Samples, eventually, page, put_command, write_toml};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout of `pbftd healthcheck`. It is shorter than the time after which a replica closes a silent connection.
const HEALTH_CHECK: Duration = Duration::from_secs(3);

pub async fn wait_until_ready(network: &Network) {
    for id in network.ids() {
        network.wait_for_readiness(id, 200, "ready").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_endpoints_report_the_replicas_status_and_are_read_only() {
    let network = Network::started(&plan_with_timeout(NEVER)).await;
    wait_until_ready(&network).await;
    let id = replica(0);
    let health = network.page(id, "/healthz").await.unwrap();
    assert_eq!((health.status, health.body.as_str()), (200, "the process lives\n"));
    let metrics = network.page(id, "/metrics").await.unwrap();
    assert!(metrics.head.contains("content-type: text/plain; version=0.0.4"), "{}", metrics.head);
    assert!(metrics.body.contains(r#"cluster_name="test\\u{1b}\\u{202e}\n""#), "{}", metrics.body);
    assert!(network.page(id, "/status").await.unwrap().body.contains(r#""test\u001b\u202e\n""#));
    assert_eq!(network.page(id, "/").await.unwrap().status, 404);
    assert_eq!(page(network.address(id), "HEAD", "/readyz").await.unwrap().body, "");
    for method in ["POST", "PUT", "DELETE"] {
        let refused = page(network.address(id), method, "/status").await.unwrap();
        assert!(refused.status == 405 && refused.head.contains("allow: get, head"), "{refused:?}");
    }

    for (id, role) in network.ids().into_iter().zip(["primary", "backup", "backup", "backup"]) {
        let is_settled = |status: &StatusPage| {
            status.ready && status.peers.iter().all(|peer| peer.up && peer.silent_ms.is_some() && peer.view == Some(0))
        };
        let status =
            eventually("it is ready and hears all peers", async || Some(network.status(id).await).filter(is_settled)).await;
        assert_eq!((status.replica, status.role.as_str()), (id, role));
        assert_eq!(status.cluster, network.genesis.cluster_id().to_string());
        assert_eq!(status.peers.len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_shows_what_each_peer_has_executed() {
    let network = Network::started(&plan_with_timeout(NEVER)).await;
    wait_until_ready(&network).await;
    let poll = async || serde_json::from_str::<PollPage>(&network.page(replica(0), "/poll").await.unwrap().body).unwrap();
    let first = poll().await;
    assert_eq!(first.next_round, 0);
    let all_agree = async || {
        let own = network.status(replica(0)).await.executed;
        (poll().await.executed_since(1) == [own; 3]).then_some(())
    };
    eventually("all peers answer a later round", all_agree).await;
}

/// Metrics that increase at every replica when requests are served.
const ACTIVITY_METRICS: [&str; 18] = [
    "process_cpu_seconds_total",
    "pbft_stage_cpu_seconds_total{stage=\"verify\"}",
    "pbft_stage_cpu_seconds_total{stage=\"codec\"}",
    "pbft_stage_cpu_seconds_total{stage=\"agreement\"}",
    "pbft_stage_cpu_seconds_total{stage=\"journal\"}",
    "pbft_stage_cpu_seconds_total{stage=\"execute\"}",
    "pbft_journal_syncs_total",
    "pbft_journal_written_bytes_total",
    "pbft_journal_records_total",
    "pbft_journal_group_duration_seconds_count",
    "pbft_network_sent_bytes_total",
    "pbft_network_received_bytes_total",
    "pbft_batches_executed_total",
    "pbft_execution_duration_seconds_count",
    "pbft_replies_sent_total",
    "pbft_verified_total{kind=\"message\"}",
    "pbft_core_turns_total",
    "pbft_executed_sequence",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn metrics_move_with_requests() {
    let network = Network::started(&plan_with_timeout(NEVER)).await;
    wait_until_ready(&network).await;
    let observer = network.client(OBSERVER);
    let mut before = Vec::new();
    for id in network.ids() {
        before.push(network.metrics(id).await);
    }
    let mut load = Load::start(&network, 81);
    load.wait_for_answers(300).await;
    let history = load.finish().await;
    let requests = history.count() as f64;
    let operations: usize = history.answers().iter().map(|answer| answer.results.len()).sum();
    for (id, before) in network.ids().into_iter().zip(&before) {
        let served = |metrics: &Samples| metrics.of("pbft_requests_executed_total") >= requests;
        let after = network.wait_for_metrics(id, "all requests are executed", served).await;
        assert_eq!(after.of("pbft_requests_executed_total"), requests);
        assert_eq!(after.of("pbft_operations_executed_total"), operations as f64);
        for name in ACTIVITY_METRICS {
            network.wait_for_metrics(id, &format!("{name} increases"), |now| now.of(name) > before.of(name)).await;
        }
        assert!(after.sum("pbft_queue_length") <= after.sum("pbft_queue_limit"));
        let stages = after.sum("pbft_stage_cpu_seconds_total");
        assert!(stages > 0.0 && stages < after.of("process_cpu_seconds_total"), "replica {id}: {stages}");
    }
    // A request that its client retransmitted may not be timed: the replica may first see it when it is already ordered.
    let timed = network.metrics(replica(0)).await.of("pbft_commit_delay_seconds_count");
    assert!(timed > 0.0 && timed <= requests, "{timed} of {requests}");
    assert!(network.metrics(replica(1)).await.of("pbft_messages_received_total{type=\"pre-prepare\"}") >= 1.0);
    assert_healthy(&network, &observer, history).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn metrics_move_with_a_view_change() {
    let (mut network, observer, load) = start_under_load(&Plan::of(4), 82, 50).await;
    let history = load.finish().await;
    wait_until_ready(&network).await;
    let killed = replace_primary(&mut network, &observer, &[]).await;
    for id in network.others(killed) {
        let entered = |metrics: &Samples| metrics.of("pbft_views_entered_total") >= 1.0 && metrics.of("pbft_view_active") == 1.0;
        let after = network.wait_for_metrics(id, "the next view is entered", entered).await;
        assert!(after.sum("pbft_view_changes_total") >= 1.0);
        assert!(after.of("pbft_view") >= 1.0);
        assert!(after.sum("pbft_timers_expired_total") > 0.0);
    }
    let survivor = network.others(killed)[0];
    let reasons = network.metrics(survivor).await;
    let known = ["no_heartbeat", "late_request", "no_new_view", "others_suspect", "primary_left", "restarted"];
    let left: f64 = known.iter().map(|reason| reasons.of(&format!("pbft_view_changes_total{{reason=\"{reason}\"}}"))).sum();
    assert_eq!(left, reasons.sum("pbft_view_changes_total"));
    let down = |metrics: &Samples| metrics.of(&format!("pbft_peer_up{{peer=\"{killed}\"}}")) == 0.0;
    network.wait_for_metrics(survivor, "the killed replica is down", down).await;

    network.start(killed);
    assert_healthy(&network, &observer, history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_a_quorum_is_not_ready_and_says_so() {
    let mut network = Network::new(&Plan::of(4)).await;
    let [first, second, third] = [replica(1), replica(2), replica(3)];
    assert_exits(&network.home(first), &["healthcheck"], 1, &["no response from http://127.0.0.1:"]).await;
    network.start(first);
    network.wait_for_readiness(first, 503, "no quorum: 1 of 3 required").await;
    assert_eq!(run_pbftd(&network.home(first), &["healthcheck"]).await.0, 1);
    assert_eq!(network.page(first, "/healthz").await.unwrap().status, 200);
    assert!(!network.status(first).await.ready);
    network.start(second);
    network.wait_for_readiness(first, 503, "no quorum: 2 of 3 required").await;
    network.start(third);
    // The primary of view 0 is down, so this needs a view change.
    network.wait_for_readiness(first, 200, "ready").await;
    let healthcheck = async || (run_pbftd(&network.home(first), &["healthcheck"]).await.0 == 0).then_some(());
    eventually("the health check passes", healthcheck).await;
    network.kill(third);
    network.wait_for_readiness(first, 503, "no quorum: 2 of 3 required").await;
    let no_quorum = |metrics: &Samples| metrics.of("pbft_ready") == 0.0 && metrics.of("pbft_unready{reason=\"no_quorum\"}") == 1.0;
    network.wait_for_metrics(first, "there is no quorum", no_quorum).await;
    network.start(third);
    network.start(replica(0));
    wait_until_ready(&network).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_replica_that_is_behind_is_not_ready_until_it_has_caught_up() {
    let mut plan = Plan::of(4).with_short_log();
    plan.limits.transfer_bytes_per_second = 1 << 20;
    let mut network = Network::started(&plan).await;
    wait_until_ready(&network).await;
    let lagging = replica(3);
    network.kill(lagging);
    let client = network.client(0);
    let mut random = Rng::new(7);
    for number in 0..24 {
        let value: Vec<u8> = (0..64 << 10).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        client.request(vec![put_command(format!("key {number}"), value)]).await.unwrap();
    }
    network.start(lagging);
    network.wait_for_readiness(lagging, 503, "behind").await;
    network.wait_for_readiness(lagging, 200, "ready").await;
    let metrics = network.metrics(lagging).await;
    assert!(metrics.of("pbft_states_installed_total") >= 1.0);
    assert!(metrics.of("pbft_state_fetched_bytes_total") > f64::from(4 << 20));
    assert!(metrics.of("pbft_executed_sequence") >= 24.0);
}

pub fn rewrite_config(network: &Network, id: ReplicaId, change: impl FnOnce(&mut ReplicaConfig)) {
    let path = network.home(id).join("config.toml");
    let mut config: ReplicaConfig = toml::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    change(&mut config);
    write_toml(&path, &config);
}

#[tokio::test]
async fn an_occupied_address_is_refused_in_one_line() {
    let network = Network::new(&Plan::of(4)).await;
    let id = replica(0);
    let _occupant = eventually("the port is free", async || TcpListener::bind(network.address(id)).ok()).await;
    let words = format!(
        "TCP address {} (http) is already in use: stop what listens there, or set http in config.toml",
        network.address(id)
    );
    assert_exits(&network.home(id), &["start"], IO, &[&words]).await;
    // The `http` setting selects another address.
    rewrite_config(&network, id, |config| config.http = Some("127.0.0.1:0".parse().unwrap()));
    assert_eq!(run_pbftd(&network.home(id), &["check"]).await.0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn http_is_served_on_an_ipv6_address() {
    let mut network = Network::new(&Plan::of(4)).await;
    let id = replica(2);
    let address = SocketAddr::from((Ipv6Addr::LOCALHOST, network.address(id).port()));
    rewrite_config(&network, id, |config| config.http = Some(address));
    network.start(id);
    let answer = eventually("it answers on IPv6", async || page(address, "GET", "/healthz").await).await;
    assert_eq!(answer.status, 200);
    assert_eq!(network.page(id, "/healthz").await, None, "it must not listen on IPv4 too");
}

/// Opens connections that send nothing, an incomplete request, or something that is not HTTP.
async fn open_bad_connections(address: SocketAddr) -> Vec<TcpStream> {
    let payloads: [&[u8]; 3] = [b"", b"GET /metrics HTTP/1.1\r\nx: ", b"\x16\x03\x01 no request\r\n\r\n"];
    let mut streams = Vec::new();
    for payload in payloads.iter().cycle().take(60) {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(payload).await.unwrap();
        streams.push(stream);
    }
    streams
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn misbehaving_connections_are_closed_and_the_replica_keeps_serving() {
    let network = Network::started(&Plan::of(4)).await;
    wait_until_ready(&network).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 82);
    load.wait_for_answers(50).await;
    let (id, before) = (replica(0), network.memory(replica(0)));

    // Retry if the machine stalls. If the bad connections blocked the server, every attempt would time out.
    let held = eventually("a health check succeeds while bad connections are open", async || {
        let held = open_bad_connections(network.address(id)).await;
        let health = timeout(HEALTH_CHECK, network.page(id, "/healthz")).await.ok()??;
        assert_eq!(health.status, 200);
        Some(held)
    })
    .await;
    for mut stream in held {
        let mut output = Vec::new();
        // Both a clean close and a reset are acceptable.
        let _ = timeout(MAX_WAIT, stream.read_to_end(&mut output)).await.expect("the replica did not close the connection");
        assert!(output.len() < 1_000, "{}", String::from_utf8_lossy(&output));
    }
    // A request with endless headers.
    let mut stream = TcpStream::connect(network.address(id)).await.unwrap();
    let header = [b"x: ".as_slice(), &[b'a'; 16 << 10], b"\r\n"].concat();
    let mut sent = stream.write_all(b"GET /metrics HTTP/1.1\r\n").await;
    for _ in 0..64 {
        if sent.is_err() {
            break;
        }
        sent = stream.write_all(&header).await;
    }
    let mut output = String::new();
    let _ = timeout(MAX_WAIT, stream.read_to_string(&mut output)).await.expect("the replica did not close the connection");
    assert!(output.is_empty() || output.starts_with("HTTP/1.1 4"), "{output}");

    network.wait_for_readiness(id, 200, "ready").await;
    load.wait_for_answers(50).await;
    let after = network.memory(id);
    assert!(after < before + (32 << 20), "replica {id} grew from {before} to {after} bytes");
    assert_healthy(&network, &observer, load.finish().await).await;
}

fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The metric names in a text, without the histogram suffixes.
fn metrics_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|char: char| !(char.is_ascii_alphanumeric() || char == '_'));
    let names = words.filter(|word| word.starts_with("pbft_") || word.starts_with("process_"));
    names.map(|name| ["_bucket", "_sum", "_count"].iter().fold(name, |name, part| name.trim_end_matches(part)).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_is_documented_and_every_metric_in_documents_and_alerts_exists() {
    let network = Network::started(&Plan::of(4)).await;
    wait_until_ready(&network).await;
    let client = network.client(0);
    client.request(vec![put_command("colour", "blue")]).await.unwrap();
    let page = network.page(replica(0), "/metrics").await.unwrap().body;
    let mut exported: BTreeSet<String> =
        page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).map(str::to_owned).collect();
    // This metric appears only after the first ignored message, and there may be none here.
    exported.insert("pbft_messages_ignored_total".to_owned());

    let manual = fs::read_to_string(repository().join("docs/reference/metrics.md")).unwrap();
    assert_eq!(metrics_in(&manual), exported, "docs/reference/metrics.md and /metrics name different metrics");

    let alerts = fs::read_to_string(repository().join("deploy/prometheus/alerts.yml")).unwrap();
    // This log filter names a crate, not a metric. The metrics of backups come from `pbft backup run`.
    let used = metrics_in(&alerts.replace("pbft_network=debug", "").replace("pbft_backup_", ""));
    assert!(used.len() > 20);
    assert_eq!(used.difference(&exported).collect::<Vec<_>>(), Vec::<&String>::new(), "alerts name metrics that do not exist");
}

/// All keys of a JSON value, recursively. Refusal reasons are skipped, because docs/reference/errors.md documents them.
fn keys(value: &Value) -> BTreeSet<String> {
    match value {
        Value::Object(fields) => {
            let inner = fields.iter().filter(|(name, _)| *name != "refused").flat_map(|(_, field)| keys(field));
            fields.keys().cloned().chain(inner).collect()
        }
        Value::Array(all) => all.iter().flat_map(keys).collect(),
        _ => BTreeSet::new(),
    }
}

/// All values that these labels have on a metrics page.
fn values_of(labels: &[&str], page: &str) -> BTreeSet<String> {
    let exported =
        page.lines().filter_map(|line| line.split_once('{')?.1.split_once('}')).flat_map(|(exported, _)| exported.split(','));
    let pairs = exported.filter_map(|pair| pair.split_once('='));
    pairs.filter(|(label, _)| labels.contains(label)).map(|(_, value)| value.trim_matches('"').to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_of_a_label_and_every_field_of_the_status_is_documented() {
    let network = Network::started(&Plan::of(4)).await;
    wait_until_ready(&network).await;
    let [metrics, status] = ["/metrics", "/status"].map(|path| network.page(replica(0), path));
    let (metrics, status) = (metrics.await.unwrap().body, status.await.unwrap().body);
    let values = values_of(&["alarm", "lane", "queue", "stage", "timer", "what"], &metrics);
    let fields = keys(&serde_json::from_str(&status).unwrap());
    let kinds = EvidenceKind::ALL.map(|kind| kind.name().to_owned());
    assert!(values.len() > 30 && fields.len() > 60, "{values:?} {fields:?}");
    let page = |name| fs::read_to_string(repository().join(format!("docs/{name}.md"))).unwrap();
    let manual = ["operate/monitoring", "operate/alerts", "reference/metrics"].map(page).concat();
    let missing = |name: &&String| !manual.contains(&format!("`{name}`"));
    assert_eq!(values.iter().chain(&fields).chain(&kinds).filter(missing).collect::<Vec<_>>(), Vec::<&String>::new());
}
