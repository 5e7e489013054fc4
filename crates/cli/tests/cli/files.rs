//! Tests how commands read and write files: encodings, size limits, drafts, and files that must not be replaced.

use crate::harness::{Outcome, assert_error, command, path, pbft, pbft_json};
use crate::offline::{error, public_keys, testnet};
use serde_json::json;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The text as a Windows editor saves it.
fn windows(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes()
}

fn edit(file: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(file, text.replace(from, to)).unwrap();
}

/// Creates a draft with four replicas and nobody else.
fn draft(folder: &Path, name: &str) -> PathBuf {
    let draft = folder.join(name);
    for id in 0..4 {
        let keys = public_keys(folder, &format!("replica-{id}"));
        assert_eq!(pbft(&["genesis", "add", path(&draft), "replica", path(&keys)]).code, 0);
    }
    draft
}

#[test]
fn no_command_replaces_a_file_of_another_kind() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("replica-0");
    let keys = public_keys(folder.path(), "new");
    for victim in ["keys/signing.key", "config.toml", "genesis.toml", "data/journal-00000001.log"].map(|name| home.join(name)) {
        let (before, file) = (fs::read(&victim).unwrap(), path(&victim));
        assert_error(pbft_json(&["snapshot", "save", path(&home), file]), 6, "Exists");
        assert_error(pbft_json(&["bench", "--sweep", "--plot", file]), 6, "Exists");
        assert_error(pbft_json(&["genesis", "finalise", path(&home.join("genesis.toml")), file]), 6, "Exists");
        assert_eq!(error(&["genesis", "add", file, "client", path(&keys)]).0, 3);
        assert!(fs::read(&victim).unwrap() == before, "{file}");
    }
    let own = home.join("data/snapshot-00000000000000000064.bin");
    assert_error(pbft_json(&["snapshot", "save", path(&home), path(&own)]), 6, "Exists");

    let backups = tempfile::tempdir().unwrap();
    assert_ne!(pbft(&["snapshot", "save", path(folder.path()), path(&backups.path().join("backup"))]).code, 0);
    assert_eq!(fs::read_dir(backups.path()).unwrap().count(), 0, "a failed command leaves nothing");
}

#[test]
fn oversized_and_endless_inputs_are_refused_with_their_limit() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("client-0");
    for (arguments, code, limit) in [
        (&["put", "k", "-"][..], 4, "8 MiB"),
        (&["put", "k", "-", "--value-base64"], 4, "32 MiB"),
        (&["txn", "-"], 4, "32 MiB"),
        (&["client", "add", "-"], 3, "64 KiB"),
        (&["evidence", "verify", "/dev/zero"], 1, "96 MiB"),
    ] {
        let output =
            command().args(arguments).args(["--home", path(&home), "-o", "json"]).stdin(File::open("/dev/zero").unwrap()).output();
        let outcome = Outcome::from(output.unwrap());
        assert!(outcome.code == code && outcome.text().contains(limit), "{arguments:?}: {outcome:?}");
    }
    for (name, limit) in [("keys/signing.key", "64 KiB"), ("config.toml", "1 MiB"), ("genesis.toml", "256 MiB")] {
        File::options().write(true).open(home.join(name)).unwrap().set_len(2 << 30).unwrap();
        let (code, _, message) = error(&["get", "a", "--home", path(&home)]);
        assert!(code == 3 && message.contains(name) && message.contains(limit), "{message}");
    }
}

#[test]
fn public_keys_are_read_back_in_every_form_in_which_they_are_printed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let file = public_keys(folder, "home");
    let (toml, home) = (fs::read_to_string(&file).unwrap(), folder.join("home"));
    assert_eq!(pbft(&["key", "show", "--home", path(&home)]).text(), toml);
    let shown = pbft(&["key", "show", "--home", path(&home), "-o", "json"]);
    let key = shown.json()["signing_key"].as_str().unwrap().to_owned();
    let draft = folder.join("draft.toml");
    let arguments = ["genesis", "add", path(&draft), "client", path(&file)];
    let draft_from = |bytes: Vec<u8>| {
        fs::write(&file, bytes).unwrap();
        fs::write(&draft, "").unwrap();
        assert_eq!(pbft_json(&arguments), (0, json!({ "ok": true, "number": 0 })));
        fs::read_to_string(&draft).unwrap()
    };
    let expected = draft_from(toml.clone().into());
    assert!(expected.contains(&toml));
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let from_powershell = utf16(&format!("\u{feff}{toml}"));
    let in_capitals = toml.replace(&key, &key.to_uppercase()).into();
    for bytes in [windows(&toml), windows(shown.text()), shown.stdout, in_capitals, from_powershell] {
        assert_eq!(draft_from(bytes), expected);
    }

    fs::write(&file, utf16(&toml)).unwrap();
    let (code, _, message) = error(&arguments);
    assert!(code == 3 && message.contains(path(&file)) && message.contains("save the file as UTF-8"), "{message}");

    let secret = fs::read_to_string(home.join("keys/signing.key")).unwrap();
    fs::write(&file, format!("signing_key = \"{}\"", secret.trim())).unwrap();
    let (code, _, message) = error(&arguments);
    assert!(code == 3 && message.contains("holds a secret key") && !message.contains(secret.trim()), "{message}");
}

#[test]
fn a_draft_keeps_its_comments_and_a_finalised_genesis_stays_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    // A draft may have the name of a genesis.
    let draft = draft(folder, "genesis.toml");
    edit(&draft, "max_value_bytes = 1048576", "# Agreed by phone.\nmax_value_bytes = \"512KiB\" # for now");
    let before = fs::read_to_string(&draft).unwrap();
    let (client, late) = (public_keys(folder, "client"), public_keys(folder, "late"));
    assert_eq!(pbft(&["genesis", "add", path(&draft), "client", path(&client)]).code, 0);
    let added = format!("{}\n[[clients]]\n{}", before.replace("clients = []\n", ""), fs::read_to_string(&client).unwrap());
    assert_eq!(fs::read_to_string(&draft).unwrap(), added);

    let genesis = folder.join("final.toml");
    assert_eq!(pbft(&["genesis", "finalize", path(&draft), path(&genesis), "--open"]).code, 0);
    assert!(fs::read_to_string(&genesis).unwrap().contains("max_value_bytes = 524288\n"));
    for finalised in [genesis, testnet(folder).join("genesis.toml")] {
        let before = fs::read(&finalised).unwrap();
        assert_error(pbft_json(&["genesis", "add", path(&finalised), "client", path(&late)]), 3, "Finalised");
        assert_eq!(fs::read(&finalised).unwrap(), before);
    }
}

#[test]
fn finalise_refuses_what_a_start_would_and_warns_of_an_unusable_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (draft, genesis) = (draft(folder, "draft.toml"), folder.join("genesis.toml"));
    let finalise = ["genesis", "finalise", path(&draft), path(&genesis), "--open"];
    edit(&draft, "\"kv\"", "\"KV\"");
    let (code, _, message) = error(&finalise);
    assert!(code == 3 && message.contains("write name = \"kv\"") && !genesis.exists(), "{message}");

    edit(&draft, "operators = []", "# no operators");
    let (_, _, message) = error(&finalise);
    assert!(message.ends_with("missing field `operators`"), "{message}");
    edit(&draft, "# no operators", "operators = []");

    edit(&draft, "\"KV\"", "\"ledger\"");
    edit(&draft, "\"cluster\"", "\"\"");
    let made = pbft(&finalise);
    assert!(made.stderr.contains("the cluster's name is empty"), "{made:?}");
    assert!(
        made.code == 0 && made.stderr.contains("no clients and no operators") && made.stderr.contains("\"ledger\""),
        "{made:?}"
    );

    let keys = folder.join("development.json");
    fs::write(&keys, pbft(&["keygen", "--development", "3", "--output", path(&folder.join("dev")), "-o", "json"]).stdout).unwrap();
    assert_eq!(pbft(&["genesis", "add", path(&draft), "client", path(&keys)]).code, 0);
    assert_error(pbft_json(&finalise), 3, "DevelopmentKey");
}

#[test]
fn adding_to_a_valid_genesis_that_is_not_marked_as_a_draft_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let add = |file: &Path, name| pbft(&["genesis", "add", path(file), "client", path(&public_keys(folder, name))]);
    let marked = add(&draft(folder, "marked.toml"), "first");
    assert_eq!((marked.code, marked.stderr.as_str()), (0, ""));

    let unmarked = folder.join("prod-genesis.toml");
    fs::copy(testnet(folder).join("genesis.toml"), &unmarked).unwrap();
    let before = fs::read(&unmarked).unwrap();
    let refused = add(&unmarked, "second");
    assert!(refused.code == 3 && refused.stderr.contains("add to a copy named draft.toml"), "{refused:?}");
    assert_eq!(fs::read(&unmarked).unwrap(), before);

    let copy = folder.join("draft.toml");
    fs::copy(&unmarked, &copy).unwrap();
    let added = add(&copy, "third");
    assert_eq!((added.code, added.stderr.as_str()), (0, ""));
}

#[test]
fn a_backup_is_not_written_to_a_data_directory() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("replica-0");
    let (batches, link) = (home.join("data/restored-batches.bin"), folder.path().join("link"));
    fs::write(&batches, "PBFTSNAP").unwrap();
    symlink(&batches, &link).unwrap();
    let assert_refused = |file: &Path| {
        let (code, _, message) = error(&["snapshot", "save", path(&home), path(file)]);
        assert!(code == 6 && message.contains("in a replica's data directory"), "{message}");
    };
    for file in [&batches, &link, &home.join("data/new")] {
        assert_refused(file);
    }
    fs::remove_file(home.join("data/journal-00000001.log")).unwrap();
    assert_refused(&batches);
}

#[test]
fn a_backup_is_not_written_to_a_stream() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("replica-0");
    let fifo = folder.path().join("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    let redirected = File::create(folder.path().join("out")).unwrap();
    for (file, stdout) in [(path(&fifo), Stdio::piped()), ("/dev/stdout", Stdio::piped()), ("/dev/stdout", redirected.into())] {
        let outcome = Outcome::from(command().args(["snapshot", "save", path(&home), file]).stdout(stdout).output().unwrap());
        assert!(outcome.code == 6 && outcome.stderr.contains("must be a regular file"), "{file}: {outcome:?}");
    }
}

#[test]
fn a_newline_in_a_path_is_escaped_in_success_messages() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("a\nb");
    fs::create_dir(&folder).unwrap();
    let (home, network, draft) = (folder.join("home"), folder.join("net"), folder.join("draft.toml"));
    let keys = public_keys(&folder, "client");
    for arguments in [
        &["keygen", "--output", path(&home)][..],
        &["testnet", "--replicas", "4", "--output", path(&network)],
        &["key", "rotate-transport", "--home", path(&network.join("client-0"))],
        &["genesis", "add", path(&draft), "client", path(&keys)],
    ] {
        let outcome = pbft(arguments);
        let printed = [outcome.text(), &outcome.stderr].concat();
        assert!(outcome.code == 0 && printed.contains(r"a\nb") && !printed.contains("a\nb"), "{outcome:?}");
    }
}
