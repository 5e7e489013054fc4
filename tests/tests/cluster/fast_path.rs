//! Protocol version 2 in real processes: turning it on under load, and finding the replica that prevents the fast path (R31).

use crate::doctor::{DOCTOR, diagnosis};
use crate::{OBSERVER, replica};
use pbft_tests::{Load, Network, Plan, Samples, eventually, pbft};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r31_a_change_turns_the_fast_path_on_and_the_doctor_names_who_prevents_it() {
    let mut network = Network::started(&Plan { protocol_version: 1, ..Plan::of(4) }).await;
    let (home, observer) = (network.client_home(DOCTOR), network.client(OBSERVER));
    let fast_path = async || diagnosis(&home).await["fast_path"].take();
    let mut load = Load::start(&network, 31);
    load.keep_full_rate();
    load.wait_for_answers(20).await;
    assert_eq!(fast_path().await, Value::Null);

    let change = ["change", "version", "--protocol-version", "2", "--timeout", "90s"];
    let changed = pbft().args(change).env("PBFT_HOME", network.operator_home()).output().unwrap();
    assert!(changed.status.success(), "{changed:?}");
    eventually("a batch takes the fast path", async || fast_path().await["percent"].as_u64().filter(|percent| *percent > 0)).await;

    network.kill(replica(3));
    let expected = json!({ "percent": 0, "late": [{ "replica": 3, "percent": 100 }] });
    eventually("only replica 3 is named", async || (fast_path().await == expected).then_some(())).await;
    let before = network.metrics(replica(1)).await;
    assert_eq!(before.of("pbft_protocol_version"), 2.0);
    let grown = |after: &Samples, name: &str| after.of(name) - before.of(name);
    let ordinary = |after: &Samples| grown(after, r#"pbft_batches_committed_total{path="ordinary"}"#);
    let after = network.wait_for_metrics(replica(1), "counts further ordinary commits", |after| ordinary(after) >= 5.0).await;
    assert_eq!(grown(&after, r#"pbft_batches_committed_total{path="fast"}"#), 0.0);
    assert_eq!(grown(&after, r#"pbft_late_prepares_total{voter="3"}"#), ordinary(&after));
    let local = async || (diagnosis(&network.home(replica(1))).await["fast_path"] == expected).then_some(());
    eventually("a replica's own report names it too", local).await;
    network.check_history(&observer, load.finish().await).await;
    network.audit_journals();
}
