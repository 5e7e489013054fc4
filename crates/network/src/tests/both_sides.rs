//! Tests replicas that dial each other.

use super::*;

/// A port at which nothing answers.
fn silent_port() -> std::net::UdpSocket {
    std::net::UdpSocket::bind("127.0.0.1:0").unwrap()
}

impl Peer {
    fn dial_second(&self, peer: &Self) -> Dial {
        self.endpoint.dial_route(peer.key(), Route::udp(peer.address()), Turn::Second).unwrap()
    }

    fn has_dialled(&self, peer: &Self) -> Option<bool> {
        self.endpoint.shared.table.of_peer(&peer.key()).pop().map(|link| link.connection.side().is_client())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_replica_dials_if_the_first_cannot_and_again_after_a_loss() {
    let (mut first, mut second, wall) = (Peer::new(1), Peer::new(2), silent_port());
    let _dials = [first.endpoint.dial(second.key(), wall.local_addr().unwrap()).unwrap(), second.dial_second(&first)];
    for _ in 0..2 {
        let connection = first.up().await;
        second.up().await;
        assert_eq!((second.has_dialled(&first), first.endpoint.dial_problem(&second.key())), (Some(true), None));
        first.endpoint.close(connection, "lost");
        first.down().await;
        second.down().await;
    }
}

#[tokio::test]
async fn both_keep_the_connection_of_the_first_replica_if_it_dials_all_the_same() {
    let (mut first, mut second) = (Peer::new(1), Peer::new(2));
    let _dial = second.dial_second(&first);
    first.up().await;
    second.up().await;

    // A replica dials although it is connected if its attempt was already under way.
    let shared = first.endpoint.shared.clone();
    shared.expect(second.key(), crate::shared::Expected { route: Route::udp(second.address()), own_turn: Turn::First });
    let config = socket::client_config(&shared.settings, &shared.directory, second.key()).unwrap();
    let connection = shared.quinn.connect_with(config, second.address(), "x").unwrap().await.unwrap();
    tokio::spawn(async move { crate::connection::run(&shared, connection, &shared.stop).await.fault });
    for peer in [&mut first, &mut second] {
        peer.down().await;
        peer.up().await;
    }
    assert_eq!([first.has_dialled(&second), second.has_dialled(&first)], [Some(true), Some(false)]);
    assert_eq!([first.count("key_used_twice"), second.count("key_used_twice")], [0, 0]);
}

/// With one thread, a busy machine cannot delay the original without delaying the probe too.
#[tokio::test]
async fn a_connection_in_the_other_direction_is_a_clones_from_its_second_attempt_on() {
    let (mut first, second) = (Peer::new(1), Peer::new(2));
    let _dial = first.dial(&second);
    first.up().await;
    for (expected, is_reported) in [(13, false), (12, true)] {
        let other = RawPeer::connect(2, &first).await;
        let _votes = other.greet().await;
        assert_eq!((other.closed().await.0, first.endpoint.is_key_used_twice(&second.key())), (expected, is_reported));
    }
    assert_eq!(first.has_dialled(&second), Some(true));
}

#[tokio::test]
async fn a_clone_of_the_first_replica_does_not_displace_one_that_was_dialled() {
    let (first, mut second) = (Peer::new(1), Peer::new(2));
    let _dial = second.dial_second(&first);
    second.up().await;
    tokio::time::sleep(crate::incumbent::CROSSING_TIME).await;
    let clone = Peer::new(1);
    let _clones_dial = clone.dial(&second);
    eventually(|| second.endpoint.is_key_used_twice(&first.key()).then_some(())).await;
    assert_eq!((second.has_dialled(&first), second.count("connection_replaced")), (Some(true), 0));
}
