//! A network that organisations founded in a key ceremony, with the formats that release 0.1.2 added.

use super::{Stored, includes};
use pbft_localnet::Process;
use pbft_tests::{MAX_WAIT, eventually, free_port, pbft_gateway};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

/// gRPC's status code for a call that may be retried.
const UNAVAILABLE: u32 = 14;

/// The releases whose archives have this network, each with the version of its store.
const RELEASES: [(&str, u32); 2] = [("d2c7fe8", 3), ("d33dcdb", 4)];

/// Calls a gateway's JSON API, and returns the body of the response.
fn call(gateway: SocketAddr, path: &str, token: Option<&str>, request: &Value) -> Value {
    let body = request.to_string();
    let login = token.map(|token| format!("authorization: {token}\r\n")).unwrap_or_default();
    let mut stream = TcpStream::connect(gateway).unwrap();
    stream.set_read_timeout(Some(MAX_WAIT)).unwrap();
    write!(stream, "POST /v3/{path} HTTP/1.0\r\nhost: {gateway}\r\n{login}content-length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn the_cards_the_cluster_file_and_the_proposal_read_as_they_did() {
    for (release, _) in RELEASES {
        let stored = Stored::unpack(release, "organisations");
        stored.assert_output("ceremony show cluster.toml", "cluster");
        stored.assert_output("proposal show policy.toml --genesis net/genesis.toml", "proposal");

        stored.pbft("ceremony combine alpha.card beta.card gamma.card delta.card --open --output new.toml");
        let read = |name| fs::read_to_string(stored.folder.join(name)).unwrap().parse::<toml::Table>().unwrap();
        assert_eq!(read("new.toml")["cards"], read("cluster.toml")["cards"]);
    }
}

#[test]
fn the_journals_verify_and_depend_on_their_recorded_end_and_chunk_files() {
    for (release, _) in RELEASES {
        let stored = Stored::unpack(release, "organisations");
        for id in 0..4 {
            stored.assert_output(&format!("journal verify net/replica-{id}"), &format!("journal-replica-{id}"));
        }
        stored.assert_exit("pbft journal dump net/replica-0", 0, "fast_path");

        fs::remove_file(stored.folder.join("net/replica-0/data/end-of-journal")).unwrap();
        stored.assert_exit("pbft journal verify net/replica-0", 1, "end-of-journal");
        fs::remove_dir_all(stored.folder.join("net/replica-1/data/chunks")).unwrap();
        stored.assert_exit("pbft journal verify net/replica-1", 1, "chunk");
    }
}

#[test]
fn the_backups_in_a_file_a_directory_and_both_repositories_hold_what_they_did() {
    for (release, _) in RELEASES {
        let stored = Stored::unpack(release, "organisations");
        for backup in ["file", "directory", "plain"] {
            stored.assert_output(&format!("snapshot verify {backup} --genesis net/genesis.toml"), backup);
        }
        for repository in ["plain", "encrypted"] {
            stored.assert_output(&format!("backup list {repository}"), &format!("list-{repository}"));
        }
        stored.pbft("backup fetch encrypted --identity backup.key --output fetched");
        stored.assert_output("snapshot verify fetched --genesis fetched/genesis.toml", "encrypted");
        stored.assert_output("ceremony show fetched/cluster.toml", "cluster");
    }
}

#[test]
fn r16_the_grant_gives_its_volume_a_journal() {
    for (release, _) in RELEASES {
        let stored = Stored::unpack(release, "organisations");
        assert!(!stored.folder.join("volume/data").exists());
        stored.pbft("volume prepare --home volume");
        assert_eq!(stored.pbft("journal verify volume")["records"], 0);
    }
}

#[test]
fn r28_the_homes_keep_their_accounts_authors_lease_and_pending_changes() {
    for (release, store_version) in RELEASES {
        let stored = Stored::unpack(release, "organisations");
        let _replicas = stored.start();
        stored.assert_entries();
        assert_eq!(stored.pbft("get alpha/large")["value"], "large".repeat(8000));
        let members = stored.pbft("member list");
        assert_eq!(members["configuration"], stored.expected("members")["configuration"]);
        assert_eq!(members["service_version"], store_version);
        assert_eq!(members["protocol_version"], 2);
        assert_eq!(members["replicas"][3]["organisation"], "delta");
        stored.assert_output("account list", "accounts");
        for (key, name) in [("rules/fee", "fee"), ("beta/tea", "tea")] {
            let history = stored.pbft(&format!("history {key}"));
            assert!(includes(&history["versions"], &stored.expected(name)["versions"]), "{history}");
        }

        let joint = &stored.expected("joint")["joint_writes"][0];
        let id = joint["id"].as_str().unwrap();
        let digest = joint["digest"].as_str().unwrap();
        stored.pbft(&format!("joint approve {id} {digest} --home net/client-2"));
        assert_eq!(stored.pbft("get rules/fee")["value"], "6");

        stored.pbft(&format!("lease revoke {}", stored.expected("lease")["lease"].as_str().unwrap()));
        assert_eq!(stored.pbft("range alpha/held --from-key")["kvs"][0]["key"], "alpha/large", "the key of the lease is gone");

        // The operator signs this request with its OpenSSH key.
        stored.pbft("proposal submit policy.toml --home net/operator");
        assert_eq!(stored.pbft("account show beta")["account"]["usage"]["quota_bytes"], 32 << 20);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r28_a_user_keeps_its_password_and_its_role() {
    for (release, _) in RELEASES {
        let stored = Stored::unpack(release, "organisations");
        let _replicas = stored.start();
        stored.assert_entries();
        let address = free_port();
        let home = stored.folder.join("net/client-1");
        let mut command = pbft_gateway();
        command.args(["--listen", &address.to_string(), "--home"]).arg(&home);
        let _gateway = Process::spawn(&mut command, home.join("log")).unwrap();
        eventually("the gateway listens", async || TcpStream::connect(address).ok()).await;

        let credentials = json!({ "name": "till", "password": "till-password" });
        let login = eventually("the gateway reaches the replicas", async || {
            let response = call(address, "auth/authenticate", None, &credentials);
            (response["code"] != UNAVAILABLE).then_some(response)
        })
        .await;
        let get = |key| call(address, "kv/range", login["token"].as_str(), &json!({ "key": key }));
        // In base64: "beta/tea" is "green", and "rules/fee" is outside the role.
        assert_eq!(get("YmV0YS90ZWE=")["kvs"][0]["value"], "Z3JlZW4=", "{login}");
        assert_eq!(get("cnVsZXMvZmVl")["message"], "etcdserver: permission denied");
    }
}
