//! Tests that `pbft devnet` restarts the network in its directory.

use crate::harness::{assert_error, command, eventually, path, pbft, pbft_json};
use pbft_localnet::{Process, Signal};

#[test]
fn devnet_restarts_its_network_with_the_data_and_the_links() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("net");
    let devnet = ["devnet", "--home", path(&home), "--base-port", "0", "--profile", "wan", "--latency", "20ms"];
    let client = |arguments: &[&str]| pbft(&[&["--home", path(&home.join("client-0")), "--timeout", "60s"], arguments].concat());
    for (log, arguments, output) in [("first.log", &["put", "a", "kept"][..], "revision 2"), ("second.log", &["get", "a"], "kept")]
    {
        let mut process = Process::spawn(command().args(devnet), folder.path().join(log)).unwrap();
        eventually("the devnet to be ready", || {
            assert_eq!(process.exit_status(), None, "{}", process.log());
            process.log().contains("is ready").then_some(())
        });
        let outcome = client(arguments);
        assert!(outcome.code == 0 && outcome.text().contains(output), "{outcome:?}");
        assert_error(pbft_json(&devnet), 6, "Port");
        process.signal(Signal::TERM).unwrap();
        assert!(process.wait().unwrap().success());
    }
    assert_error(pbft_json(&[&devnet[..3], &["--profile", "lan"]].concat()), 6, "Exists");
    assert_error(pbft_json(&[&devnet[..], &["--replicas", "7"]].concat()), 6, "Exists");
}
