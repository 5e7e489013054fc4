//! The plain methods of `Store`, and a load that follows the store's version from operations to commands.

use crate::{assert_healthy, start_under_load};
use pbft_kv::{Error, Store};
use pbft_services::kv::{NEWEST_STORE_VERSION, StoreError};
use pbft_tests::{Network, Plan, pbft};

#[tokio::test(flavor = "multi_thread")]
async fn put_get_and_delete_act_on_exactly_one_key() {
    let network = Network::started(&Plan::of(4)).await;
    let store = Store::new(network.client(0));
    assert_eq!(store.put("keys", "").await.unwrap(), 2);
    assert_eq!(store.get("key").await.unwrap(), None);
    assert_eq!(store.put("key", "first").await.unwrap(), 3);
    assert_eq!(store.put("key", [0, 255]).await.unwrap(), 4);
    let entry = store.get("key").await.unwrap().unwrap();
    assert_eq!(*entry.value, [0, 255]);
    assert_eq!((entry.create_revision, entry.mod_revision, entry.version), (3, 4, 2));

    assert!(store.delete("key").await.unwrap());
    assert!(!store.delete("key").await.unwrap());
    assert_eq!(store.get("key").await.unwrap(), None);
    assert_all_refused(&store, "", &StoreError::EmptyKey).await;
    assert!(store.get("keys").await.unwrap().unwrap().value.is_empty());
    assert_eq!(store.revision().await.unwrap(), 5);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn operations_on_store_version_1_and_commands_after_its_upgrade_form_one_history() {
    let plan = Plan { store_version: 1, ..Plan::of(4) };
    let (network, observer, mut load) = start_under_load(&plan, 16, 100).await;
    assert_all_refused(&Store::new(observer.clone()), "key", &StoreError::Unsupported).await;

    let mut change = pbft();
    change.args(["change", "version", "--timeout", "90s", "--service-version", &NEWEST_STORE_VERSION.to_string()]);
    let output = change.env("PBFT_HOME", network.operator_home()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    load.wait_for_answers(100).await;

    let history = load.finish().await;
    let first_command = history.answers().iter().position(|answer| answer.operations.is_empty());
    assert!(first_command >= Some(100), "{first_command:?}");
    assert_healthy(&network, &observer, history).await;
}

async fn assert_all_refused(store: &Store, key: &str, expected: &StoreError) {
    let put = store.put(key, "value").await.unwrap_err();
    let get = store.get(key).await.unwrap_err();
    let delete = store.delete(key).await.unwrap_err();
    for error in [put, get, delete] {
        assert!(matches!(&error, Error::Store(refusal) if refusal == expected), "{error:?}");
    }
}
