//! Tests what watches, renewals and locks cost the cluster, and which watchers a compaction ends.

use super::http::{Gateway, base64};
use crate::harness::Network;
use pbft_localnet::Signal;
use serde_json::json;

/// The highest value of a counter at any replica.
fn most(network: &Network, counter: &str) -> u64 {
    let count = |replica| network.metrics(replica).lines().find_map(|line| line.strip_prefix(counter)?.trim().parse().ok());
    (0..4).filter_map(count).max().unwrap()
}

#[test]
#[ignore = "a long scenario"]
fn r26_a_compaction_behind_a_paused_gateway_cancels_only_the_watcher_that_has_lost_an_event() {
    let network = Network::start(Some("wrong-replier"));
    let mut gateway = Gateway::start(&network, "net/client-1", &[]);
    let [mut quiet, mut busy] = ["quiet", "busy"].map(|key| gateway.watch(json!({ "key": base64(key) })));
    gateway.process.signal(Signal::STOP).unwrap();
    // The first write answers the question that is waiting at the replicas.
    for line in
        ["put busy 2", "status --wait-stable", "put busy 3", "put busy 4", "compact 4", "put quiet 5", "status --wait-stable"]
    {
        network.succeed(line);
    }
    gateway.process.signal(Signal::CONT).unwrap();
    assert_eq!(quiet.events(1)[0]["kv"]["mod_revision"], "5");
    let last = std::iter::repeat_with(|| busy.next()).find(|response| response["events"][0]["kv"]["mod_revision"] != "2").unwrap();
    assert_eq!([&last["canceled"], &last["compact_revision"]], [&json!(true), &json!("4")]);
}

#[test]
#[ignore = "a long scenario"]
fn r25_a_backlog_of_repeated_renewals_is_answered_in_order_by_few_operations() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    for id in [600, 700] {
        gateway.call("lease/grant", json!({ "ID": id, "TTL": id }));
    }
    let ids = ["600", "700", "700"].repeat(1000);
    let mut stream = gateway.stream_with("lease/keepalive", &Vec::from_iter(ids.iter().map(|id| json!({ "ID": id }))));
    assert_eq!(stream.status(), 200);
    for id in ids {
        assert_eq!(stream.next(), json!({ "header": "1", "ID": id, "TTL": id }));
    }
    let operations = most(&network, "pbft_operations_executed_total");
    assert!(operations < 100, "{operations}");
}

#[test]
#[ignore = "a long scenario"]
fn a_free_lock_needs_no_read_after_its_put() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    gateway.call("lease/grant", json!({ "ID": 1, "TTL": 600 }));
    for number in 0..50 {
        let held = gateway.call("lock/lock", json!({ "name": base64(number.to_string()), "lease": 1 }));
        assert_eq!(held["key"], base64(format!("{number}/1")));
    }
    // The gateway's own checks of the cluster read too.
    let reads = most(&network, "pbft_unordered_reads_total");
    assert!(reads < 50, "{reads}");
}
