//! A network with founders' accounts, and the other formats that release 0.1.3 added.

use super::Stored;
use pbft_message::{Board, BoardContext, Chain, Genesis, Posting, Revisions, codec};
use serde_json::{Value, json};
use std::fs;
use std::sync::Arc;

fn unpack() -> Stored {
    Stored::unpack("d33dcdb", "founders")
}

#[track_caller]
fn assert_refused(stored: &Stored, arguments: &str, client: usize, error: &str) {
    stored.assert_exit(&format!("pbft {arguments} --home net/client-{client} --timeout 90s -o json"), 4, error);
}

#[test]
fn the_cluster_file_journals_backup_receipt_and_proposal_read_as_they_did() {
    let stored = unpack();
    stored.assert_output("ceremony show cluster.toml", "cluster");
    for id in 0..4 {
        stored.assert_output(&format!("journal verify net/replica-{id}"), &format!("journal-replica-{id}"));
    }
    stored.assert_output("snapshot verify backup.snapshot --genesis net/genesis.toml", "backup");
    stored.assert_output("receipt verify log.receipt --genesis net/genesis.toml", "receipt");
    stored.assert_output("proposal show policy.toml --genesis net/genesis.toml", "proposal");
}

#[test]
fn r35_each_zone_keeps_its_floor_and_its_history_with_authors_and_times() {
    let stored = unpack();
    let _replicas = stored.start();
    stored.assert_output("history beta/tea --home net/client-1", "tea");
    stored.assert_output("history shared/log/1", "first");
    stored.assert_output("history shared/log/2", "second");

    let history = stored.pbft("history alpha/large");
    let revisions: Vec<&Value> = history["versions"].as_array().unwrap().iter().map(|version| &version["revision"]).collect();
    assert_eq!(json!({ "compacted": history["compacted"], "revisions": revisions }), stored.expected("large"));
    assert_refused(&stored, "get alpha/large --rev 7", 0, "Compacted");
    assert_eq!(stored.pbft("get alpha/large --rev 8")["value"], "0".repeat(999_999) + "3");
    assert_eq!(stored.pbft("get beta/tea --rev 3 --home net/client-1")["value"], "green");
}

#[test]
fn r28_the_accounts_the_append_only_range_and_the_suspension_stay_in_force() {
    let stored = unpack();
    let replicas = stored.start();
    stored.assert_output("account list", "accounts");
    assert_refused(&stored, "get beta/tea", 0, "PermissionDenied");
    assert_refused(&stored, "put shared/log/1 unpaid", 0, "PermissionDenied");
    assert_eq!(stored.pbft("put shared/log/3 new")["revision"], 14);

    stored.assert_output("client list --home net/operator", "clients");
    stored.assert_output("account show delta --home net/operator", "delta");
    assert_refused(&stored, "get delta/key", 3, "ConnectionRefused");
    for replica in replicas {
        assert!(!replica.log().contains("damaged_postings"), "{}", replica.log());
    }
}

/// A running replica drops a posting after a week, so this test reads the files as of the time when they were written.
#[test]
fn r36_the_posted_proposal_keeps_its_approvals() {
    let stored = unpack();
    let genesis: Genesis = toml::from_str(&fs::read_to_string(stored.folder.join("net/genesis.toml")).unwrap()).unwrap();
    let chain = Chain::new(Arc::new(genesis));
    let expected = &stored.expected("posted")["proposals"][0];
    for id in 0..4 {
        let file = fs::read(stored.folder.join(format!("net/replica-{id}/data/postings"))).unwrap();
        let postings: Vec<Posting> = codec::decode(file.strip_prefix(b"pbft postings 1\n").unwrap()).unwrap();
        let context =
            BoardContext { configuration: chain.head(), revisions: Revisions { policy: 3, clients: 0 }, now: postings[0].time };
        let mut board = Board::default();
        board.merge(postings, &context);
        let pending = Vec::from_iter(board.pending(&context));
        let [(digest, proposal)] = &pending[..] else { panic!("not one proposal: {pending:?}") };
        assert_eq!(digest.to_string(), expected["digest"]);
        let signers = Vec::from_iter(proposal.approvals.iter().map(|approval| json!(approval.operator)));
        assert_eq!(signers.len(), 2);
        assert!(expected["signed_by"].as_array().unwrap().iter().all(|signer| signers.contains(signer)), "{signers:?}");
    }
}
