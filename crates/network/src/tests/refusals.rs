//! Tests of refused keys, versions and hellos, and of connection limits.

use super::*;
use crate::DialProblem;

#[tokio::test(flavor = "multi_thread")]
async fn an_unpinned_key_is_refused_in_the_handshake_and_counted_on_both_sides() {
    let (stranger, mut b) = (Peer::new(66), Peer::new(2));
    let _dial = stranger.dial(&b);
    b.counted("unknown_key").await;
    stranger.counted("refused_by_peer").await;
    eventually(|| (stranger.endpoint.dial_problem(&b.key()) == Some(DialProblem::Refused)).then_some(())).await;
    assert!(b.replicas.try_recv().is_err() && b.clients.try_recv().is_err());
    assert_eq!(b.count("handshake_failed"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn r08_client_revoked_between_tls_handshake_and_hello_is_refused() {
    let mut b = Peer::new(2);
    let client = RawPeer::connect(10, &b).await;
    // The server opens its lanes only after it has found the key in the directory.
    let _lane = client.connection.accept_uni().await.unwrap();
    b.directory.replace([(key(1).public(), Class::Replica)]);
    let _votes = client.greet().await;
    client.closed().await;
    b.counted("unknown_key").await;
    assert!(b.clients.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_another_key_than_expected_is_refused() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.endpoint.dial(key(3).public(), b.address()).unwrap();
    a.counted("unknown_key").await;
    eventually(|| (a.endpoint.dial_problem(&key(3).public()) == Some(DialProblem::WrongKey)).then_some(())).await;
    b.counted("refused_by_peer").await;
    assert!(a.replicas.try_recv().is_err() && b.replicas.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_wire_version_is_refused_by_alpn() {
    let mut other = settings(1);
    other.alpn = vec![b"pbft-test/3".to_vec(), b"pbft-test/2".to_vec()];
    let (mut a, b) = (Peer::with(other), Peer::new(2));
    let _dial = a.dial(&b);
    a.counted("alpn_mismatch").await;
    eventually(|| (a.endpoint.dial_problem(&b.key()) == Some(DialProblem::Version)).then_some(())).await;
    b.counted("alpn_mismatch").await;
    assert!(a.replicas.try_recv().is_err());
    assert_eq!((a.count("handshake_failed"), b.count("handshake_failed")), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_build_that_supports_the_old_wire_version_is_accepted() {
    let mut newer = settings(1);
    newer.alpn.insert(0, b"pbft-test/2".to_vec());
    let (mut a, mut b) = (Peer::with(newer), Peer::new(2));
    let _dial = a.dial(&b);
    a.up().await;
    b.up().await;
    assert_eq!((a.count("alpn_mismatch"), b.count("alpn_mismatch")), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_public_key_without_its_secret_is_refused() {
    // The secret of key 66 under the public key 1.
    let (claimed, held) = (settings(1), settings(66));
    let b = Peer::new(2);
    let config = crate::tls::tests::impostor_client_config(&claimed, &held, &directory(), b.key());
    let endpoint = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
    let config = quinn::ClientConfig::new(Arc::new(config));
    if let Ok(connection) = endpoint.connect_with(config, b.address(), "x").unwrap().await {
        connection.closed().await;
    }
    b.counted("handshake_failed").await;
    assert_eq!(b.count("unknown_key"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hello_of_another_cluster_is_refused() {
    let (mut a, mut b) = (Peer::greeting(settings(1), "other"), Peer::new(2));
    let raw = RawPeer::connect(3, &b).await;
    let _votes = raw.open(b"\x01\x05\0\0\0wrong").await;
    assert_eq!(raw.closed().await, (6, "hello refused: another cluster".into()));
    assert_eq!(b.counted("hello_refused").await, 1);

    let _dial = a.dial(&b);
    eventually(|| (a.count("hello_refused") + b.count("hello_refused") >= 2).then_some(())).await;
    eventually(|| (a.endpoint.dial_problem(&b.key()) == Some(DialProblem::Hello)).then_some(())).await;
    assert!(a.replicas.try_recv().is_err() && b.replicas.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_without_hello_is_closed_and_delivers_nothing() {
    let mut b = Peer::with(short_timeout(2));
    let raw = RawPeer::connect(1, &b).await;
    let _bodies = raw.open(b"\x02\x01\0\0\0x").await;
    assert_eq!(raw.closed().await.0, 5);
    assert_eq!(b.counted("hello_timeout").await, 1);
    assert!(b.replicas.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_directory_applies_only_to_new_connections() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    b.directory.replace([(key(3).public(), Class::Replica)]);
    let _dial = a.dial(&b);
    b.counted("unknown_key").await;
    a.counted("refused_by_peer").await;
    b.directory.replace([(key(1).public(), Class::Client)]);
    a.up().await;
    assert!(matches!(b.next_client().await, Inbound::Up { peer, .. } if peer == a.key()));

    // Existing connections stay up.
    b.directory.replace([]);
    a.endpoint.send(&b.key(), Lane::Votes, Bytes::from_static(b"still here")).unwrap();
    assert!(matches!(b.next_client().await, Inbound::Frame { bytes, .. } if bytes == "still here"));
    assert!(b.replicas.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn client_connections_are_limited_per_key_and_in_total_and_slots_are_released() {
    let mut few = settings(2);
    few.max_connections_per_client = 2;
    few.max_client_connections = 4;
    let mut b = Peer::with(few);
    let (one, two) = (RawPeer::connect(10, &b).await, RawPeer::connect(10, &b).await);
    let _votes = [one.greet().await, two.greet().await];
    for _ in 0..2 {
        assert!(matches!(b.next_client().await, Inbound::Up { .. }));
    }
    assert_eq!(RawPeer::connect(10, &b).await.closed().await.0, 4, "a third of the same key");
    let others = [RawPeer::connect(11, &b).await, RawPeer::connect(13, &b).await];
    let _votes = [others[0].greet().await, others[1].greet().await];
    for _ in 0..2 {
        assert!(matches!(b.next_client().await, Inbound::Up { .. }));
    }
    assert_eq!(RawPeer::connect(12, &b).await.closed().await.0, 4, "a fifth in all");
    assert_eq!(b.count("too_many_connections"), 2);

    one.connection.close(0u32.into(), b"bye");
    assert!(matches!(b.next_client().await, Inbound::Down { .. }));
    let returning = Peer::new(12);
    let _dial = returning.dial(&b);
    assert!(matches!(b.next_client().await, Inbound::Up { peer, .. } if peer == key(12).public()));
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_greedy_client_leaves_half_of_the_slots_to_others() {
    let mut few = settings(2);
    few.max_client_connections = 6;
    let mut b = Peer::with(few);
    let greedy = [RawPeer::connect(10, &b).await, RawPeer::connect(10, &b).await, RawPeer::connect(10, &b).await];
    let _votes = [greedy[0].greet().await, greedy[1].greet().await, greedy[2].greet().await];
    for _ in 0..3 {
        assert!(matches!(b.next_client().await, Inbound::Up { .. }));
    }
    assert_eq!(RawPeer::connect(10, &b).await.closed().await.0, 4);
    // A client may have a second connection, as after a change of address.
    let other = [RawPeer::connect(11, &b).await, RawPeer::connect(11, &b).await];
    let _votes = [other[0].greet().await, other[1].greet().await];
    for _ in 0..2 {
        assert!(matches!(b.next_client().await, Inbound::Up { peer, .. } if peer == key(11).public()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_limit_and_shutdown_are_not_reported_as_a_refused_key() {
    let mut few = settings(2);
    few.max_connections_per_client = 1;
    let mut b = Peer::with(few);
    let first = RawPeer::connect(10, &b).await;
    let _votes = first.greet().await;
    assert!(matches!(b.next_client().await, Inbound::Up { .. }));
    let second = Peer::new(10);
    let _dial = second.dial(&b);
    second.counted("refused_by_peer").await;
    eventually(|| (second.endpoint.dial_problem(&b.key()) == Some(DialProblem::NoRoom)).then_some(())).await;

    // The original handle keeps the port bound, but the endpoint accepts no more connections.
    b.endpoint.clone().shutdown().await;
    let late = Peer::new(11);
    let _dial = late.dial(&b);
    eventually(|| (late.endpoint.dial_problem(&b.key()) == Some(DialProblem::Failed)).then_some(())).await;
    assert_eq!(late.count("refused_by_peer"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_of_one_class_refuses_the_other() {
    let mut divided = settings(2);
    divided.listen_clients = Some("127.0.0.1:0".parse().unwrap());
    let mut b = Peer::with(divided);
    let port = b.endpoint.shared.for_clients.as_ref().unwrap().local_addr().unwrap();
    let (a, client) = (Peer::new(1), Peer::new(10));
    let wrong = [a.endpoint.dial(b.key(), port).unwrap(), client.dial(&b)];
    a.counted("refused_by_peer").await;
    client.counted("refused_by_peer").await;
    assert!(b.replicas.try_recv().is_err() && b.clients.try_recv().is_err());
    drop(wrong);
    let _right = [a.dial(&b), client.endpoint.dial(b.key(), port).unwrap()];
    assert!(matches!(b.next().await, Inbound::Up { peer, .. } if peer == a.key()));
    assert!(matches!(b.next_client().await, Inbound::Up { peer, .. } if peer == client.key()));
}
