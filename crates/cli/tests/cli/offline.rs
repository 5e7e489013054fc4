//! Tests the commands that need no cluster, and the errors that occur before a cluster is contacted.

use crate::harness::{Outcome, command, path, pbft};
use serde_json::json;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Creates a test network's files in `folder`, and returns their directory.
pub fn testnet(folder: &Path) -> PathBuf {
    let output = folder.join("net");
    let made = pbft(&["testnet", "--replicas", "4", "--clients", "1", "--output", path(&output)]);
    assert_eq!(made.code, 0, "{made:?}");
    output
}

/// Runs a command that must fail, and returns its exit code, error code and message.
pub fn error(arguments: &[&str]) -> (i32, String, String) {
    let outcome = pbft(&[arguments, &["-o", "json"]].concat());
    let document = outcome.json();
    assert_eq!(document["ok"], false);
    let text = |name: &str| document["error"][name].as_str().unwrap().to_owned();
    assert!(!outcome.stderr.is_empty(), "the error must also be printed to standard error");
    (outcome.code, text("code"), text("message"))
}

#[test]
fn the_old_names_of_flags_are_refused() {
    for (command, flag) in [
        ("testnet", "--quota-bytes"),
        ("change version", "--service"),
        ("change version", "--protocol"),
        ("evidence list", "--output-dir"),
        ("audit", "--export"),
        ("account guard", "--approvals"),
        ("sim", "--time"),
        ("range", "--all"),
    ] {
        let arguments: Vec<&str> = command.split(' ').chain([flag]).collect();
        let (exit_code, _, message) = error(&arguments);
        assert_eq!(exit_code, 2, "{command} {flag}");
        assert!(message.contains(&format!("unexpected argument '{flag}'")), "{command} {flag}: {message}");
    }
}

#[test]
fn testnet_writes_a_genesis_and_all_homes() {
    let folder = tempfile::tempdir().unwrap();
    let output = folder.path().join("net");
    let made =
        pbft(&["testnet", "--replicas", "5", "--clients", "2", "--output", path(&output), "--base-port", "9000", "-o", "json"]);
    let document = made.json();
    assert_eq!((made.code, &document["ok"]), (0, &json!(true)));
    assert_eq!(document["genesis"], path(&output.join("genesis.toml")));
    assert_eq!(document["replicas"].as_array().unwrap().len(), 5);
    assert_eq!(document["clients"], json!([path(&output.join("client-0")), path(&output.join("client-1"))]));
    let config = fs::read_to_string(output.join("replica-4/config.toml")).unwrap();
    assert!(config.contains("listen = \"127.0.0.1:9004\""), "{config}");

    let shown = pbft(&["genesis", "show", "--home", path(&output.join("client-0")), "-o", "json"]).json();
    assert_eq!(shown["cluster_id"], document["cluster_id"]);
    assert_eq!((&shown["n"], &shown["f"], &shown["quorum"]), (&json!(5), &json!(1), &json!(4)));
    assert_eq!((&shown["test_network"], shown["replicas"].as_array().unwrap().len()), (&json!(true), 5));

    let (code, name, _) = error(&["testnet", "--replicas", "5", "--output", path(&output)]);
    assert_eq!((code, name.as_str()), (6, "Exists"), "keys are never overwritten");
    let few = folder.path().join("few");
    let (code, _, message) = error(&["testnet", "--replicas", "3", "--output", path(&few)]);
    assert_eq!(code, 3);
    assert!(message.contains("at least 4"), "{message}");
    assert!(!few.exists());
}

#[test]
fn testnet_can_give_clients_separate_ports() {
    let folder = tempfile::tempdir().unwrap();
    let output = folder.path().join("net");
    let arguments = ["--host", "r{id}.org", "--base-port", "9000", "--client-base-port", "9100", "--client-host", "c{id}.org"];
    let made = pbft(&[&["testnet", "--replicas", "4", "--output", path(&output)], arguments.as_slice()].concat());
    assert_eq!(made.code, 0, "{made:?}");
    let config = fs::read_to_string(output.join("replica-3/config.toml")).unwrap();
    assert!(config.contains("listen = \"0.0.0.0:9003\"") && config.contains("listen_clients = \"0.0.0.0:9103\""), "{config}");
    assert!(config.contains("r2.org:9002") && !config.contains("c2.org"), "{config}");
    let config = fs::read_to_string(output.join("client-0/config.toml")).unwrap();
    assert!(config.contains("c2.org:9102") && !config.contains("r2.org"), "{config}");
}

/// Runs `pbft keygen`, and returns a file with the public keys that it printed.
pub fn public_keys(folder: &Path, name: &str) -> PathBuf {
    let made = pbft(&["keygen", "--output", path(&folder.join(name))]);
    let file = folder.join(format!("{name}.toml"));
    fs::write(&file, made.stdout).unwrap();
    file
}

#[test]
fn a_genesis_is_assembled_from_separately_generated_public_keys() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (draft, genesis) = (folder.join("draft.toml"), folder.join("genesis.toml"));
    let add = |who: &str, keys: &Path| pbft(&["genesis", "add", path(&draft), who, path(keys), "-o", "json"]);
    let replicas: Vec<PathBuf> = (0..4).map(|id| public_keys(folder, &format!("replica-{id}"))).collect();
    for (number, keys) in replicas.iter().enumerate() {
        // Fewer than four replicas cannot form a cluster.
        let (code, _, _) = error(&["genesis", "finalise", path(&draft), path(&genesis)]);
        assert_eq!((code, genesis.exists()), (3, false));
        assert_eq!(add("replica", keys).json(), json!({ "ok": true, "number": number }));
    }
    assert_eq!(add("client", &public_keys(folder, "client")).code, 0);
    assert_eq!(add("operator", &public_keys(folder, "operator")).code, 0);
    let (code, _, message) = error(&["genesis", "add", path(&draft), "client", path(&replicas[1])]);
    assert!(code == 3 && message.contains("is already in") && message.contains("draft.toml"), "{message}");

    let (code, _, message) = error(&["genesis", "finalise", path(&draft), path(&genesis)]);
    assert!(code == 2 && message.contains("give --accounts, or --open") && !genesis.exists(), "{message}");
    let made = pbft(&["genesis", "finalise", path(&draft), path(&genesis), "--open", "-o", "json"]).json();
    let shown = pbft(&["genesis", "show", path(&genesis), "-o", "json"]).json();
    assert_eq!(made, shown);
    assert_eq!((&made["n"], &made["test_network"]), (&json!(4), &json!(false)));
    assert_eq!(made["operators"].as_array().unwrap().len(), 1);
    for (id, keys) in replicas.iter().enumerate() {
        assert!(fs::read_to_string(keys).unwrap().contains(made["replicas"][id]["signing_key"].as_str().unwrap()));
    }
    let (code, name, _) = error(&["genesis", "finalise", path(&draft), path(&genesis), "--accounts"]);
    assert_eq!((code, name.as_str()), (6, "Exists"));
}

#[test]
fn man_pages_and_completions_are_generated() {
    let folder = tempfile::tempdir().unwrap();
    let pages = folder.path().join("man1");
    assert_eq!(pbft(&["man", path(&pages)]).code, 0);
    for (page, words) in
        [("pbft.1", "doctor"), ("pbft-doctor.1", "Exit code 0 if nothing is wrong"), ("pbftd-start.1", "PBFT_LISTEN")]
    {
        let text = fs::read_to_string(pages.join(page)).unwrap();
        assert!(text.contains(words), "{page} does not contain {words}");
    }
    for shell in ["bash", "zsh", "fish"] {
        let made = pbft(&["completions", shell]);
        assert!(made.code == 0 && made.text().contains("doctor"), "{shell}");
        assert!(pbft(&["completions", shell, "pbftd"]).text().contains("healthcheck"), "{shell}");
        assert!(pbft(&["completions", shell, "pbft-gateway"]).text().contains("cert-file"), "{shell}");
    }
}

#[test]
fn keys_are_private_and_never_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("home");
    let made = pbft(&["keygen", "--output", path(&home), "-o", "json"]);
    assert_eq!((made.code, &made.json()["insecure"]), (0, &json!(false)));
    let key = home.join("keys/signing.key");
    assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
    let before = fs::read(&key).unwrap();
    assert_eq!(error(&["keygen", "--output", path(&home)]).0, 6);
    assert_eq!(fs::read(&key).unwrap(), before);
}

#[test]
fn errors_in_a_client_home_are_reported_with_their_location() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("client-0");
    let get = || error(&["get", "a", "--home", path(&home)]);
    let config = home.join("config.toml");
    let good = fs::read_to_string(&config).unwrap();

    fs::write(&config, format!("{good}colour = 1\n")).unwrap();
    let (code, _, message) = get();
    assert!(code == 3 && message.contains("config.toml: line 7, column 1: unknown field `colour`"), "{message}");
    assert_eq!(message.lines().count(), 1, "{message}");
    fs::write(&config, good.replace("127.0.0.1:7102", "127.0.0.1")).unwrap();
    let (code, _, message) = get();
    assert!(code == 3 && message.contains("\"127.0.0.1\" in replicas is not host:port"), "{message}");
    fs::write(&config, "replicas = [\"127.0.0.1:7100\"]").unwrap();
    let (code, _, message) = get();
    assert!(code == 3 && message.contains("lists 1 addresses, the genesis has 4"), "{message}");
    fs::write(&config, &good).unwrap();

    let key = home.join("keys/signing.key");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let (code, _, message) = get();
    assert!(code == 3 && message.contains("mode 0644"), "{message}");
    fs::remove_file(&key).unwrap();
    assert_eq!(get().0, 3);
}

#[test]
fn development_keys_are_for_test_networks_only() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("client-0");
    fs::remove_dir_all(home.join("keys")).unwrap();
    assert_eq!(pbft(&["keygen", "--output", path(&home), "--development", "7"]).code, 0);
    let genesis = home.join("genesis.toml");
    let text = fs::read_to_string(&genesis).unwrap();
    fs::write(&genesis, text.replace("test_network = true", "test_network = false")).unwrap();
    let (code, name, _) = error(&["get", "a", "--home", path(&home)]);
    assert_eq!((code, name.as_str()), (3, "DevelopmentKey"));
}

#[test]
fn without_replicas_there_is_no_quorum() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("client-0");
    // Nothing can listen on port 0.
    let config = fs::read_to_string(home.join("config.toml")).unwrap();
    let nowhere = (7100..7104).fold(config, |text, port| text.replace(&format!(":{port}"), ":0"));
    fs::write(home.join("config.toml"), nowhere).unwrap();
    let (code, name, message) = error(&["get", "a", "--home", path(&home), "--timeout", "300ms"]);
    assert_eq!((code, name.as_str()), (5, "NoQuorum"));
    assert!(!message.contains("timestamp"), "nothing was sent: {message}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_write_error_on_standard_output_fails_but_a_closed_pipe_does_not() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("home");
    let genesis = testnet(folder.path()).join("genesis.toml");
    let show = ["genesis", "show", path(&genesis), "-o", "json"];
    for arguments in [&show[..], &["keygen", "--output", path(&home)], &["completions", "bash"], &["--help"]] {
        let full = fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let outcome = command().args(arguments).stdout(full).output().unwrap();
        let stderr = String::from_utf8(outcome.stderr).unwrap();
        assert_eq!(
            (outcome.status.code(), stderr.contains("cannot write to standard output")),
            (Some(6), true),
            "{arguments:?}: {stderr}"
        );
    }
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(command().args(show).stdout(writer).status().unwrap().code(), Some(0));
}

#[test]
fn a_usage_error_gives_exit_code_2_and_one_json_document() {
    for arguments in [
        &["get"][..],
        &["cas", "a", "b", "--home", "x"],
        &["cas", "a", "b", "--home", "x", "--expect-absent", "--expect-value", "c"],
        &["range", "--home", "x"],
        &["get", "a", "--home", "x", "--timeout", "soon"],
        &["request", "status", "me", "7", "--home", "x"],
        &["nonsense"],
    ] {
        let (code, name, _) = error(arguments);
        assert_eq!((code, name.as_str()), (2, "Usage"), "{arguments:?}");
    }
    assert!(error(&["range", "--home", "x"]).2.contains("--from-key"), "the message must mention --from-key");
    let image = OsStr::from_bytes(b"\x89PNG");
    let outcome = Outcome::from(command().args(["put", "photo"]).arg(image).args(["-o", "json"]).output().unwrap());
    assert_eq!((outcome.code, &outcome.json()["error"]["code"]), (2, &json!("Usage")), "{outcome:?}");
}

#[test]
fn errors_show_the_users_text_escaped() {
    let text = "a\u{1b}[2J\u{202e}\nb";
    for arguments in [&["--home", text, "get", "k"][..], &["get", "k", "--home", "x", "--timeout", text], &[text]] {
        let outcome = pbft(&[&["-o", "json"], arguments].concat());
        assert!(outcome.stderr.contains(r"a\u{1b}[2J\u{202e}\nb") && outcome.json()["ok"] == false, "{outcome:?}");
        assert!(![outcome.text(), &outcome.stderr].concat().contains(['\u{1b}', '\u{202e}']), "{outcome:?}");
    }
}

#[test]
fn a_path_that_json_cannot_represent_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let output = folder.path().join(OsStr::from_bytes(b"caf\xe9"));
    let outcome = Outcome::from(command().args(["keygen", "-o", "json", "--output"]).arg(output).output().unwrap());
    assert_eq!(outcome.code, 6, "{outcome:?}");
}

#[test]
fn a_missing_or_wrong_home_gets_a_suggestion() {
    let missing = pbft(&["get", "key"]);
    assert!(missing.code == 2 && missing.stderr.contains("PBFT_HOME"), "{missing:?}");

    let folder = tempfile::tempdir().unwrap();
    let network = testnet(folder.path());
    let (_, _, message) = error(&["get", "key", "--home", path(&network)]);
    assert!(message.ends_with(&format!("such as {}", path(&network.join("client-0")))), "{message}");
}

#[test]
fn every_command_has_help_with_examples() {
    for command in [
        &["testnet"][..],
        &["keygen"],
        &["genesis", "show"],
        &["put"],
        &["get"],
        &["delete"],
        &["cas"],
        &["range"],
        &["txn"],
        &["request", "status"],
        &["status"],
        &["evidence", "list"],
        &["evidence", "verify"],
        &["journal", "verify"],
        &["journal", "dump"],
        &["client", "add"],
        &["client", "rotate"],
        &["key", "show"],
        &["key", "rotate-transport"],
        &["version"],
    ] {
        let help = pbft(&[command, &["--help"]].concat());
        assert_eq!(help.code, 0, "{command:?}");
        assert!(help.text().contains("Example") && help.text().len() > 200, "{command:?}: {}", help.text());
    }
    let version = pbft(&["version", "-o", "json"]);
    assert_eq!((version.code, &version.json()["protocol_version"]), (0, &json!(4)));
}

#[test]
fn the_examples_of_changes_use_cards_and_post_their_proposals() {
    for [group, command] in
        [["member", "add"], ["member", "replace"], ["operator", "add"], ["change", "quota"], ["account", "grant"]]
    {
        let help = pbft(&[group, command, "--help"]);
        let (_, examples) = help.text().split_once("Example").unwrap();
        assert!(examples.contains("--post") && !examples.contains("keygen"), "{examples}");
    }
}
