//! Tests that a gateway's callers do not notice when the primaries take turns (R10).

use super::http::{Gateway, base64};
use crate::harness::{Network, eventually};
use serde_json::json;

fn rotations(network: &Network) -> u32 {
    let metrics = network.metrics(0);
    let count = metrics.lines().find_map(|line| line.strip_prefix("pbft_rotations_total "));
    count.map_or(0, |count| count.parse().unwrap())
}

#[test]
#[ignore = "a long scenario"]
fn r10_puts_gets_renewals_and_a_watch_go_on_through_two_rotations() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    let key = base64("key");
    gateway.call("lease/grant", json!({ "ID": 7, "TTL": 30 }));
    let mut renewals = gateway.stream("lease/keepalive");
    renewals.send(json!({ "ID": 7 }));
    assert_eq!((renewals.status(), renewals.next()["TTL"].take()), (200, json!("30")));
    let mut watch = gateway.watch(json!({ "key": key }));

    let mut revision = 1;
    eventually("two rotations", || {
        revision += 1;
        let expected = json!(revision.to_string());
        assert_eq!(gateway.call("kv/put", json!({ "key": key, "lease": 7 }))["header"], expected);
        assert_eq!(gateway.call("kv/range", json!({ "key": key }))["kvs"][0]["mod_revision"], expected);
        assert_eq!(watch.events(1)[0]["kv"]["mod_revision"], expected);
        assert_eq!(renewals.exchange(json!({ "ID": 7 }))["TTL"], "30");
        (rotations(&network) >= 2).then_some(())
    });
}
