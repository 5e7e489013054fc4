//! The replica's log: one JSON object per line, and no secrets.

use crate::{NEVER, OBSERVER, assert_healthy, plan_with_timeout, replace_primary};
use pbft_crypto::SecretKey;
use pbft_message::ReplicaId;
use pbft_tests::{Load, Network, Plan, eventually, put_command};
use serde_json::Value;

const SECRET: &str = "a confidential value";

/// Parses a JSON log. An unterminated last line is still being written, and is skipped.
fn lines(log: &str) -> Vec<Value> {
    let complete = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    complete.map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {line}"))).collect()
}

/// Waits for the first line with this event name.
async fn first_event(network: &Network, id: ReplicaId, event: &str) -> Value {
    let find = async || lines(&network.log(id)).into_iter().find(|line| line["event"] == event);
    eventually(&format!("replica {id} logs {event}"), find).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_line_is_a_json_object_with_an_event_name() {
    let (mut network, json) = (Network::new(&Plan::of(4)).await, [("PBFT_LOG_FORMAT", "json")]);
    for id in network.ids() {
        network.start_with(id, &json);
    }
    network.wait_for_connections().await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 91);
    load.wait_for_answers(50).await;
    let killed = replace_primary(&mut network, &observer, &json).await;
    let survivor = network.others(killed)[0];
    load.wait_for_answers(50).await;
    let history = load.finish().await;
    let left = first_event(&network, survivor, "view_change").await;
    assert!(left["view"].as_u64() >= Some(1) && left["reason"].is_string(), "{left}");
    // A slow machine may skip view 1.
    let entered = first_event(&network, survivor, "view_entered").await;
    assert_eq!(entered["primary"], entered["view"].as_u64().unwrap() % 4);
    assert_eq!(first_event(&network, survivor, "peer_up").await["level"], "INFO");
    for line in lines(&network.log(survivor)) {
        assert!(line["event"].is_string() && line["level"].is_string() && line["timestamp"].is_string(), "{line}");
    }
    network.start(killed);
    assert_healthy(&network, &observer, history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trace_logs_identify_requests_but_contain_no_secret_key_or_value() {
    let mut network = Network::new(&plan_with_timeout(NEVER)).await;
    for id in network.ids() {
        network.start_with(
            id,
            &[("PBFT_LOG_FORMAT", "json"), ("PBFT_LOG", "info,pbft_node=trace,pbft_network=trace,quinn=debug,rustls=trace")],
        );
    }
    network.wait_for_connections().await;
    let client = network.client(0);
    client.request(vec![put_command("colour", SECRET)]).await.unwrap();
    let name = network.client_keys(0).signing.public().to_string();
    for id in network.ids() {
        let executed = first_event(&network, id, "request_executed").await;
        let log = network.log(id);
        let keys = [network.replica_keys(id), network.client_keys(0)];
        let secrets: Vec<&SecretKey> = keys.iter().flat_map(|keys| [&keys.signing, &keys.transport]).collect();
        for secret in secrets {
            let seed = secret.seed();
            let hex: String = seed.iter().map(|byte| format!("{byte:02x}")).collect();
            let list = format!("{seed:?}");
            assert!(!log.contains(&hex) && !log.contains(&list), "replica {id} logs a secret key");
        }
        assert!(!log.contains(SECRET), "replica {id} logs a value");
        assert_eq!(executed["client"], name);
        assert!(executed["request"].is_number(), "{executed}");
        assert!(executed["view"] == 0 && executed["sequence"].as_u64().is_some_and(|sequence| sequence > 0), "{executed}");
    }
}
