//! Tests that a home sends no value that a seal it remembers would have hidden (R38).

use super::{AS_BETA, AS_OPERATOR, assert_journals_hold_only, create, seal, sealed_network, share_with_beta, with_store};
use crate::gateway::http::{Gateway, base64};
use crate::harness::assert_contains;
use pbft_kv::{Election, Error, Lease, SealError};
use serde_json::json;
use std::fs;
use std::os::unix::fs::symlink;

const RANGE: &str = r#"the keys that begin with "shared/s/""#;

#[test]
#[ignore = "a long scenario"]
fn r38_no_value_leaves_for_an_unsealed_range_until_the_owner_lifts_the_seal() {
    let (mut network, secret) = sealed_network(None);
    let shell = network.shell();
    let running = Gateway::start(&network, "net/client-0", &[]);
    running.put("shared/s/a", "hidden-1");
    // Beta holds the secret, but never sees the seal.
    share_with_beta(&network, &secret);
    network.succeed(&format!("account unseal shared/s/ {AS_OPERATOR}"));

    assert_eq!(network.succeed("secret list")["unsealed_values"], json!({ secret.clone(): 1 }));

    shell.write("txn.json", json!({ "failure": [{ "op": "put", "key": "shared/s/b", "value": "hidden-2" }] }).to_string());
    for line in [
        "put shared/s/b hidden-3",
        "put shared/s/a hidden-4 --ignore-lease",
        "cas shared/s/a x --expect-value hidden-1",
        "get shared/ --prefix --sort-by value",
        "txn txn.json",
        "joint propose txn.json",
        "put shared/s/b hidden-5 --home net/client-1",
    ] {
        assert_contains(shell.fail(line, 4, "SealChanged"), RANGE);
    }
    let put = json!({ "key": base64("shared/s/b"), "value": base64("hidden-6") });
    for gateway in [&running, &Gateway::start(&network, "net/client-0", &[])] {
        assert_contains(gateway.error("kv/put", &put), "pbft secret lift");
        gateway.put("shared/open", "visible");
    }
    with_store(&network, async |store| {
        let lease = Lease::grant(&store, 60).await.unwrap();
        let refusal = Election::new(&store, "shared/s/leader").campaign(lease, "hidden-7").await.err();
        assert!(matches!(refusal, Some(Error::Seal(SealError::Disputed { .. }))), "{refusal:?}");
    });
    network.redirect("keygen --output joined --join net/client-0", "joined.toml");
    assert_eq!(shell.read("joined/seals"), shell.read("net/client-0/seals"));

    // A damaged record might have held any range.
    let record = shell.read("net/client-0/seals");
    shell.write("net/client-0/seals", &record[..40]);
    shell.fail("put shared/open hidden-8", 3, "SealsFile");
    assert_eq!(network.succeed("get shared/s/a")["value"], "hidden-1");
    shell.write("net/client-0/seals", record);

    // Not even root can create a directory in place of a broken link.
    symlink("missing/folder", shell.path("net/client-1/state")).unwrap();
    fs::remove_file(shell.path("net/client-1/seals")).unwrap();
    shell.write("net/client-1/config.toml", format!("state_directory = \"state\"\n{}", shell.read("net/client-1/config.toml")));
    shell.fail(&format!("put shared/s/b hidden-9 {AS_BETA}"), 4, "SealChanged");
    assert_contains(network.line(&format!("secret lift shared/s/ {AS_BETA}")).stderr, "cannot save the seals");

    shell.fail("secret lift shared/other/", 1, "NothingToLift");
    assert_eq!(network.succeed("secret lift shared/s/")["lifted"][0]["start"]["key"], "shared/s/");
    running.put("shared/s/b", "plain");
    assert_eq!(network.succeed("get shared/s/b --as-stored")["value"], "plain");
    assert_journals_hold_only(&mut network, "visible");
}

#[test]
#[ignore = "a long scenario"]
fn r38_a_home_follows_a_rotation_to_a_new_secret_but_not_one_back() {
    let (network, first) = sealed_network(None);
    let sealed_with = || network.succeed("get shared/s/a --as-stored")["sealed_with"].clone();
    network.succeed("put shared/s/a hidden-1");
    let second = create(&network);
    seal(&network, &second);
    network.succeed("put shared/s/a hidden-2");
    assert_eq!(sealed_with(), second);

    network.succeed(&format!("account seal shared/s/ --secret {first} --reuse-secret --contact alpha --home net/operator"));
    network.shell().fail("put shared/s/a hidden-3", 4, "SealChanged");
    network.succeed("secret lift shared/s/");
    network.succeed("put shared/s/a hidden-3");
    assert_eq!(sealed_with(), first);
}
