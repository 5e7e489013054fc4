//! Tests where a gateway keeps its hand-offs, and what it does if it cannot.

use super::http::Gateway;
use crate::harness::{Network, eventually};
use pbft_client::ClientHome;
use pbft_localnet::Signal;
use std::fs;
use std::os::unix::fs::symlink;

fn wait_for_event(gateway: &Gateway, event: &str) {
    eventually(event, || gateway.process.log().contains(event).then_some(()));
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_gateway_warns_of_unsaved_hand_offs_and_can_keep_them_outside_its_home() {
    let network = Network::start(None);
    let (home, state) = (network.folder().join("net/client-1"), network.folder().join("state"));
    let config = fs::read_to_string(home.join("config.toml")).unwrap();
    fs::write(home.join("config.toml"), format!("state_directory = \"../../state\"\n{config}")).unwrap();
    // Unlike permissions, a dangling link stops root too.
    symlink("missing/state", &state).unwrap();

    let gateway = Gateway::start(&network, "net/client-1", &[]);
    wait_for_event(&gateway, "state_not_writable");
    network.succeed("change parameters max_clients=50 --home net/operator");
    wait_for_event(&gateway, "hand_offs_not_saved");
    for command in ["lock jobs --home net/client-1 -- true", "put a 1 --home net/client-1"] {
        let outcome = network.line(command);
        assert!(outcome.code == 0 && outcome.stderr.contains("warning: cannot save the hand-offs"), "{outcome:?}");
    }
    assert_eq!(ClientHome::load(&home).unwrap().chain().epoch().0, 0);

    fs::remove_file(&state).unwrap();
    wait_for_event(&gateway, "hand_offs_saved");
    assert_eq!(ClientHome::load(&home).unwrap().chain().epoch().0, 1);
    assert_eq!([state, home].map(|directory| directory.join("hand-offs").exists()), [true, false]);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_gateway_that_stops_after_its_home_has_adopted_another_cluster_saves_no_hand_offs_there() {
    let network = Network::start(None);
    let mut gateway = Gateway::start(&network, "net/client-1", &[]);
    network.succeed("change parameters max_clients=50 --home net/operator");
    wait_for_event(&gateway, "hand_offs_saved");
    network.succeed("testnet --replicas 4 --output other");
    network.shell().script("cp other/genesis.toml net/client-1; rm net/client-1/hand-offs");

    gateway.process.signal(Signal::TERM).unwrap();
    assert_eq!(eventually("the gateway to exit", || gateway.process.exit_status()).code(), Some(0));
    assert!(!network.folder().join("net/client-1/hand-offs").exists());
}
