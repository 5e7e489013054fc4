//! Tests that everyday commands lose nothing and misreport nothing unless an option asks for it.

mod sealing;

use crate::harness::{Network, assert_contains, is_installed};
use pbft_client::Client;
use pbft_kv::{Error, Lease, Lock, Store};
use pbft_services::kv::{Action, Command, KeyRange, Operation, RangeEnd, StoreError};
use serde_json::Value;
use std::time::Duration;

fn with_store<T>(network: &Network, work: impl AsyncFnOnce(Store) -> T) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::open(network.client()).unwrap().with_timeout(Duration::from_secs(60));
        work(Store::new(client)).await
    })
}

#[test]
fn commands_do_what_they_appear_to_do() {
    let network = Network::start(None);
    a_line_break_forges_no_entry_on_a_terminal(&network);
    all_pages_of_a_range_have_one_revision(&network);
    an_empty_key_deletes_nothing(&network);
}

fn a_line_break_forges_no_entry_on_a_terminal(network: &Network) {
    network.succeed("put user/ann guest\nuser/eve\nadmin");
    assert_eq!(network.line("get user/ --prefix").text(), "user/ann\nguest\nuser/eve\nadmin\n");
    if cfg!(target_os = "linux") && is_installed("script") {
        let on_terminal = format!("script -qec '{} get user/ --prefix' /dev/null </dev/null", env!("CARGO_BIN_EXE_pbft"));
        assert_eq!(network.shell().script(&on_terminal), "user/ann\r\nguest\\nuser/eve\\nadmin");
    }
}

/// A retry gets the cached first page, so the write certainly falls between the pages.
fn all_pages_of_a_range_have_one_revision(network: &Network) {
    let timestamp = with_store(network, async |store| {
        let puts = (0..1_020).map(|number| Operation::put(format!("page/{number:04}"), "old").encode());
        store.client().request(puts.collect()).await.unwrap();
        let first_page = Operation::range("page/", RangeEnd::Prefix, 0).encode();
        store.client().request(vec![first_page]).await.unwrap().timestamp
    });
    let revision = network.succeed("put page/1019 new")["revision"].as_u64().unwrap() - 1;
    let retry = format!("range page/ --prefix --timestamp {timestamp}");
    for options in ["", " --receipt pages"] {
        let listed = network.succeed(&format!("{retry}{options}"));
        let values = Vec::from_iter(listed["kvs"].as_array().unwrap().iter().map(|entry| entry["value"].clone()));
        assert_eq!((values, listed["revision"].as_u64()), (vec![Value::from("old"); 1_020], Some(revision)));
    }
    let proven = network.succeed("receipt verify pages")["receipts"].clone();
    assert_eq!(proven.as_array().unwrap().len(), 2);
    assert_contains(proven[1]["operations"][0]["request"].as_str().unwrap(), &format!("as of revision {revision}"));

    let limited = network.succeed("range page/ --prefix --limit 1010 --receipt limited");
    assert_eq!((limited["kvs"].as_array().unwrap().len(), limited["more"].as_bool()), (1_010, Some(true)));
    network.succeed(&format!("compact {}", revision + 1));
    network.refuse(&retry, "Compacted");
}

fn an_empty_key_deletes_nothing(network: &Network) {
    // Two spaces enclose an empty argument.
    for keys in [" --prefix", " --from-key", " z", "user/ann ", " --prefix --in-parts", " --prefix --key-base64"] {
        network.shell().fail(&format!("del {keys}"), 2, "Usage");
    }
    with_store(network, async |store| {
        let wipe = Command::Action(Action::Delete { keys: KeyRange::prefix(""), previous: false });
        assert!(matches!(store.execute(&wipe).await, Err(Error::Store(StoreError::EmptyKey))));
        let lease = Lease::grant(&store, 60).await.unwrap();
        assert!(matches!(Lock::acquire(lease, "").await, Err(Error::Store(StoreError::EmptyKey))));
    });
    assert_eq!(network.succeed("del  --prefix --allow-empty-key")["deleted"], 1_021);
}
