//! Tests `pbft devnet lie`, and the comparison that `pbft evidence verify` prints for its proofs.

use crate::harness::{Shell, assert_contains, command, eventually};
use pbft_localnet::Process;
use serde_json::Value;
use std::path::Path;

/// Keeps a slow machine from replacing the Byzantine primary before it has lied.
const LONG_TIMEOUTS: [(&str, &str); 2] = [("PBFT_CONFIG_TIMING__BASE_TIMEOUT", "1h"), ("PBFT_CONFIG_TIMING__MAX_TIMEOUT", "1h")];

/// Starts a devnet in `folder`, which is also its temporary directory.
fn start(folder: &Path, options: &[&str], variables: &[(&str, &str)]) -> Process {
    let mut devnet = command();
    devnet.envs(variables.iter().copied());
    devnet.args(["devnet", "--base-port", "0"]).args(options).current_dir(folder).env("TMPDIR", folder);
    let mut process = Process::spawn(&mut devnet, folder.join("log")).unwrap();
    eventually("the devnet to be ready", || {
        assert_eq!(process.exit_status(), None, "{}", process.log());
        process.log().contains("is ready").then_some(())
    });
    process
}

/// Sends a request, and returns the proof of an equivocation. All evidence must accuse `liar`.
fn catch(shell: &Shell, home: &str, liar: u32) -> Value {
    shell.succeed(&format!("put a 1 --home {home}/client-0 --timeout 30s"));
    eventually("the proof", || {
        let items = shell.succeed(&format!("evidence list --home {home}/client-0"));
        let items = items.as_array().unwrap();
        assert!(items.iter().all(|item| item["accused"] == liar), "{items:?}");
        items.iter().find(|item| item["kind"] == "two_pre_prepares").cloned()
    })
}

#[test]
fn the_primary_of_a_temporary_devnet_is_told_to_equivocate_and_is_caught() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path()).with("TMPDIR", folder.path());
    assert_contains(shell.fail("devnet lie 0 equivocate", 5, "NoDevnet"), "pass the --home");
    let devnet = start(folder.path(), &[], &LONG_TIMEOUTS);
    let done = shell.succeed("devnet lie 0 equivocate");
    assert_contains(
        done["message"].as_str().unwrap(),
        "Replica 0 now lies, with the strategy equivocate. It is the primary of view",
    );
    let home = done["home"].as_str().unwrap();
    let proof = catch(&shell, home, 0);

    let verified = shell.line(&format!("evidence verify {} --home {home}", proof["file"].as_str().unwrap()));
    let marked = verified.text().lines().filter(|line| line.contains("differs"));
    let marked: Vec<&str> = marked.map(|line| line.split_whitespace().nth(1).unwrap()).collect();
    assert_eq!(marked, ["digest", "signature"], "{}", verified.text());

    assert_contains(shell.fail("devnet lie 0 equivocate", 2, "Usage"), "never accept it as the primary again");
    let announcement = "replica 0 is proven to have lied: it signed two pre-prepares with different digests";
    eventually("the devnet to show the lie", || {
        let log = devnet.log();
        (log.contains(announcement) && log.contains("(equivocate)")).then_some(())
    });
}

#[test]
#[ignore = "a long scenario"]
fn a_backup_becomes_the_primary_to_equivocate_even_if_the_path_is_too_long_for_a_socket() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    let home = "n".repeat(120);
    let _devnet = start(folder.path(), &["--home", &home], &LONG_TIMEOUTS);
    let done = shell.with("PBFT_HOME", format!("{home}/client-0")).succeed("devnet lie 2 equivocate");
    let view = catch(&shell, &home, 2)["view"].as_u64().unwrap();
    assert_eq!(view % 4, 2);
    assert_eq!(done["message"], format!("Replica 2 now lies, with the strategy equivocate. It is the primary of view {view}."));
}

#[test]
#[ignore = "a long scenario"]
fn r10_a_replica_that_the_others_skip_leads_the_view_that_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    let _devnet = start(folder.path(), &["--home", "net"], &[]);
    // Its silence as the primary earns it a strike.
    shell.succeed("devnet lie 0 mute --home net");
    shell.succeed("put a 0 --home net/client-0 --timeout 30s");
    let done = shell.succeed("devnet lie 0 intermittent:equivocate --home net");
    let view = catch(&shell, "net", 0)["view"].as_u64().unwrap();
    assert_contains(done["message"].as_str().unwrap(), &format!("It was made the primary of view {view}."));
}

#[test]
fn mistakes_are_named_and_a_liar_can_become_honest_again() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    let mut devnet = start(folder.path(), &["--home", "net", "--byzantine", "3=wrong-replier"], &[]);
    assert_contains(shell.fail("devnet lie 4 mute --home net", 2, "Usage"), "this devnet runs no replica 4");
    assert_contains(shell.fail("devnet lie 0 fib --home net", 2, "Usage"), "fib is not a strategy");
    let warning = "2 replicas now lie: more than the cluster tolerates, so nothing is guaranteed.";
    let lie = || shell.succeed("--home net devnet lie 2 mute")["message"].clone();
    assert_eq!(lie(), format!("Replica 2 now lies, with the strategy mute. {warning}"));
    assert_eq!(shell.succeed("devnet lie 3 honest --home net")["message"], "Replica 3 is honest.");
    assert_eq!(lie(), "Replica 2 now lies, with the strategy mute.");

    devnet.kill();
    assert!(shell.path("net/control.sock").is_symlink());
    assert_contains(shell.fail("devnet lie 0 mute --home net", 5, "NoDevnet"), "no devnet is running in net");
}
