//! Tests that a sealed value that does not open never passes as the value (R38).

use super::{AS_BETA, AS_OPERATOR, create, seal, sealed_network, share_with_beta};
use crate::harness::assert_contains;
use pbft_client::Client;
use pbft_kv::{Error, SealError, Store};
use pbft_services::kv::SecretId;
use serde_json::json;
use std::time::Duration;

const RANGE: &str = r#"the keys that begin with "shared/s/""#;

#[test]
#[ignore = "a long scenario"]
fn r38_a_value_that_does_not_open_fails_the_call_and_no_write_seems_refused_after_it_took_effect() {
    let (network, secret) = sealed_network(None);
    let shell = network.shell();
    let revision = network.succeed("put shared/s/a hidden-1")["revision"].as_u64().unwrap();
    network.succeed("put shared/s/b hidden-2");
    let steps = json!([{ "op": "put", "key": "shared/mark", "value": "1" }, { "op": "get", "key": "shared/s/a" }]);
    shell.write("txn.json", json!({ "success": steps }).to_string());
    let watch = format!("watch shared/ --prefix --rev {revision}");
    for line in ["get shared/ --prefix", "range shared/ --prefix", &watch, "del shared/ --prefix --prev-kv", "txn txn.json"] {
        assert_contains(shell.fail(&format!("{line} {AS_BETA}"), 3, "NoSecret"), RANGE);
    }
    assert_eq!(network.succeed(&format!("get shared/ --prefix --count-only {AS_BETA}"))["count"], 2, "nothing was written");
    assert_eq!(network.line(&format!("get shared/ --prefix --keys-only {AS_BETA}")).text(), "shared/s/a\nshared/s/b\n");
    assert_eq!(network.succeed(&format!("get shared/s/a --as-stored {AS_BETA}"))["sealed_with"], secret);
    assert_eq!(network.succeed(&format!("get shared/ --prefix --as-stored {AS_BETA}"))["kvs"][1]["sealed_with"], secret);

    network.succeed("put shared/z visible");
    let listing = network.line(&format!("get shared/ --prefix {AS_BETA}"));
    assert_eq!((listing.code, listing.text()), (3, "shared/z\nvisible\n"));

    network.succeed(&format!("account guard =shared/s/g --threshold 2 --of alpha,beta {AS_OPERATOR}"));
    shell.write("joint.json", json!({ "success": [{ "op": "put", "key": "shared/s/g", "value": "hidden-3" }] }).to_string());
    let id = network.succeed("joint propose joint.json")["joint_write"]["id"].as_str().unwrap().to_owned();
    assert_contains(network.line(&format!("joint show {id} {AS_BETA}")).text(), "(sealed with the secret");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = Store::new(Client::open(shell.path("net/client-1")).unwrap().with_timeout(Duration::from_secs(60)));
        let lacks_secret = |error: Error| matches!(error, Error::Seal(SealError::NoSecret { .. }));
        assert!(lacks_secret(store.joint_write(u64::from_str_radix(&id, 16).unwrap()).await.unwrap_err()));
        let mut feed = store.feed(revision);
        assert!(lacks_secret(feed.next().await.unwrap_err()));
        assert_eq!(feed.position(), revision);
        let stored = store.as_stored().feed(revision).next().await.unwrap();
        assert_eq!(SecretId::of_value(&stored[0].events[0].entry.as_ref().unwrap().value), secret.parse().ok());
    });

    // Beta gets only the next secret, so nothing tells it in advance that a value will not open.
    let next = create(&network);
    share_with_beta(&network, &next);
    seal(&network, &next);
    assert_contains(shell.fail(&format!("txn txn.json {AS_BETA}"), 5, "ResultSealed"), "the write took effect");
    assert_eq!(network.succeed("get shared/mark")["value"], "1");
    network.succeed(&format!("put shared/s/b hidden-4 --ignore-lease {AS_BETA}"));

    network.succeed(&format!("account unseal shared/s/ {AS_OPERATOR}"));
    for line in ["get shared/s/a", "history shared/s/a"] {
        assert_contains(shell.fail(&format!("{line} {AS_BETA}"), 3, "NoSecret"), RANGE);
    }
    let deleted = network.succeed(&format!("del shared/s/a shared/s/c --prev-kv {AS_BETA}"));
    assert_eq!((&deleted["deleted"], super::values(&deleted["previous"])), (&json!(2), vec![json!("hidden-4")]));
}
