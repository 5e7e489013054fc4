//! Tests of connecting, sending, reconnecting and shutting down.

use super::*;
use crate::{BindError, DialProblem, SendError};

const LANES: [Lane; 3] = [Lane::Votes, Lane::Bodies, Lane::Bulk];

#[tokio::test(flavor = "multi_thread")]
async fn two_replicas_exchange_frames_on_all_lanes_in_order_within_a_lane() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial(&b);
    assert_eq!(b.next().await, Inbound::Up { peer: a.key(), connection: ConnectionId(0), hello: Bytes::from_static(b"hello") });
    a.up().await;
    assert_eq!(a.endpoint.connected(Class::Replica), [b.key()]);
    assert_eq!(a.endpoint.connected(Class::Client), []);

    // The lengths cover both copied and uncopied frames. The sending thread has no runtime.
    let frame = |number: u32, lane: Lane| {
        let mut bytes = vec![lane.tag(); 1 + (number as usize * 997) % 40_000];
        bytes.splice(0..0, number.to_le_bytes());
        Bytes::from(bytes)
    };
    let (from_a, from_b) = (a.endpoint.clone(), b.endpoint.clone());
    for (endpoint, receiver) in [(from_a, &mut b), (from_b, &mut a)] {
        let to = receiver.key();
        let thread = std::thread::spawn(move || {
            for number in 0..300 {
                LANES.iter().for_each(|lane| endpoint.send(&to, *lane, frame(number, *lane)).unwrap());
            }
        });
        let mut next = [0u32; 3];
        for _ in 0..900 {
            let (lane, bytes) = receiver.frame().await;
            let number = &mut next[usize::from(lane.tag()) - 1];
            assert!(bytes == frame(*number, lane), "frame {number} on {lane}");
            *number += 1;
        }
        assert_eq!(next, [300; 3]);
        thread.join().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_does_not_resolve_is_reported() {
    let (a, peer) = (Peer::new(1), key(2).public());
    // The name has no port, so no name server is asked.
    let _dial = a.endpoint.dial(peer, "nobody.invalid").unwrap();
    eventually(|| a.endpoint.dial_problem(&peer).filter(|problem| *problem == DialProblem::Unresolved)).await;
    assert!(a.endpoint.dial_detail(&peer).unwrap().starts_with("nobody.invalid does not resolve: "));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_used_port_is_a_clear_error() {
    let a = Peer::new(1);
    let mut taken = settings(2);
    taken.listen = Some(a.address());
    let (sender, _receiver) = mpsc::channel(1);
    let channels = Channels { replicas: sender.clone(), clients: sender };
    let error = Endpoint::bind(taken, directory(), Arc::new(FixedHello("hello")), channels).err().unwrap();
    assert!(matches!(error, BindError::AddressInUse { address } if address == a.address()), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn send_fails_without_a_connection_or_with_an_empty_frame() {
    let (mut a, b) = (Peer::new(1), Peer::new(2));
    let frame = Bytes::from_static(b"x");
    assert_eq!(a.endpoint.send(&b.key(), Lane::Votes, frame.clone()), Err(SendError::NotConnected));
    assert_eq!(a.endpoint.send_to(ConnectionId(7), Lane::Votes, frame), Err(SendError::NotConnected));
    let _dial = a.dial(&b);
    let connection = a.up().await;
    assert_eq!(a.endpoint.send_to(connection, Lane::Votes, Bytes::new()), Err(SendError::Empty));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_may_hold_several_connections_and_all_of_them_are_sent_to() {
    let mut replica = Peer::new(1);
    let mut dial_only = settings(10);
    dial_only.listen = None;
    let (mut one, mut two) = (Peer::with(dial_only.clone()), Peer::with(dial_only));
    let _dials = [one.dial(&replica), two.dial(&replica)];
    one.up().await;
    two.up().await;
    let mut ids = Vec::new();
    for _ in 0..2 {
        match replica.next_client().await {
            Inbound::Up { connection, .. } => ids.push(connection),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(replica.endpoint.connected(Class::Client), [key(10).public()]);
    replica.endpoint.send(&key(10).public(), Lane::Votes, Bytes::from_static(b"both")).unwrap();
    replica.endpoint.send_to(ids[0], Lane::Votes, Bytes::from_static(b"one")).unwrap();
    replica.endpoint.send_to(ids[1], Lane::Votes, Bytes::from_static(b"one")).unwrap();
    for party in [&mut one, &mut two] {
        assert_eq!(party.frame().await.1, "both");
        assert_eq!(party.frame().await.1, "one");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dial_reconnects_after_the_peer_restarts() {
    let (mut a, b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial(&b);
    let first = a.up().await;
    let mut again = settings(2);
    again.listen = Some(b.address());
    b.endpoint.shutdown().await;
    let (connection, reason) = a.down().await;
    assert_eq!(connection, first);
    assert!(reason.contains("shut down"), "{reason}");

    let mut b = rebind(again).await;
    assert_ne!(a.up().await, first);
    b.up().await;
    a.endpoint.send(&b.key(), Lane::Bodies, Bytes::from_static(b"again")).unwrap();
    assert_eq!(b.frame().await, (Lane::Bodies, Bytes::from_static(b"again")));
}

/// Waits until the port is free, then binds it again.
async fn rebind(settings: Settings) -> Peer {
    eventually(|| std::net::UdpSocket::bind(settings.listen.unwrap()).ok()).await;
    Peer::with(settings)
}

#[test]
fn restarted_peer_resets_the_connection_before_the_idle_timeout() {
    let (first, second) = (tokio::runtime::Runtime::new().unwrap(), tokio::runtime::Runtime::new().unwrap());
    let b = second.block_on(async { Peer::new(2) });
    let mut again = settings(2);
    again.listen = Some(b.address());
    first.block_on(async {
        let mut a = Peer::new(1);
        let _dial = a.dial(&b);
        a.up().await;
        // Simulate kill -9: stop all tasks before dropping the endpoint, so that no close is sent.
        std::thread::spawn(move || second.shutdown_timeout(TEST_TIMEOUT)).join().unwrap();
        drop(b);
        let mut b = rebind(again).await;
        // The restarted peer answers any packet with a reset. A keep-alive may already have triggered it.
        let _ = a.endpoint.send(&b.key(), Lane::Votes, Bytes::from_static(b"are you there"));
        let (_, reason) = a.down().await;
        assert!(reason.contains("reset by peer"), "{reason}");
        a.up().await;
        b.up().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_a_dial_closes_the_connection() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    let dial = a.dial(&b);
    a.up().await;
    b.up().await;
    drop(dial);
    a.down().await;
    b.down().await;
    assert_eq!(a.endpoint.connected(Class::Replica), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_does_not_read_fills_only_its_own_queue() {
    let mut small = settings(2);
    small.replicas.queue_bytes = 1 << 20;
    let mut b = Peer::with(small);
    let stalled = RawPeer::connect(1, &b).await;
    let _votes = stalled.greet().await;
    b.up().await;
    let mut c = Peer::new(3);
    let _dial = c.dial(&b);
    b.up().await;
    c.up().await;

    let body = Bytes::from(vec![7; 64 << 10]);
    let (max, mut sent) = (1000, 0);
    // The windows and the queue hold far fewer frames than `max`, though the writer drains the queue at first.
    let refused = eventually(|| match b.endpoint.send(&key(1).public(), Lane::Bodies, body.clone()) {
        Ok(()) => {
            sent += 1;
            assert!(sent < max, "the queue of a peer that does not read never filled");
            None
        }
        Err(error) => Some(error),
    })
    .await;
    assert_eq!(refused, SendError::Full);
    assert!(b.count("outbound_queue_full") >= 1);
    for number in 0..200u8 {
        b.endpoint.send(&c.key(), Lane::Bodies, Bytes::from(vec![number; 64 << 10])).unwrap();
        assert_eq!(c.frame().await.1[0], number);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_consumer_loses_no_frame() {
    let (a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial(&b);
    b.up().await;
    // Send far more than the channel's 64 slots before receiving anything.
    eventually(|| a.endpoint.send(&b.key(), Lane::Votes, Bytes::from_static(b"first")).ok()).await;
    for number in 0..5_000u32 {
        a.endpoint.send(&b.key(), Lane::Votes, Bytes::from(number.to_le_bytes().to_vec())).unwrap();
    }
    eventually(|| (b.replicas.capacity() == 0).then_some(())).await;
    assert_eq!(b.frame().await.1, "first");
    for number in 0..5_000u32 {
        assert_eq!(b.frame().await.1, number.to_le_bytes().as_slice());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_ends_even_if_nobody_reads_the_channels() {
    let (a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial(&b);
    b.up().await;
    eventually(|| a.endpoint.send(&b.key(), Lane::Votes, Bytes::from_static(b"x")).ok()).await;
    for _ in 0..200 {
        a.endpoint.send(&b.key(), Lane::Votes, Bytes::from_static(b"x")).unwrap();
    }
    eventually(|| (b.replicas.capacity() == 0).then_some(())).await;
    timeout(TEST_TIMEOUT, b.endpoint.shutdown()).await.expect("shutdown hangs");
}
