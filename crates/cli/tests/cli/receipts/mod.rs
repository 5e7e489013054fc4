//! Tests `--receipt` and `pbft receipt verify` against real replicas (R27).

mod vectors;

use crate::harness::{Network, assert_error, path};
use pbft_message::{Blobs, Receipt};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

fn repository_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name)
}

/// Runs the verifier that shares no code with `pbft`, and returns its exit code and output.
pub fn python_verifier(arguments: &[&str]) -> (i32, String) {
    let output = Command::new("python3").arg(repository_file("deploy/verify_receipt.py")).args(arguments).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn verify(network: &Network, arguments: &str) -> (i32, Value) {
    let outcome = network.line(&format!("receipt verify {arguments} --genesis net/genesis.toml -o json"));
    (outcome.code, outcome.json())
}

/// Runs a command with `--receipt`, and returns its exit code and the receipt's request and outcome.
#[track_caller]
fn prove(network: &Network, command: &str) -> (i32, String) {
    let (name, arguments) =
        command.split_once(" -- ").map_or((command, String::new()), |(name, rest)| (name, format!(" -- {rest}")));
    let _ = fs::remove_file(network.folder().join("receipt"));
    let outcome = network.line(&format!("{name} --receipt receipt{arguments}"));
    let (code, proven) = verify(network, "receipt");
    assert_eq!(code, 0, "{outcome:?} {proven}");
    let operation = &proven["receipts"][0]["operations"][0];
    (outcome.code, format!("{} -> {}", operation["request"].as_str().unwrap(), operation["outcome"].as_str().unwrap()))
}

#[test]
fn r27_every_key_value_command_gives_a_true_receipt_despite_a_liar() {
    let network = Network::start(Some("wrong-replier"));
    fs::write(network.folder().join("txn.json"), r#"{"success": [{"op": "delete", "key": "b"}]}"#).unwrap();
    for (command, code, proven) in [
        ("get a", 1, r#"get "a" -> the key did not exist at revision 1"#),
        ("put a 1\n\x1b", 0, r#"put "a" = "1\n\u{1b}" -> written at revision 2"#),
        ("put a 2 --prev-kv", 0, r#"put "a" = "2" -> written at revision 3"#),
        ("get a", 0, r#"get "a" -> "a" = "2" at revision 3"#),
        ("cas b 3 --expect-absent", 0, r#"put "b" = "3" if it does not exist -> written at revision 4"#),
        ("range --from-key", 0, r#"get all keys -> ["a" = "2"; "b" = "3"]; the store was at revision 4"#),
        ("get b --prefix", 0, r#"get the keys that begin with "b" -> ["b" = "3"]; the store was at revision 4"#),
        (
            "txn txn.json",
            0,
            r#"if [] then [delete "b"] else [] -> the comparisons held: [1 deleted; the store was then at revision 5]"#,
        ),
        ("delete a", 0, r#"delete "a" -> 1 deleted; the store was then at revision 6"#),
        ("compact 3", 0, "discard the history before revision 3 -> done; the store was then at revision 6"),
        ("lease list", 0, "list the leases -> []"),
    ] {
        assert_eq!(prove(&network, command), (code, proven.to_owned()));
    }
    let (code, refused) = prove(&network, "lease revoke 5");
    assert!(code == 4 && refused.starts_with("revoke lease 0000000000000005 -> refused, with no effect"), "{refused}");
    let (code, holder) = prove(&network, "lock job -- true");
    assert!(code == 0 && holder.contains(r#"by create_revision ascending, at most 1 -> ["job/"#), "{holder}");
    assert_eq!(network.line("lease keep-alive 5 --receipt receipt").code, 2);

    let first = network.succeed("put c 4");
    let again = prove(&network, &format!("put c 4 --timestamp {}", first["timestamp"]));
    assert_eq!(again.1, format!(r#"put "c" = "4" -> written at revision {}"#, first["revision"]));
    let signers = &verify(&network, "receipt").1["receipts"][0]["signers"];
    assert!(signers.as_array().is_some_and(|all| all.len() == 2 && !all.contains(&json!(0))), "{signers}");

    assert_error(network.json(&["put", "d", "5", "--receipt", network.genesis().to_str().unwrap()]), 6, "Exists");
    let shell = network.shell();
    let earlier = shell.read("receipt");
    for command in ["put d 5", "get c --prefix", "lock d"] {
        shell.fail(&format!("{command} --receipt receipt"), 6, "Exists");
    }
    assert_eq!(shell.read("receipt"), earlier);
    shell.write("empty", "");
    network.succeed("get c --receipt empty");
    for file in ["receipt", "empty"] {
        assert_eq!(shell.path(file).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    assert_eq!(network.line("put d 5 --receipt -").code, 2);
    assert_eq!(network.line("get d").code, 1, "nothing is sent if the receipt cannot be saved");
}

#[test]
fn r27_a_receipt_verifies_offline_after_mail_and_independently_and_across_epochs() {
    let mut network = Network::start(None);
    let put = network.succeed("put colour blue --receipt old");
    // These bytes are also those of a deletion's result.
    network.succeed("lease list --receipt leases");
    let leases = &verify(&network, "leases").1["receipts"][0]["operations"][0]["result"];
    assert_eq!(leases, &json!({ "op": "leases", "revision": 2, "leases": [] }));
    network.succeed("change parameters max_clients=50 --home net/operator");
    network.succeed("status --wait-stable");
    network.succeed("get colour --receipt new");
    network.kill_all();

    let text = fs::read_to_string(network.folder().join("old")).unwrap();
    let mail = format!("\u{feff}Hello,\r\n> {}", text.replace('\n', "\r\n> "));
    fs::write(network.folder().join("mail"), mail).unwrap();
    let (code, valid) = verify(&network, "mail");
    let proven = &valid["receipts"][0];
    assert_eq!(
        (code, &proven["sequence"], &proven["timestamp"], &proven["epoch"]),
        (0, &put["sequence"], &put["timestamp"], &json!(0))
    );
    assert_eq!(verify(&network, "new --min-epoch 1").1["receipts"][0]["epoch"], 1);
    let refused = |reason: &str| (1, json!({ "ok": false, "reason": reason, "receipts": [] }));
    assert_eq!(
        verify(&network, "old --min-epoch 1"),
        refused("the receipt was signed in epoch 0, but at least epoch 1 is required")
    );
    assert_eq!(verify(&network, "net/genesis.toml"), refused("not a receipt: it has no line -----BEGIN PBFT RECEIPT-----"));
    fs::write(network.folder().join("latin-1"), [b"Gr\xfc\xdfe\r\n", text.as_bytes()].concat()).unwrap();
    assert_eq!(verify(&network, "latin-1"), refused("not a receipt: line 1 is not UTF-8 text: save the file as UTF-8"));
    let without_a_line: String = text.split_inclusive('\n').enumerate().filter_map(|(n, line)| (n != 3).then_some(line)).collect();
    fs::write(network.folder().join("torn"), text.clone() + &without_a_line).unwrap();
    assert_eq!(
        verify(&network, "torn"),
        refused(
            "not a receipt: block 2 of 2 is truncated or damaged: copy all lines from BEGIN to END again, or ask for an attachment"
        )
    );
    let swapped = network.line("evidence verify old");
    assert_eq!(swapped.stdout, b"INVALID: not an evidence file: it is a receipt, so use `pbft receipt verify`\n");

    let receipt = Receipt::all_from_text(&text).unwrap().remove(0);
    let forged = Receipt { results: Blobs::new(&[b"red"]), ..receipt.clone() }.to_text();
    fs::write(network.folder().join("two"), text.clone() + &forged).unwrap();
    let mismatch = "does not match this request, sequence number and result in epoch 0";
    assert_eq!(
        verify(&network, "two"),
        refused(&format!("receipt 2 of 2: the signature of replica {} {mismatch}", proven["signers"][0]))
    );

    for (file, expected) in [("old", 0), ("new", 0), ("mail", 0), ("torn", 1), ("two", 1)] {
        let (code, text) = python_verifier(&[path(&network.folder().join(file)), "--genesis", path(&network.genesis())]);
        assert_eq!(code, expected, "{file}: {text}");
    }
}
