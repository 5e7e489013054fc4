//! Tests sealed ranges through `pbft`, the gateway and the library (R38).

mod callers;
mod remembered;
mod unreadable;

use super::{AS_BETA, AS_OPERATOR, with_accounts};
use crate::background::Background;
use crate::gateway::http::{Gateway, base64};
use crate::harness::{Network, assert_contains, path};
use pbft_client::Client;
use pbft_kv::{SEALING_DELAY, Store};
use pbft_localnet::Signal;
use pbft_services::kv::{Command, Denial, KvResult, Operation, Put, Response, SecretId};
use pbft_storage::{FileDisk, Journal};
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Instant;

/// Creates a secret at alpha, and returns its ID.
fn create(network: &Network) -> String {
    network.succeed("secret create")["secret"].as_str().unwrap().to_owned()
}

fn share_with_beta(network: &Network, secret: &str) {
    network.redirect(&format!("secret share {secret} --to beta.toml"), "share.txt");
    assert_eq!(network.succeed(&format!("secret accept share.txt {AS_BETA}"))["secrets"], json!([secret]));
}

fn seal(network: &Network, secret: &str) {
    network.succeed(&format!("account seal shared/s/ --secret {secret} --contact alpha {AS_OPERATOR}"));
}

fn sealed_network(strategy: Option<&str>) -> (Network, String) {
    let network = with_accounts(strategy);
    let secret = create(&network);
    seal(&network, &secret);
    (network, secret)
}

/// Stops the replicas, and checks that their journals hold the text `visible`, but none that begins with `hidden-`.
fn assert_journals_hold_only(network: &mut Network, visible: &str) {
    network.kill_all();
    let mut records = Vec::new();
    for replica in 0..4 {
        let disk = FileDisk::open_unlocked_to_read(&network.home(replica).join("data")).unwrap();
        Journal::read(disk, |_, record| records.extend_from_slice(record)).unwrap();
    }
    let text = String::from_utf8_lossy(&records);
    assert_eq!([text.contains(visible), text.contains("hidden-")], [true, false]);
}

fn with_store<T>(network: &Network, work: impl AsyncFnOnce(Store) -> T) -> T {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        work(Store::new(Client::open(network.client()).unwrap().with_timeout(std::time::Duration::from_secs(60)))).await
    })
}

/// Starts a gateway that also listens on a Unix socket with this mode, and returns the socket's path.
fn gateway_with_socket(network: &Network, mode: u32) -> (Gateway, PathBuf) {
    let socket = network.folder().join("etcd.sock");
    let urls = format!("--listen-client-urls=http://127.0.0.1:0,unix://{}", path(&socket));
    let gateway = Gateway::start(network, "net/client-0", &[&urls]);
    fs::set_permissions(&socket, Permissions::from_mode(mode)).unwrap();
    (gateway, socket)
}

fn values(entries: &Value) -> Vec<Value> {
    entries.as_array().unwrap().iter().map(|entry| entry["value"].clone()).collect()
}

#[test]
fn r38_holders_use_a_sealed_range_as_any_other_and_no_replica_sees_a_value() {
    let (mut network, secret) = sealed_network(Some("wrong-replier"));
    let shell = network.shell();
    network.succeed("put shared/open visible-value");
    let mut watch = Background::start(&network, "watch shared/s/ --prefix --rev 2 -o json");
    network.succeed("put shared/s/a hidden-1");
    assert_eq!(network.succeed("put shared/s/a hidden-2 --prev-kv")["previous"]["value"], "hidden-1");
    shell.write("txn.json", json!({ "success": [{ "op": "put", "key": "shared/s/b", "value": "hidden-3" }] }).to_string());
    network.succeed("txn txn.json");
    assert_eq!(network.succeed("get shared/s/a")["value"], "hidden-2");
    assert_eq!(values(&network.succeed("range shared/ --prefix")["kvs"]), ["visible-value", "hidden-2", "hidden-3"]);
    assert_eq!(network.line("get shared/s/ --prefix").text(), "shared/s/a\nhidden-2\nshared/s/b\nhidden-3\n");
    assert_eq!(network.succeed("history shared/s/a")["versions"][1]["kv"]["value"], "hidden-1");
    let events: Vec<Value> = watch.documents(3).iter().flat_map(|revision| values(&revision["events"])).collect();
    assert_eq!(events, ["hidden-1", "hidden-2", "hidden-3"]);
    watch.end(Signal::TERM);
    assert_contains(shell.fail("cas shared/s/a hidden-4 --expect-value hidden-2", 4, "SealedComparison"), "\"shared/s/a\"");
    shell.fail("get shared/ --prefix --sort-by value", 4, "SealedComparison");

    for line in ["put shared/s/a hidden-5", "get shared/s/a", "get shared/s/ --prefix", "history shared/s/a"] {
        let message = shell.fail(&format!("{line} {AS_BETA}"), 3, "NoSecret");
        assert_contains(
            message,
            &format!("\"shared/s/a\" is sealed with the secret {secret}, which this client does not hold: ask alpha"),
        );
    }
    assert_eq!(network.succeed(&format!("get shared/open {AS_BETA}"))["value"], "visible-value");
    network.succeed(&format!("del shared/s/b {AS_BETA}"));
    assert_eq!(network.succeed(&format!("secret list {AS_BETA}"))["held"], json!([]));
    share_with_beta(&network, &secret);
    assert_contains(shell.fail("secret accept share.txt", 3, "Configuration"), "shared with another client");
    assert_eq!(network.succeed(&format!("get shared/s/a {AS_BETA}"))["value"], "hidden-2");

    network.succeed(&format!("account guard shared/s/ --threshold 2 --of alpha,beta {AS_OPERATOR}"));
    let write = network.succeed("joint propose txn.json")["joint_write"].clone();
    let [id, digest] = ["id", "digest"].map(|field| write[field].as_str().unwrap());
    assert_contains(network.line(&format!("joint show {id} {AS_BETA}")).text(), r#"put "shared/s/b" = "hidden-3""#);
    network.succeed(&format!("joint approve {id} {digest} {AS_BETA}"));
    assert_eq!(network.succeed(&format!("get shared/s/b {AS_BETA}"))["value"], "hidden-3");

    assert_journals_hold_only(&mut network, "visible-value");
}

#[test]
fn r38_a_running_gateway_without_the_secret_sends_no_plain_value_and_serves_its_other_keys() {
    let mut network = with_accounts(None);
    let [mut alpha, mut beta] = ["net/client-0", "net/client-1"].map(|home| Gateway::start(&network, home, &[]));
    for gateway in [&mut alpha, &mut beta] {
        gateway.call("auth/user/add", json!({ "name": "root", "password": "first" }));
        gateway.call("auth/user/grant", json!({ "user": "root", "role": "root" }));
        gateway.call("auth/enable", json!({}));
        gateway.log_in("root", "first");
    }
    let prefix =
        |prefix: &str| json!({ "key": base64(format!("{prefix}/")), "range_end": base64(format!("{prefix}0")), "prev_kv": true });
    let list = |keys: &str| json!({ "key": prefix(keys)["key"], "range_end": prefix(keys)["range_end"] });
    let [mut wide, mut narrow] = ["shared", "shared/s"].map(|keys| beta.watch(prefix(keys)));
    let mut elsewhere = beta.watch(json!({ "key": base64("shared/z") }));
    let mut holder = alpha.watch(prefix("shared/s"));
    [&alpha, &beta].iter().for_each(|gateway| drop(gateway.put("shared/a", "before")));
    let secret = create(&network);
    seal(&network, &secret);

    let refusal = format!("400 9 pbft: the key \"shared/s/k\" is sealed with the secret {secret}");
    let put = json!({ "key": base64("shared/s/k"), "value": base64("hidden-1") });
    assert!(beta.error("kv/put", &put).starts_with(&refusal));
    alpha.put("shared/s/k", "hidden-2");
    alpha.put("shared/s/k", "hidden-3");
    beta.put("shared/z", "after");
    let second = holder.events(2).remove(1);
    assert_eq!([&second["prev_kv"]["value"], &second["kv"]["value"]], [&base64("hidden-2"), &base64("hidden-3")]);
    assert_eq!(wide.events(2).len(), 2);
    for (watcher, keys) in [(&mut wide, "shared"), (&mut narrow, "shared/s")] {
        assert_contains(watcher.next()["cancel_reason"].as_str().unwrap(), "\"shared/s/k\" is sealed");
        assert!(beta.error("kv/range", list(keys)).starts_with(&refusal));
    }
    assert_eq!(elsewhere.events(1)[0]["kv"]["value"], base64("after"));
    let compare = json!({ "compare": [{ "key": base64("shared/s/k"), "target": "VALUE", "value": base64("hidden-4") }] });
    assert_contains(alpha.error("kv/txn", compare), "400 3 pbft: the value of \"shared/s/k\" is sealed");

    share_with_beta(&network, &secret);
    assert_eq!(values(&beta.call("kv/range", list("shared/s"))["kvs"]), [base64("hidden-3")]);
    assert_journals_hold_only(&mut network, "before");
}

#[test]
#[ignore = "a long scenario"]
fn r38_replicas_refuse_an_older_client_and_a_damaged_or_moved_value_is_named_and_can_be_deleted() {
    let (network, _) = sealed_network(None);
    network.succeed("put shared/s/a hidden");
    with_store(&network, async |store| {
        let plain = vec![Operation::put("shared/s/a", "x").encode(), Command::from(Put::new("shared/s/a", "x")).encode()];
        let results = store.client().request(plain).await.unwrap().results;
        assert!(matches!(KvResult::decode(&results[0]), Ok(KvResult::Error(error)) if error.denial() == Some(Denial::Sealed)));
        assert_eq!(Response::decode(&results[1]), Err(Denial::Sealed.into()));

        let stored = store.as_stored();
        let mut sealed = stored.get("shared/s/a").await.unwrap().unwrap().value.to_vec();
        for key in ["shared/s/moved", "shared/outside"] {
            stored.put(key, &sealed).await.unwrap();
        }
        assert_eq!(*store.get("shared/outside").await.unwrap().unwrap().value, *sealed);
        *sealed.last_mut().unwrap() ^= 1;
        stored.put("shared/s/a", &sealed).await.unwrap();
    });
    let shell = network.shell();
    assert_contains(shell.fail("get shared/s/moved", 4, "DamagedValue"), "\"shared/s/moved\" was sealed for another key");
    assert_contains(shell.fail("get shared/ --prefix", 4, "DamagedValue"), "the sealed value of \"shared/s/a\" is damaged");
    assert_eq!(network.succeed("del shared/s/ --prefix --prev-kv")["deleted"], 2);
}

#[test]
#[ignore = "a long scenario"]
fn r38_an_approver_who_comes_too_late_also_waits_until_all_clients_follow_the_seal() {
    let network = with_accounts(None);
    let secret = create(&network);
    network.succeed(&format!("account seal shared/s/ --secret {secret} --contact alpha --proposal seal.toml {AS_OPERATOR}"));
    network.succeed(&format!("proposal approve seal.toml {AS_OPERATOR}"));
    let began = Instant::now();
    assert_eq!(network.succeed(&format!("proposal approve seal.toml {AS_OPERATOR}"))["already_done"], true);
    assert!(began.elapsed() >= SEALING_DELAY);
}

#[test]
#[ignore = "a long scenario"]
fn r38_sealing_and_rotation_lose_no_concurrent_write_and_keep_leases() {
    let network = with_accounts(None);
    let key = |number: usize| format!("shared/s/{number:03}");
    with_store(&network, async |store| {
        store.grant(7, 6000).await.unwrap();
        let puts = (0..200).map(|number| Command::from(Put { lease: Some(7), ..Put::new(key(number), "old") }));
        futures_util::future::try_join_all(puts.map(async |put| store.execute(&put).await)).await.unwrap();
    });
    let secrets = [create(&network), create(&network)];
    let gateway = Gateway::start(&network, "net/client-0", &[]);
    let mut earlier = None;
    for secret in &secrets {
        seal(&network, secret);
        let mut interrupted = Background::start(&network, "secret reseal shared/s/");
        gateway.put(&key(199), secret);
        interrupted.0.kill();
        let mut reseal = Background::start(&network, "secret reseal shared/s/");
        (100..199).step_by(3).for_each(|number| drop(gateway.put(&key(number), secret)));
        assert_eq!(reseal.exit_code(), 0, "{}", reseal.0.log());

        let id: SecretId = secret.parse().unwrap();
        with_store(&network, async |store| {
            for number in 0..200 {
                let is_rewritten = number >= 100 && number % 3 == 1;
                let entry = store.get(key(number)).await.unwrap().unwrap();
                let expected = if is_rewritten { (secret.as_bytes(), 0) } else { (&b"old"[..], 7) };
                assert_eq!((&*entry.value, entry.lease), expected, "{number}");
                assert_eq!(SecretId::of_value(&store.as_stored().get(key(number)).await.unwrap().unwrap().value), Some(id));
            }
            // A copy from before the rotation, as `snapshot load` writes one.
            earlier.get_or_insert(store.as_stored().get(key(199)).await.unwrap().unwrap());
        });
    }
    assert_eq!(network.succeed("secret reseal shared/s/")["current"], 200);
    with_store(&network, async |store| {
        let earlier = earlier.unwrap();
        let stranger = Store::new(Client::open(network.folder().join("net/client-1")).unwrap()).as_stored();
        let refusal = stranger.put(&earlier.key, &earlier.value).await.unwrap_err().to_string();
        assert_contains(refusal, &format!("\"shared/s/199\" is sealed with the secret {}", secrets[0]));
        store.as_stored().put(&earlier.key, &earlier.value).await.unwrap();
        assert_eq!(*store.get(key(199)).await.unwrap().unwrap().value, *secrets[0].as_bytes());
    });
    network.refuse("secret reseal shared/", "NotSealed");

    network.succeed(&format!("account guard =shared/s/000 --threshold 2 --of alpha,beta {AS_OPERATOR}"));
    seal(&network, &create(&network));
    let partial = network.line("secret reseal shared/s/00 --prefix -o json");
    assert_eq!((partial.code, &partial.json()["rewritten"], &partial.json()["skipped"]), (1, &json!(9), &json!(1)));
    let unsealed = network.line(&format!("account unseal shared/s/ {AS_OPERATOR}"));
    assert_contains(unsealed.stderr, "whoever runs a replica can then read the new values");
    assert_eq!(network.succeed("get shared/s/001")["value"], "old");
}

#[test]
#[ignore = "a long scenario"]
fn r38_an_arbiter_checks_one_revealed_value_against_a_receipt() {
    let (network, _) = sealed_network(None);
    network.succeed("put shared/s/a hidden-1 --receipt first");
    network.succeed("put shared/s/b hidden-2");
    assert_eq!(network.line("get shared/s/ --prefix --receipt both").code, 0);
    let value_key = network.succeed("secret reveal both shared/s/b")["value_key"].as_str().unwrap().to_owned();
    network.shell().fail(&format!("secret reveal both shared/s/b {AS_BETA}"), 3, "NoSecret");
    network.shell().fail("secret reveal first shared/s/b", 1, "Invalid");

    let verify = |file: &str| network.line(&format!("receipt verify {file} --genesis net/genesis.toml --value-key {value_key}"));
    let shown = verify("both");
    assert_eq!((shown.code, shown.text().lines().last()), (0, Some(r#"revealed: "shared/s/b" = "hidden-2""#)));
    assert!(!shown.text().contains("hidden-1"));
    assert_eq!(verify("first").code, 1);
}
