//! Tests the endpoint of a short command, whose process exits right after the shutdown.

use super::*;
use crate::accept::MAX_UNVALIDATED;
use crate::{RouteConfig, Routes};
use tokio::net::UdpSocket;
use tokio::task::{spawn_blocking, yield_now};

/// The turns of its runtime that a shutdown may take. They pass without any timer.
const TURNS: usize = 100;

/// Connects, shuts down, and drops the runtime with all its tasks.
fn run_short_command(replica: PublicKey, route: Route) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut client = Peer::with(Settings { listen: None, ..settings(10) });
        let _dial = client.endpoint.dial_route(replica, route, Turn::First).unwrap();
        client.up().await;
        client.frame().await;
        let turns = async {
            for _ in 0..TURNS {
                yield_now().await;
            }
        };
        tokio::select! {
            biased;
            () = client.endpoint.shutdown() => {}
            () = turns => panic!("the shutdown waits for a timer or for the peer"),
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_tells_the_replica_and_leaves_without_waiting() {
    let mut replica = Peer::new(1);
    let port = replica.endpoint.listen_tcp("127.0.0.1:0".parse().unwrap(), None).unwrap();
    let over_tcp = Routes::try_from(vec![RouteConfig::new("a:1", format!("tcp://{port}"))]).unwrap().to("a:1");
    for route in [Route::udp(replica.address()), over_tcp] {
        let replica_key = replica.key();
        let is_tunnel = !route.is_udp();
        let command = spawn_blocking(move || run_short_command(replica_key, route));
        let Inbound::Up { connection, .. } = replica.next_client().await else { panic!("not Up") };
        replica.endpoint.send_to(connection, Lane::Votes, Bytes::from_static(b"result")).unwrap();
        command.await.unwrap();
        let Inbound::Down { reason, .. } = replica.next_client().await else { panic!("not Down") };
        // The end of a TCP connection tells the replica too, and may overtake the closing packet.
        assert!(reason.contains("shut down") || (is_tunnel && reason == "connection lost: closed"), "{reason}");
    }
}

#[tokio::test]
async fn neither_side_probes_beyond_the_size_that_a_client_wants() {
    let mut replica = Peer::new(1);
    let mut client = Peer::with(Settings { listen: None, large_packets: false, ..settings(10) });
    let _dial = client.dial(&replica);
    let dialled = client.up().await;
    let Inbound::Up { connection: accepted, .. } = replica.next_client().await else { panic!("not Up") };
    for (peer, id) in [(&client, dialled), (&replica, accepted)] {
        let link = peer.endpoint.shared.table.get(id).unwrap();
        let size = eventually(|| Some(link.connection.stats().path.current_mtu).filter(|size| *size >= 1_472)).await;
        assert_eq!(size, 1_472);
    }
}

/// Passes a client's first datagram to the replica, and tells whether the answer is a Retry packet. The handshake stays unfinished.
async fn is_asked_to_retry(replica: &Peer) -> (bool, UdpSocket) {
    let relay = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let client = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
    let config = socket::client_config(&settings(10), &directory(), replica.key()).unwrap();
    let _connecting = client.connect_with(config, relay.local_addr().unwrap(), "x").unwrap();
    let mut buffer = vec![0; 1 << 16];
    let length = relay.recv(&mut buffer).await.unwrap();
    relay.send_to(&buffer[..length], replica.address()).await.unwrap();
    while relay.recv_from(&mut buffer).await.unwrap().1 != replica.address() {}
    // The type of a long header (RFC 9000, section 17.2).
    (buffer[0] & 0x30 == 0x30, relay)
}

#[tokio::test]
async fn r19_only_a_few_handshakes_skip_the_validation_of_their_address() {
    let replica = Peer::new(1);
    let mut attempts = Vec::new();
    for _ in 0..=MAX_UNVALIDATED {
        attempts.push(timeout(TEST_TIMEOUT, is_asked_to_retry(&replica)).await.unwrap());
    }
    assert_eq!(attempts.iter().position(|(is_retry, _)| *is_retry), Some(MAX_UNVALIDATED));

    let mut client = Peer::new(10);
    let _dial = client.dial(&replica);
    client.up().await;
}
