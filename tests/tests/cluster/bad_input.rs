//! Malformed and unauthorised input, sent to the test cluster's ports while honest clients are served.

use crate::{assert_healthy, assert_healthy_among, replica, start_under_load};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{Authenticator, Commit, Hello, Message, Role, SequenceNumber, Signer, View, codec};
use pbft_tests::{Keys, Plan, RawPeer, Rng, frame, test_rng};
use std::net::UdpSocket;

/// The limit on a replica's memory growth while it refuses input.
const MAX_GROWTH: u64 = 96 << 20;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn garbage_datagrams_to_every_port_change_nothing() {
    let mut random = test_rng(61);
    let (network, observer, mut load) = start_under_load(&Plan::of(4), 61, 50).await;
    let before: Vec<u64> = network.ids().into_iter().map(|id| network.memory(id)).collect();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    for _ in 0..20 {
        for id in network.ids() {
            for _ in 0..100 {
                socket.send_to(&garbage(&mut random), network.address(id)).unwrap();
            }
        }
        load.wait_for_answers(5).await;
    }
    assert_healthy(&network, &observer, load.finish().await).await;
    for (id, before) in network.ids().into_iter().zip(before) {
        let after = network.memory(id);
        assert!(after < before + MAX_GROWTH, "replica {id} grew from {before} to {after} bytes");
    }
}

/// A random datagram. Half of them start like a QUIC Initial packet.
fn garbage(random: &mut Rng) -> Vec<u8> {
    let length = 1 + random.below(1_400) as usize;
    let mut bytes: Vec<u8> = (0..length).map(|_| random.next_u64() as u8).collect();
    if random.percent(50) && length > 16 {
        bytes[..6].copy_from_slice(&[0xc3, 0, 0, 0, 1, 8]);
    }
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_handshakes_are_refused_and_counted_by_reason() {
    let (network, observer, load) = start_under_load(&Plan::of(4), 62, 20).await;
    let unknown = Keys::generate().unwrap().transport;
    let member = &network.client_keys(0).transport;
    for id in network.ids() {
        let to = network.address(id);
        let count = async |reason| network.refusal_count(&observer, id, reason).await;

        let before = count("unknown_key").await;
        wait_until_refused(RawPeer::connect(&unknown, to).await).await;
        network.wait_for_refusal(&observer, id, "unknown_key", before).await;

        let before = count("handshake_failed").await;
        wait_until_refused(RawPeer::connect_as(member.public(), &unknown, to).await).await;
        network.wait_for_refusal(&observer, id, "handshake_failed", before).await;

        let before = count("alpn_mismatch").await;
        wait_until_refused(RawPeer::connect_with_alpn(vec![b"pbft/999".to_vec()], member, to).await).await;
        network.wait_for_refusal(&observer, id, "alpn_mismatch", before).await;
    }
    assert_healthy(&network, &observer, load.finish().await).await;
}

/// Waits for the refusal. With TLS 1.3 it may arrive after the client's side of the handshake has completed.
async fn wait_until_refused(connected: Result<RawPeer, quinn::ConnectionError>) {
    if let Ok(peer) = connected {
        peer.close_reason().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_frames_close_the_connection_and_are_counted_by_reason() {
    let (network, observer, load) = start_under_load(&Plan::of(4), 63, 20).await;
    let cluster = network.genesis.cluster_id();
    let key = &network.client_keys(3).transport;
    for id in network.ids() {
        let member = async || RawPeer::connect(key, network.address(id)).await.unwrap();
        let count = async |reason| network.refusal_count(&observer, id, reason).await;

        let before = count("hello_refused").await;
        let foreign = member().await;
        let _votes = foreign.send_client_hello(Digest::of("another cluster", &[])).await;
        let reason = foreign.close_reason().await;
        assert!(reason.contains("compare the genesis files"), "{reason}");
        network.wait_for_refusal(&observer, id, "hello_refused", before).await;
        network.wait_for_refusal(&observer, id, "other_cluster", 0).await;

        let before = count("hello_refused").await;
        let pretender = member().await;
        let role = Role::Replica { replica: replica(0), status: None };
        let _votes = pretender.send_hello(Hello::new(cluster, role)).await;
        let reason = pretender.close_reason().await;
        assert!(reason.contains("does not match the connection's key"), "{reason}");
        network.wait_for_refusal(&observer, id, "hello_refused", before).await;

        // The bytes to send, whether the lane ends after them, the counter, and the reason for closing.
        let invalid = [
            (vec![0xff; 4], false, "oversize_frame", "a frame of 4294967295 bytes"),
            (vec![100, 0, 0, 0, 1, 2, 3], true, "malformed_stream", "a lane was ended"),
            (vec![0; 4], false, "malformed_stream", "an empty frame"),
            (frame(b"no message of this protocol"), false, "malformed_message", "malformed_message"),
        ];
        for (bytes, ends_lane, counter, expected) in invalid {
            let before = count(counter).await;
            let peer = member().await;
            let mut votes = peer.send_client_hello(cluster).await;
            votes.write_all(&bytes).await.unwrap();
            if ends_lane {
                votes.finish().unwrap();
            }
            let reason = peer.close_reason().await;
            assert!(reason.contains(expected), "{reason}");
            network.wait_for_refusal(&observer, id, counter, before).await;
        }
    }
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn oversize_frames_and_excess_connections_use_little_memory() {
    let (network, observer, mut load) = start_under_load(&Plan::of(4), 64, 20).await;
    let (id, cluster) = (replica(0), network.genesis.cluster_id());
    let key = &network.client_keys(3).transport;
    let (before, counted) = (network.memory(id), network.refusal_count(&observer, id, "oversize_frame").await);
    for _ in 0..40 {
        let oversize = RawPeer::connect(key, network.address(id)).await.unwrap();
        let mut votes = oversize.send_client_hello(cluster).await;
        votes.write_all(&[0xff; 4]).await.unwrap();
        oversize.close_reason().await;
    }
    network.wait_for_refusal(&observer, id, "oversize_frame", counted + 39).await;

    // Start frames of the maximum length, and never complete them.
    let mut slow = Vec::new();
    for _ in 0..16 {
        let peer = RawPeer::connect(key, network.address(id)).await.unwrap();
        let mut votes = peer.send_client_hello(cluster).await;
        let longest = u32::try_from(network.genesis.parameters.max_request_bytes * 2).unwrap();
        votes.write_all(&longest.to_le_bytes()).await.unwrap();
        votes.write_all(&[7; 1000]).await.unwrap();
        // Wait for the replica's hello, so that this connection counts before the next one arrives.
        let mut frames = peer.accept_vote_lane().await;
        frames.next().await;
        slow.push((peer, votes, frames));
    }
    let one_too_many = RawPeer::connect(key, network.address(id)).await.unwrap();
    let reason = one_too_many.close_reason().await;
    assert!(reason.contains("too many connections"), "{reason}");
    network.wait_for_refusal(&observer, id, "too_many_connections", 0).await;
    load.wait_for_answers(100).await;
    let after = network.memory(id);
    assert!(after < before + MAX_GROWTH, "replica {id} grew from {before} to {after} bytes");
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_replica_that_sends_invalid_messages_is_disconnected_and_nobody_is_accused() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 65, 20).await;
    let faulty = replica(3);
    network.kill(faulty);
    let stolen = network.replica_keys(faulty).clone();
    let domain = *Authenticator::new(network.genesis.clone()).domain();
    // A vote for the current view might not be verified on arrival (R33).
    let commit = |replica| Commit { view: View(100), sequence: SequenceNumber(1), digest: Digest::ZERO, replica };
    let sign = |by, key: &SecretKey| Message::Commit(Signer::new(by, domain, key.clone()).sign(commit(by)).into_inner());
    let messages = [
        ("bad_signature", codec::encode(&sign(faulty, &Keys::generate().unwrap().signing))),
        ("not_the_sender", codec::encode(&sign(replica(1), &stolen.signing))),
        ("malformed_message", b"no message of this protocol".to_vec()),
        ("oversize_frame", vec![]),
    ];
    let honest = [replica(0), replica(1), replica(2)];
    for id in honest {
        for (name, message) in &messages {
            let before = network.refusal_count(&observer, id, name).await;
            let peer = RawPeer::connect(&stolen.transport, network.address(id)).await.unwrap();
            let role = Role::Replica { replica: faulty, status: None };
            let mut votes = peer.send_hello(Hello::new(network.genesis.cluster_id(), role)).await;
            let wire = if message.is_empty() { vec![0xff; 4] } else { frame(message) };
            votes.write_all(&wire).await.unwrap();
            peer.close_reason().await;
            network.wait_for_refusal(&observer, id, name, before).await;
        }
        load.wait_for_answers(20).await;
    }
    network.assert_no_evidence(&observer).await;
    network.start(faulty);
    load.wait_for_answers(50).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.ids()).await;
}
