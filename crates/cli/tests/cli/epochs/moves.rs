//! Tests members that move, and routes over TCP.

use super::{AS_OPERATOR, assert_value, wait_for_epoch};
use crate::harness::{Network, assert_contains, eventually};
use crate::homes::check;
use pbft_localnet::free_ports;
use serde_json::Value;
use std::net::SocketAddr;

fn edit(network: &Network, home: &str, change: impl FnOnce(String) -> String) {
    let file = format!("net/{home}/config.toml");
    network.shell().write(&file, change(network.shell().read(&file)));
}

fn add_route(network: &Network, home: &str, member: impl ToString, to: &str) {
    edit(network, home, |config| format!("{config}\n[[routes]]\nmember = {:?}\nto = {to:?}\n", member.to_string()));
}

fn address_of(network: &Network, replica: usize) -> SocketAddr {
    network.succeed("member list")["replicas"][replica]["address"].as_str().unwrap().parse().unwrap()
}

fn finding(network: &Network, code: &str) -> Option<Value> {
    let diagnosis = network.line("doctor --timeout 2s -o json").json();
    diagnosis["findings"].as_array().unwrap().iter().find(|finding| finding["code"] == code).cloned()
}

fn check_warnings(network: &Network, replica: usize) -> String {
    check(&pbft_node::Home::load(&network.home(replica)).unwrap()).unwrap().join("\n")
}

#[test]
#[ignore = "a long scenario"]
fn a_member_whose_address_a_change_announced_moves_without_an_edit_at_the_other_sites() {
    let mut network = Network::start(None);
    let (old, new) = (address_of(&network, 3), free_ports(1).unwrap()[0]);
    network.redirect("key rotate --home net/replica-3", "next.toml");
    network.succeed(&format!("member replace 3 --with next.toml --address {old} {AS_OPERATOR}"));
    wait_for_epoch(&network, 1, 4);

    network.kill(3);
    for home in ["replica-3", "client-0"] {
        edit(&network, home, |config| config.replace(&old.to_string(), &new.to_string()));
    }
    let remedy = format!("add [[routes]] with member = \"{old}\" and to = \"{new}\"");
    assert_contains(check_warnings(&network, 3), &remedy);
    network.restart(3);
    let relayed = eventually("the others to relay its report", || finding(&network, "Relayed"));
    assert_contains(relayed["action"].to_string(), "so `replicas` has no effect on it");
    network.kill(1);
    network.succeed("put a 1 --timeout 60s");

    add_route(&network, "client-0", old, &new.to_string());
    add_route(&network, "client-0", "nobody:1", "nobody:2");
    network.kill(2);
    assert_eq!(network.line("status --timeout 2s -o json").json()["replicas"][3]["reachable"], true);
    assert_contains(finding(&network, "UnusedRoute").unwrap()["message"].to_string(), "nobody:1");
}

#[test]
#[ignore = "a long scenario"]
fn check_advises_no_route_to_the_address_of_a_replaced_member() {
    let mut network = Network::start(None);
    let listen = free_ports(1).unwrap()[0];
    network.redirect(&format!("keygen --replica --output new --join net/client-0 --listen {listen}"), "new.toml");
    network.succeed(&format!("member replace 3 --with new.toml --address {listen} {AS_OPERATOR}"));
    network.wait_for_exit(3);
    for home in [network.folder().join("new"), network.home(0), network.home(3)] {
        let warnings = check(&pbft_node::Home::load(&home).unwrap()).unwrap().concat();
        assert!(!warnings.contains("[[routes]]"), "{warnings}");
    }
}

#[test]
#[ignore = "a long scenario"]
fn r19_a_replica_is_restored_while_the_quorum_needs_a_member_that_only_dials_out() {
    let mut network = Network::start(None);
    let (listed, hidden) = (address_of(&network, 3), free_ports(1).unwrap()[0]);
    network.kill(3);
    edit(&network, "replica-3", |config| config.replace(&format!("listen = \"{listed}\""), &format!("listen = \"{hidden}\"")));
    network.restart(3);
    eventually("a relayed report", || finding(&network, "Relayed"));
    eventually("a clean diagnosis", || (network.line("doctor").code == 0).then_some(()));

    network.kill(2);
    std::fs::remove_dir_all(network.home(2).join("data")).unwrap();
    network.succeed(&format!("member restore 2 --output net/replica-2 --timeout 60s {AS_OPERATOR}"));
    network.restart(2);
    wait_for_epoch(&network, 1, 4);
}

#[test]
#[ignore = "a long scenario"]
fn a_client_and_a_replica_take_part_over_tcp_alone() {
    let mut network = Network::start(None);
    let members = [0, 1, 2, 3].map(|replica| address_of(&network, replica));
    let ports = free_ports(5).unwrap();
    network.kill_all();
    for (replica, (member, port)) in members.iter().zip(&ports).enumerate() {
        edit(&network, &format!("replica-{replica}"), |config| format!("{config}\n[tcp]\nlisten = \"{port}\"\n"));
        for home in ["replica-3", "client-0"] {
            add_route(&network, home, member, &format!("tcp://{port}"));
        }
    }
    let refusal = network.line("put a 1 --timeout 1s").stderr;
    assert_contains(&refusal, &format!("0 ({} over TCP)", ports[0]));
    assert_contains(&refusal, "its config.toml has no [tcp]");

    // Nobody knows this port, so replica 3 has only the tunnels that it dials.
    edit(&network, "replica-3", |config| {
        config.replace(&format!("listen = \"{}\"", members[3]), &format!("listen = \"{}\"", ports[4]))
    });
    (1..4).for_each(|replica| network.restart(replica));
    network.succeed("put a 1 --timeout 60s");
    assert_value(&network, "a", "1");
    assert!(!check_warnings(&network, 3).contains("route"));
}

#[test]
fn a_tcp_port_that_monitoring_has_is_refused_with_the_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let home = crate::offline::testnet(folder.path()).join("replica-0");
    let port = pbft_node::Home::load(&home).unwrap().config.listen.port();
    let config = std::fs::read_to_string(home.join("config.toml")).unwrap();
    std::fs::write(home.join("config.toml"), format!("{config}\n[tcp]\nlisten = \"0.0.0.0:{port}\"\n")).unwrap();
    let refusal = check(&pbft_node::Home::load(&home).unwrap()).unwrap_err();
    assert_contains(refusal.to_string(), "have the same TCP port: set http to another");
}
