//! Tests the history of one account beside another's writes (R35), append-only ranges (R29), and deleting in parts.

use super::{AS_BETA, AS_OPERATOR, with_accounts};
use crate::background::Background;
use crate::gateway::http::{Gateway, base64};
use crate::harness::{Network, assert_contains, eventually};
use pbft_client::Client;
use pbft_kv::{Store, Update};
use pbft_services::kv::KeyRange;
use serde_json::{Value, json};

#[test]
#[ignore = "a long scenario"]
fn r35_watchers_cross_the_revisions_that_only_a_neighbour_has_lost() {
    let network = with_accounts(Some("wrong-replier"));
    network.succeed(&format!("change quota 2MiB {AS_OPERATOR}"));
    network.succeed(&format!("account grant beta --read alpha/ --compact {AS_OPERATOR}"));
    for line in ["put beta/key 1", "put beta/key 2", "compact 3", "put beta/key 3"] {
        network.succeed(&format!("{line} {AS_BETA}"));
    }
    let busy = Gateway::start(&network, "net/client-0", &[]);
    (0..7).for_each(|_| _ = busy.put("alpha/key", vec![b'x'; 1_000_000]));
    network.refuse("get alpha/key --rev 5", "Compacted");
    network.refuse("watch alpha/key --rev 5", "Compacted");
    network.succeed(&format!("put beta/key 4 {AS_BETA}"));

    let watch = Background::start(&network, &format!("watch beta/key --rev 3 -o json {AS_BETA}"));
    assert_eq!(Vec::from_iter(watch.documents(3).iter().map(|revision| &revision["events"][0]["value"])), ["2", "3", "4"]);
    let quiet = Gateway::start(&network, "net/client-1", &[]);
    let watch = |key: &str, start: u64| quiet.watch(json!({ "key": base64(key), "start_revision": start, "prev_kv": true }));
    let replaced = Vec::from_iter(watch("beta/key", 3).events(3).iter().map(|event| event["prev_kv"]["mod_revision"].clone()));
    assert_eq!(replaced, [Value::Null, json!("3"), json!("4")]);
    assert_eq!(watch("beta/key", 2).next()["compact_revision"], "3");
    assert_eq!(watch("alpha/key", 3).next()["compact_revision"], "7");

    // A gateway's snapshot follows several ranges.
    let revisions = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = Store::new(Client::open(network.folder().join("net/client-1")).unwrap());
        let mut feed = store.feed_under(3, store.rights().await.unwrap().version);
        let mut revisions = Vec::new();
        while feed.position() <= 12 {
            let update = feed.advance_within(&["beta/", "shared/"].map(KeyRange::prefix)).await.unwrap();
            let Update::Revisions(found) = update else { panic!("{update:?}") };
            revisions.extend(found.iter().map(|one| one.revision));
        }
        revisions
    });
    assert_eq!(revisions, [3, 4, 12]);

    eventually("the finding", || network.line("doctor").text().find("HistoryDiscarded: the writes of the account alpha"));
    eventually("the metric", || {
        (1..3).find_map(|id| network.metrics(id).find("pbft_history_discarded_total{account=\"alpha\"} 3\n"))
    });
}

#[test]
#[ignore = "a long scenario"]
fn r29_a_receipt_proves_the_writer_and_the_time_of_an_appended_key_after_a_compaction() {
    let network = with_accounts(None);
    let guard = format!("account guard shared/log/ --threshold 2 --of alpha,beta {AS_OPERATOR}");
    network.succeed(&guard);
    network.refuse("put shared/log/1 paid", "PermissionDenied");
    assert_contains(network.succeed(&format!("{guard} --append"))["warnings"].to_string(), "weakens the guard");
    assert_eq!(network.succeed(&format!("account list {AS_OPERATOR}"))["guards"][0]["append_only"], true);
    network.succeed("put shared/log/1 paid");
    for line in ["put shared/log/1 unpaid", "del shared/log/1", "del shared/ --prefix --in-parts"] {
        network.refuse(line, "PermissionDenied");
    }
    let before = network.line("history shared/log/1");
    assert_contains(before.text(), ", at 20");

    network.succeed(&format!("put shared/log/2 seen {AS_BETA}"));
    network.succeed(&format!("account grant alpha --compact {AS_OPERATOR}"));
    network.succeed("compact 3");
    network.succeed(&format!("history shared/log/1 --receipt proof {AS_BETA}"));
    assert_contains(network.line("receipt verify proof --genesis net/genesis.toml").text(), before.text().trim());
}

#[test]
#[ignore = "a long scenario"]
fn a_deletion_in_parts_removes_exactly_its_range() {
    let network = Network::start(None);
    for thousand in 0..5 {
        let puts =
            Vec::from_iter((0..1000).map(|number| json!({ "op": "put", "key": format!("a/{thousand}/{number}"), "value": "" })));
        assert_eq!(network.json_with_input(&["txn", "-"], json!({ "success": puts }).to_string().as_bytes()).0, 0);
    }
    network.succeed("put a0 kept");
    assert_eq!(network.succeed("del a/ --prefix --in-parts"), json!({ "ok": true, "revision": 9, "deleted": 5000, "parts": 2 }));
    assert_eq!(network.succeed("del a --prefix")["deleted"], 1);
}

#[test]
#[ignore = "a long scenario"]
fn a_deletion_in_parts_makes_smaller_parts_of_long_keys() {
    let network = with_accounts(None);
    for group in 0..12 {
        let put = |number| json!({ "op": "put", "key": format!("alpha/{group}/{number}{:4000}", ""), "value": "" });
        let puts = Vec::from_iter((0..250).map(put));
        assert_eq!(network.json_with_input(&["txn", "-"], json!({ "success": puts }).to_string().as_bytes()).0, 0);
    }
    assert_eq!(
        network.succeed("del alpha/ --prefix --in-parts"),
        json!({ "ok": true, "revision": 15, "deleted": 3000, "parts": 2 })
    );
}
