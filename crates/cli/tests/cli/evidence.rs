//! Tests `pbft evidence`: lists, exports and verifies offline the evidence against a real Byzantine replica.

use crate::harness::{Network, assert_error, eventually, path, pbft_json};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn two_proposals(item: &Value) -> bool {
    item["kind"] == "two_pre_prepares"
}

#[test]
fn r17_an_equivocating_primary_is_proven_guilty_with_the_genesis_alone() {
    let mut network = Network::start(Some("equivocate"));
    assert_eq!(network.json(&["put", "a", "1", "--timeout", "30s"]).0, 0, "the cluster must survive the equivocation");
    let items = network.wait_for_evidence();
    let proof = items.iter().find(|item| two_proposals(item)).unwrap();
    for item in &items {
        // The liar also votes for both batches, and omits one from its view change. Timing decides which of these are seen.
        let kinds = ["two_pre_prepares", "two_prepares", "two_commits", "hidden_prepared"];
        assert!(kinds.contains(&item["kind"].as_str().unwrap()), "{item}");
        assert_eq!(item["accused"], 0);
        assert!(item["view"].is_u64() && item["sequence"].is_u64() && item["id"].is_string(), "{item}");
    }
    let file = proof["file"].as_str().unwrap();
    let genesis = network.genesis();
    let verify = |file: &str| pbft_json(&["evidence", "verify", file, "--genesis", path(&genesis)]);
    let (code, valid) = verify(file);
    assert_eq!((code, &valid["ok"], &valid["accused"], &valid["kind"]), (0, &json!(true), &json!(0), &json!("two_pre_prepares")));

    let exported = network.client().join("proof.evidence");
    let id = proof["id"].as_str().unwrap();
    let (code, export) = network.json(&["evidence", "export", &id[..12].to_uppercase(), path(&exported)]);
    assert_eq!((code, &export["id"], &export["kind"]), (0, &proof["id"], &json!("two_pre_prepares")), "{export}");
    let (code, valid) = verify(path(&exported));
    assert_eq!((code, &valid["ok"], &valid["cluster_id"]), (0, &json!(true), &export["cluster_id"]));
    assert_eq!(network.json(&["evidence", "export", id, path(&exported)]).0, 0, "the same proof is replaced");
    for file in [Path::new(file), &exported] {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    let (other, contents) = (network.folder().join("other.evidence"), b"pbft evidence 1\nanother proof");
    std::fs::write(&other, contents).unwrap();
    assert_error(network.json(&["evidence", "export", id, path(&other)]), 6, "Exists");
    assert_eq!(std::fs::read(&other).unwrap(), contents);
    assert_eq!(network.json(&["evidence", "export", id, path(&exported), "--text"]).0, 0);
    let (mail, text) = (network.folder().join("mail.txt"), std::fs::read_to_string(&exported).unwrap());
    std::fs::write(&mail, format!("See this:\r\n> {}", text.replace('\n', "\r\n> "))).unwrap();
    assert_eq!(verify(path(&mail)), (0, valid.clone()));
    assert_eq!(network.json_with_input(&["evidence", "verify", "-"], text.repeat(2).as_bytes()), (0, valid));
    for file in [path(&mail), proof["file"].as_str().unwrap()] {
        let (code, swapped) = network.json(&["receipt", "verify", file]);
        assert!(code == 1 && swapped["reason"].as_str().unwrap().ends_with("use `pbft evidence verify`"), "{swapped}");
    }
    for stream in ["-", "/dev/stdout"] {
        let printed = network.pbft(&["evidence", "export", id, stream]).stdout;
        assert_eq!(printed, std::fs::read(proof["file"].as_str().unwrap()).unwrap(), "{stream}");
    }
    assert_error(network.json(&["evidence", "export", id, path(&network.client().join("keys/signing.key"))]), 6, "Exists");
    assert_error(network.json(&["evidence", "export", "no-such-id", path(&exported)]), 1, "NoSuchEvidence");

    let table = network.pbft(&["evidence", "list", "--output", path(network.folder())]);
    let is_narrow = |line: &str| line.chars().count() <= 100 || line == path(network.folder());
    assert!(table.text().contains("two_pre_prepares") && table.text().lines().all(is_narrow), "{}", table.text());
    for advice in ["pbft member replace 0 --with CARD --post", "pbft member restore 0 --home"] {
        assert!(table.text().contains(advice), "{}", table.text());
    }
    let listed = table.text().lines().find(|line| line.starts_with('│') && line.contains("two_pre_prepares")).unwrap();
    let short_id = listed.split_whitespace().nth(1).unwrap();
    assert_eq!(
        network.json(&["evidence", "export", short_id, path(&network.folder().join("short"))]).1["kind"],
        "two_pre_prepares"
    );
    for home in [network.client(), network.home(1)] {
        let names_it = || network.json(&["status", "--home", path(&home)]).1["proven_faulty"] == json!([0]);
        eventually("status to name the liar", || names_it().then_some(()));
    }
    eventually("the table to name the liar", || {
        network.pbft(&["status"]).text().contains("replica 0 is proven to have lied").then_some(())
    });

    // Replicas may hold different proofs of the same offence, but each offence is listed once.
    let lies: std::collections::BTreeSet<_> = items.iter().map(|item| (item["kind"].to_string(), item["view"].as_u64())).collect();
    assert_eq!(lies.len(), items.len());

    for replica in [2, 3] {
        network.kill(replica);
    }
    let (code, found) = network.json(&["evidence", "list", "--timeout", "5s"]);
    assert_eq!(code, 0, "without a quorum: {found}");
    assert!(found.as_array().unwrap().len() >= items.len(), "another lie may have been proven since: {found}");
    for replica in [0, 1] {
        network.kill(replica);
    }
    assert_error(network.json(&["evidence", "list", "--timeout", "1s"]), 5, "NoQuorum");

    let forged = network.client().join("forged.evidence");
    let mut bytes = std::fs::read(file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&forged, bytes).unwrap();
    let (code, invalid) = verify(path(&forged));
    assert_eq!((code, &invalid["ok"], &invalid["accused"]), (1, &json!(false), &json!(0)));
    assert_eq!(invalid["reason"], "a signature does not verify");

    let (code, invalid) = verify(path(&genesis));
    assert_eq!((code, &invalid["ok"], &invalid["accused"]), (1, &json!(false), &Value::Null));
    assert_eq!(verify("no-such-file").0, 6);
}

#[test]
#[ignore = "a long scenario"]
fn r17_the_metric_of_evidence_outlasts_a_change_while_the_liar_is_a_member() {
    let network = Network::start(Some("equivocate"));
    network.succeed("put a 1");
    network.wait_until_all_hold_the_evidence();
    network.succeed("change quota 1GiB --force --home net/operator");
    let is_shown = |page: &String| page.contains("pbft_epoch 1\n") && page.contains("pbft_evidence{accused=\"0\"");
    eventually("the metric in the next epoch", || Some(network.metrics(1)).filter(is_shown));
}
