//! Listen addresses and peer addresses: a separate port for clients, IPv6, and host names.

use crate::doctor::{DOCTOR, wait_for_finding, wait_for_no_findings};
use crate::http::rewrite_config;
use crate::{replica, wait_for_event};
use pbft_tests::{Network, Plan, free_port};
use std::net::{Ipv6Addr, SocketAddr};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_separate_client_port_serves_only_clients() {
    let mut network = Network::new(&Plan::of(4)).await;
    let ports: Vec<SocketAddr> = network.ids().iter().map(|_| free_port()).collect();
    for (id, port) in network.ids().into_iter().zip(&ports) {
        rewrite_config(&network, id, |config| config.listen_clients = Some(*port));
        network.start(id);
    }
    let home = network.client_home(DOCTOR);
    network.write_addresses(&home, &ports);
    wait_for_no_findings(&home).await;
    // The replica port refuses clients.
    let mut addresses = ports.clone();
    addresses[1] = network.address(replica(1));
    network.write_addresses(&home, &addresses);
    wait_for_finding(&home, "RefusesClient", Some(replica(1)), &[]).await;
    // The client port refuses replicas. Both of a pair dial, so both need the wrong address.
    network.write_addresses(&home, &ports);
    for (id, other) in [(3, 0), (0, 3)] {
        network.kill(replica(id));
        rewrite_config(&network, replica(id), |config| config.replicas[other] = ports[other].to_string());
        network.start(replica(id));
    }
    wait_for_finding(&home, "DifferentGenesis", Some(replica(0)), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_and_clients_speak_ipv6() {
    let mut network = Network::new(&Plan::of(4)).await;
    let addresses: Vec<SocketAddr> =
        network.ids().into_iter().map(|id| (Ipv6Addr::LOCALHOST, network.address(id).port()).into()).collect();
    for id in network.ids() {
        rewrite_config(&network, id, |config| {
            config.listen = addresses[id.0 as usize];
            config.replicas = addresses.iter().map(SocketAddr::to_string).collect();
        });
        network.start(id);
    }
    let home = network.client_home(DOCTOR);
    network.write_addresses(&home, &addresses);
    wait_for_no_findings(&home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_does_not_resolve_stops_no_replica() {
    let mut network = Network::new(&Plan::of(4)).await;
    rewrite_config(&network, replica(0), |config| config.replicas[3] = "nowhere.invalid:7103".to_owned());
    // Otherwise replica 3 would connect, and end the finding.
    rewrite_config(&network, replica(3), |config| config.replicas[0] = "nowhere.invalid:7100".to_owned());
    // This name resolves.
    rewrite_config(&network, replica(0), |config| config.replicas[1] = config.replicas[1].replace("127.0.0.1", "localhost"));
    network.ids().into_iter().for_each(|id| network.start(id));
    wait_for_finding(&network.client_home(DOCTOR), "UnresolvedName", Some(replica(0)), &["for replica 3"]).await;
    wait_for_event(&network, replica(0), "unresolved").await;
    assert!(network.is_running(replica(0)));
}
