//! Tests with peers that send malformed data or stop reading.

use super::*;

/// Returns a connection that is up, and its votes lane.
async fn connected(b: &mut Peer) -> (RawPeer, quinn::SendStream) {
    let raw = RawPeer::connect(1, b).await;
    let votes = raw.greet().await;
    b.up().await;
    (raw, votes)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversize_length_closes_the_connection_and_is_counted() {
    let mut b = Peer::new(2);
    let (raw, mut votes) = connected(&mut b).await;
    votes.write_all(&[0xff; 4]).await.unwrap();
    let (code, reason) = raw.closed().await;
    assert_eq!(code, 7);
    assert_eq!(reason, "a frame of 4294967295 bytes on the votes lane, where at most 8388608 are allowed");
    assert_eq!(b.down().await.1, reason);
    assert_eq!(b.count("oversize_frame"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn frame_size_limit_depends_on_the_peer_class() {
    let mut narrow = settings(2);
    narrow.clients.max_frame = 100;
    let mut b = Peer::with(narrow);
    let (client, replica) = (RawPeer::connect(10, &b).await, RawPeer::connect(1, &b).await);
    let frame = [[101, 0, 0, 0].as_slice(), &[9; 101]].concat();
    let (mut of_client, mut of_replica) = (client.greet().await, replica.greet().await);
    b.up().await;
    of_client.write_all(&frame).await.unwrap();
    of_replica.write_all(&frame).await.unwrap();
    assert_eq!(b.frame().await.1.len(), 101);
    assert_eq!(client.closed().await.0, 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_frame_closes_the_connection() {
    let mut b = Peer::new(2);
    let (raw, mut votes) = connected(&mut b).await;
    votes.write_all(&[0; 4]).await.unwrap();
    assert_eq!(raw.closed().await, (8, "malformed stream: an empty frame".into()));
    b.down().await;
    assert_eq!(b.count("malformed_stream"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_lane_closes_the_connection() {
    let mut b = Peer::new(2);
    let (raw, _votes) = connected(&mut b).await;
    let _stream = raw.open(&[9]).await;
    assert_eq!(raw.closed().await, (8, "malformed stream: an unknown lane".into()));
    b.down().await;
    assert_eq!(b.count("malformed_stream"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_stream_of_a_lane_closes_the_connection() {
    let mut b = Peer::new(2);
    let (raw, _votes) = connected(&mut b).await;
    let _stream = raw.greet().await;
    assert_eq!(raw.closed().await, (8, "malformed stream: a second stream of a lane".into()));
    b.down().await;
    assert_eq!(b.count("malformed_stream"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_frame_is_dropped_when_the_lane_ends() {
    let mut b = Peer::new(2);
    let (raw, mut votes) = connected(&mut b).await;
    votes.write_all(b"\x05\0\0\0whole\x06\0\0\0part").await.unwrap();
    votes.finish().unwrap();
    assert_eq!(b.frame().await.1, "whole");
    assert_eq!(b.down().await.1, "malformed stream: a lane was ended");
    assert_eq!(raw.closed().await.0, 8);
    assert_eq!(b.count("malformed_stream"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_frame_is_dropped_when_the_connection_ends() {
    let mut b = Peer::new(2);
    let (raw, mut votes) = connected(&mut b).await;
    votes.write_all(b"\x05\0\0\0whole\x06\0\0\0part").await.unwrap();
    assert_eq!(b.frame().await.1, "whole");
    raw.connection.close(0u32.into(), b"gone\nforged log line");
    let (_, reason) = b.down().await;
    assert!(reason.contains(r"gone\nforged"), "the reason must be escaped for logs: {reason}");
    assert_eq!(b.count("malformed_stream"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_caller_closes_a_connection_with_a_reason() {
    let mut b = Peer::new(2);
    let raw = RawPeer::connect(1, &b).await;
    let _votes = raw.greet().await;
    let connection = b.up().await;
    b.endpoint.close(connection, "malformed message");
    assert_eq!(raw.closed().await, (1, "malformed message".into()));
    assert_eq!(b.down().await, (connection, "malformed message".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_on_the_port_leaves_it_working() {
    let (mut a, b) = (Peer::new(1), Peer::new(2));
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    for length in 1..1_400usize {
        let fill: Vec<u8> = (0..length).map(|at| ((at * 31 + length * 17) % 256) as u8 | 0xc0).collect();
        socket.send_to(&fill, b.address()).unwrap();
    }
    let _dial = a.dial(&b);
    a.up().await;
}

/// Sends one whole frame on a lane, then only the start of a frame of `next` bytes.
async fn half_sent(client: &RawPeer, lane: &[u8], next: u32) -> quinn::SendStream {
    client.open(&[lane, b"\x05\0\0\0whole", &next.to_le_bytes(), b"beginning"].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_unfinished_large_frames_do_not_block_other_clients() {
    let mut large = settings(2);
    // Four such frames would use up the inbound budget.
    large.clients.max_frame = 64 << 20;
    let max = large.clients.max_frame;
    let mut b = Peer::with(large);
    let greedy = [RawPeer::connect(10, &b).await, RawPeer::connect(11, &b).await];
    let mut streams = Vec::new();
    for client in &greedy {
        streams.push(half_sent(client, b"\x01\x05\0\0\0hello", max).await);
        streams.push(half_sent(client, b"\x02", max).await);
    }
    for _ in 0..6 {
        b.next_client().await; // two `Up` events and four whole frames
    }
    let other = RawPeer::connect(12, &b).await;
    let mut votes = other.greet().await;
    assert!(matches!(b.next_client().await, Inbound::Up { .. }));
    votes.write_all(&[20_000_u32.to_le_bytes().as_slice(), &[7; 20_000]].concat()).await.unwrap();
    assert!(matches!(b.next_client().await, Inbound::Frame { peer, .. } if peer == key(12).public()));
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_clients_that_stop_reading_do_not_use_up_the_outbound_budget() {
    let mut deep = settings(2);
    deep.clients.queue_bytes = 1 << 30;
    let mut b = Peer::with(deep);
    let stalled = [RawPeer::connect(10, &b).await, RawPeer::connect(11, &b).await];
    let _votes = [stalled[0].greet().await, stalled[1].greet().await];
    let mut other = Peer::new(12);
    let _dial = other.dial(&b);
    for _ in 0..3 {
        assert!(matches!(b.next_client().await, Inbound::Up { .. }));
    }
    other.up().await;
    let reply = Bytes::from(vec![7; 1 << 20]);
    for client in [10, 11] {
        while b.endpoint.send(&key(client).public(), Lane::Votes, reply.clone()).is_ok() {}
    }
    assert_eq!(b.endpoint.send(&other.key(), Lane::Votes, reply.clone()), Ok(()));
    assert_eq!(other.frame().await.1, reply);
}
