//! Accidents on a replica's host: a stalled log reader, stray signals and a cloned machine.

use crate::doctor::{DOCTOR, wait_for_finding};
use crate::http::wait_until_ready;
use crate::start::CONFIGURATION;
use crate::{replica, wait_for_event};
use pbft_localnet::{Process, Signal};
use pbft_tests::{MAX_WAIT, Network, Plan, eventually, free_port, pbft, pbftd, put_command};
use std::fs;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use tokio::time::timeout;

/// Starts a replica whose output goes to a full socket, as under a stalled journald. Also returns the reading end.
fn start_with_stalled_reader(home: &Path) -> (tokio::process::Child, UnixStream) {
    let (mut output, reader) = UnixStream::pair().unwrap();
    output.set_nonblocking(true).unwrap();
    while output.write(b"\n").is_ok() {}
    output.set_nonblocking(false).unwrap();
    let mut command = pbftd();
    command.args(["start", "--home"]).arg(home).stdout(OwnedFd::from(output.try_clone().unwrap())).stderr(OwnedFd::from(output));
    (tokio::process::Command::from(command).kill_on_drop(true).spawn().unwrap(), reader)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_log_reader_stops_neither_a_replica_nor_its_exit() {
    let mut network = Network::new(&Plan::of(4)).await;
    let (id, home) = (replica(2), network.home(replica(2)));
    let (mut stalled, _reader) = start_with_stalled_reader(&home);
    let (mut failing, _reader) = start_with_stalled_reader(&home.join("missing"));
    // With replica 3 down, every request needs the stalled replica's votes.
    network.start(replica(0));
    network.start(replica(1));
    network.client(0).request(vec![put_command("key", "value")]).await.unwrap();
    network.wait_for_readiness(id, 200, "ready").await;
    assert!(!network.log(replica(0)).contains("class=Client"), "client connections are logged at debug level only");

    assert!(pbft().args(["drain", "--force", "--home"]).arg(&home).output().unwrap().status.success());
    assert_eq!(timeout(MAX_WAIT, stalled.wait()).await.unwrap().unwrap().code(), Some(0));
    assert_eq!(timeout(MAX_WAIT, failing.wait()).await.unwrap().unwrap().code(), Some(CONFIGURATION));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_termination_signal_stops_a_replica_and_its_last_lines_are_logged() {
    let (mut network, id) = (Network::new(&Plan::of(4)).await, replica(1));
    network.start(id);
    wait_for_event(&network, id, "ready").await;
    network.signal(id, Signal::XFSZ).unwrap();
    for (signal, name) in [(Signal::HUP, "SIGHUP"), (Signal::USR1, "SIGUSR1"), (Signal::USR2, "SIGUSR2")] {
        network.signal(id, signal).unwrap();
        let line = format!("event=\"signal_ignored\" signal=\"{name}\"");
        eventually(&format!("{name} is logged"), async || network.log(id).contains(&line).then_some(())).await;
    }
    assert_eq!(network.stop(id), Some(0));
    let log = network.log(id);
    assert!(log.contains("event=\"stopping\" signal=\"SIGTERM\"") && log.contains("event=\"stopped\""), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_cloned_replica_is_reported_as_a_key_in_use_twice() {
    let (mut network, id) = (Network::new(&Plan::of(4)).await, replica(1));
    let copy = network.home(id).with_extension("copy");
    assert!(Command::new("cp").arg("-Rp").arg(network.home(id)).arg(&copy).status().unwrap().success());
    network.start_all();
    wait_until_ready(&network).await;
    let address = free_port().to_string();
    let clone = Process::spawn(pbftd().args(["start", "--listen", &address, "--home"]).arg(&copy), copy.join("log")).unwrap();
    // The clone dials replica 0 later than the others, so the list may or may not begin with it.
    let words = ["the key of replica 1 is in use twice", " 2 and 3"];
    wait_for_finding(&network.client_home(DOCTOR), "KeyUsedTwice", Some(id), &words).await;
    wait_for_event(&network, replica(2), "key_used_twice").await;
    let told = async || clone.log().contains("event=\"own_key_used_twice\"").then_some(());
    eventually("the clone is told why it is refused", told).await;
    let config = copy.join("config.toml");
    let moved = fs::read_to_string(&config).unwrap().replacen(&network.address(id).to_string(), &address, 1);
    fs::write(config, moved).unwrap();
    wait_for_finding(&copy, "KeyUsedTwice", Some(id), &words).await;
}
