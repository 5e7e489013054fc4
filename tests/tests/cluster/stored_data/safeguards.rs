//! A network with store version 6 and protocol version 3, and the other formats that release 0.1.5 added for the store.

use super::Stored;
use pbft_tests::{Network, Plan};

fn unpack() -> Stored {
    Stored::unpack("0.1.5", "safeguards")
}

#[track_caller]
fn assert_refused(stored: &Stored, arguments: &str, client: usize, error: &str) {
    stored.assert_exit(&format!("pbft {arguments} --home net/client-{client} --timeout 90s -o json"), 4, error);
}

#[test]
fn the_cluster_file_journals_backup_proposal_and_receipt_read_as_they_did() {
    let stored = unpack();
    stored.assert_output("ceremony show cluster.toml", "cluster");
    for id in 0..4 {
        stored.assert_output(&format!("journal verify net/replica-{id}"), &format!("journal-replica-{id}"));
    }
    stored.assert_output("snapshot verify backup.snapshot --genesis net/genesis.toml", "backup");
    stored.assert_output("proposal show withdrawn.toml --genesis net/genesis.toml", "proposal");

    stored.assert_output("secret reveal deal.receipt shared/deals/2", "revealed");
    let value_key = stored.expected("revealed")["value_key"].as_str().unwrap().to_owned();
    let verify = format!("receipt verify deal.receipt --genesis net/genesis.toml --value-key {value_key}");
    stored.assert_output(&verify, "deal-receipt");
}

#[test]
fn r38_the_sealed_values_the_remembered_seals_and_the_purge_stay_as_they_were() {
    let stored = unpack();
    let _replicas = stored.start();
    stored.assert_output("get shared/deals/ --prefix", "deals");
    stored.assert_output("history alpha/customer", "customer");
    assert_refused(&stored, "get alpha/customer --rev 4", 0, "Compacted");
    assert_refused(&stored, "put alpha/remembered/1 plain", 0, "SealChanged");
    stored.pbft("put alpha/lifted/1 plain");
}

#[test]
fn r36_the_expulsion_and_the_withdrawals_stay_in_force() {
    let stored = unpack();
    let _replicas = stored.start();
    stored.assert_output("register", "register");
    stored.assert_output("account list", "accounts");
    assert_refused(&stored, "get delta/key", 3, "ConnectionRefused");

    let write = &stored.expected("joint")["joint_writes"][0];
    let [id, digest] = ["id", "digest"].map(|field| write[field].as_str().unwrap());
    for (client, state) in [(2, "pending"), (1, "succeeded")] {
        let approved = stored.pbft(&format!("joint approve {id} {digest} --home net/client-{client}"));
        assert_eq!(approved["joint_write"]["state"], state);
    }

    assert_refused(&stored, "proposal submit withdrawn.toml", 0, "TooFewSignatures");
    assert_eq!(stored.pbft("proposal approve withdrawn.toml --home net/operator-1")["applied"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_etcd_snapshot_keeps_its_keys_and_their_protection() {
    let stored = unpack();
    let target = Network::started(&Plan::of(4)).await;
    let home = target.client_home(0);
    let import = format!("import --snapshot store.db --home {}", home.display());
    let (code, output) = stored.run(&format!("pbft {import} --timeout 90s"));
    assert_eq!(code, 4, "{output}");
    for remedy in ["guard shared/rules/ --threshold 3 --of alpha,beta,gamma", "seal shared/deals/", "revoke default --all"] {
        assert!(output.contains(remedy), "{output}");
    }
    assert_eq!(stored.pbft(&format!("{import} --drop-protection"))["keys"], 2);
    assert_eq!(stored.pbft(&format!("get alpha/customer --home {}", home.display()))["value"], "current");
}
