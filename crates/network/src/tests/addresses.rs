//! Tests of one key at several addresses: moved and cloned replicas, clients behind a NAT, and stateless reset keys.

use super::*;
use crate::SendError;
use crate::fault::Fault;
use crate::incumbent::check_challenger;
use crate::shared::Expected;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::UdpSocket;
use tokio_util::task::AbortOnDropHandle;

/// A NAT for one peer, with two outer ports. Datagrams for the port that is not in use are dropped.
struct Nat {
    address: SocketAddr,
    port: Arc<AtomicUsize>,
    _task: AbortOnDropHandle<()>,
}

impl Nat {
    async fn start(server: SocketAddr) -> Self {
        let bind = async || UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let (inner, outer) = (bind().await, [bind().await, bind().await]);
        let (address, port) = (inner.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
        let in_use = port.clone();
        let task = tokio::spawn(async move {
            let (mut outbound, mut inbound, mut peer) = (vec![0; 1 << 16], vec![0; 1 << 16], address);
            loop {
                let current = || in_use.load(Ordering::SeqCst);
                let listening = current();
                tokio::select! {
                    Ok((length, from)) = inner.recv_from(&mut outbound) => {
                        peer = from;
                        let _ = outer[current()].send_to(&outbound[..length], server).await;
                    }
                    Ok(length) = outer[listening].recv(&mut inbound) => if listening == current() {
                        let _ = inner.send_to(&inbound[..length], peer).await;
                    }
                }
            }
        });
        Self { address, port, _task: AbortOnDropHandle::new(task) }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_client_keeps_its_connection_when_its_nat_changes_its_port() {
    let (mut replica, mut client) = (Peer::new(1), Peer::with(Settings { listen: None, ..settings(10) }));
    let nat = Nat::start(replica.address()).await;
    let _dial = client.endpoint.dial(replica.key(), nat.address).unwrap();
    client.up().await;
    let Inbound::Up { connection, .. } = replica.next_client().await else { panic!("not Up") };
    nat.port.store(1, Ordering::SeqCst);
    replica.endpoint.send_to(connection, Lane::Votes, Bytes::from_static(b"reply")).unwrap();
    assert_eq!(client.frame().await.1, "reply");
    client.endpoint.send(&replica.key(), Lane::Votes, Bytes::from_static(b"request")).unwrap();
    assert!(matches!(replica.next_client().await, Inbound::Frame { connection: same, .. } if same == connection));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_dials_from_a_new_port_if_a_stale_nat_entry_swallows_its_packets() {
    let (mut a, b) = (Peer::new(1), Peer::new(2));
    let nat = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let _dial = a.endpoint.dial(b.key(), nat.local_addr().unwrap()).unwrap();
    let (stale, server) = (a.address(), b.address());
    let _nat = AbortOnDropHandle::new(tokio::spawn(async move {
        let (mut buffer, mut dialler) = (vec![0; 1 << 16], stale);
        while let Ok((length, from)) = nat.recv_from(&mut buffer).await {
            if from == server {
                let _ = nat.send_to(&buffer[..length], dialler).await;
            } else if from != stale {
                dialler = from;
                let _ = nat.send_to(&buffer[..length], server).await;
            }
        }
    }));
    a.up().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_restarts_at_another_address_replaces_its_dead_connection() {
    let (before, after, mut b) = (Peer::new(1), Peer::new(1), Peer::new(2));
    let nat = Nat::start(b.address()).await;
    let _old = before.endpoint.dial(b.key(), nat.address).unwrap();
    let first = b.up().await;
    drop(nat);
    let _new = after.dial(&b);
    let (gone, reason) = b.down().await;
    assert!(gone == first && reason.contains("replaced"), "{reason}");
    assert_ne!(b.up().await, first);
    assert_eq!(b.count("connection_replaced"), 1);
    assert_eq!(b.endpoint.send_to(first, Lane::Votes, Bytes::from_static(b"x")), Err(SendError::NotConnected));
    assert_eq!(b.endpoint.connected(Class::Replica), [key(1).public()]);
    assert!(!b.endpoint.is_key_used_twice(&after.key()));
}

/// With one thread, a busy machine cannot delay the original without delaying the probe too.
#[tokio::test]
async fn a_clone_is_refused_and_reported_while_the_original_stays_connected() {
    let (mut original, mut b) = (Peer::new(1), Peer::new(2));
    let dial = original.dial(&b);
    let connection = b.up().await;
    original.up().await;
    for attempts in 1..=3 {
        let clone = RawPeer::connect(1, &b).await;
        let _votes = clone.greet().await;
        let (code, reason) = clone.closed().await;
        assert!(code == 12 && reason.contains("in use twice"), "{code}: {reason}");
        eventually(|| (b.count("key_used_twice") == attempts).then_some(())).await;
    }
    assert!(b.endpoint.is_key_used_twice(&original.key()));
    b.endpoint.send_to(connection, Lane::Votes, Bytes::from_static(b"still yours")).unwrap();
    assert_eq!(original.frame().await.1, "still yours");

    drop(dial);
    assert_eq!(b.down().await.0, connection);
    let _dial = original.dial(&b);
    b.up().await;
    assert!(!b.endpoint.is_key_used_twice(&original.key()));
    assert_eq!(b.count("connection_replaced"), 0);
}

#[tokio::test]
async fn a_local_pause_does_not_let_a_clone_displace_the_original() {
    let (original, other, mut b) = (Peer::new(1), Peer::new(3), Peer::new(2));
    let shared = b.endpoint.shared.clone();
    let _original = original.dial(&b);
    let incumbent = shared.table.get(b.up().await).unwrap();
    // Any connection from another address can stand for the clone's.
    let _other = other.dial(&b);
    let challenger = shared.table.get(b.up().await).unwrap();
    let pause = async { std::thread::sleep(Duration::from_millis(500)) };
    let (verdict, ()) = tokio::join!(biased; check_challenger(&shared, &incumbent, &challenger.connection), pause);
    assert!(matches!(verdict, Err(Fault::KeyUsedTwice)), "{verdict:?}");
}

#[tokio::test]
async fn the_process_at_the_configured_address_displaces_a_clone_once() {
    let (original, clone, mut b) = (Peer::new(1), Peer::new(1), Peer::new(2));
    b.endpoint.shared.expect(original.key(), Expected { route: Route::udp(original.address()), own_turn: Turn::Second });
    let _clone = clone.dial(&b);
    let first = b.up().await;
    let _original = original.dial(&b);
    assert_eq!(b.down().await.0, first);
    b.up().await;
    eventually(|| (b.count("key_used_twice") >= 2).then_some(())).await;
    assert_eq!(b.count("connection_replaced"), 1);
}

#[test]
fn each_socket_has_its_own_reset_key_and_a_listener_keeps_it() {
    let key = |seed, listener| socket::reset_key(&settings(seed), listener).unwrap();
    let (replicas, clients) = (Some(Class::Replica), Some(Class::Client));
    let sockets = [Some((7100, replicas)), Some((7101, replicas)), Some((7100, clients)), None, None];
    let keys: BTreeSet<_> = sockets.into_iter().flat_map(|listener| [key(1, listener), key(2, listener)]).collect();
    assert_eq!(keys.len(), 10);
    assert_eq!(key(1, sockets[0]), key(1, sockets[0]));
}
