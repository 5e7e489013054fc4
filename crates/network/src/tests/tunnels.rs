//! Tests connections inside TCP.

use super::*;
use crate::{DialProblem, MAX_TCP_HANDSHAKES, RouteConfig, Routes};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

fn tcp_route(to: impl std::fmt::Display, proxy: Option<SocketAddr>) -> Route {
    let config =
        RouteConfig { proxy: proxy.map(|proxy| format!("http://{proxy}")), ..RouteConfig::new("a:1", format!("tcp://{to}")) };
    Routes::try_from(vec![config]).unwrap().to("a:1")
}

impl Peer {
    fn listen_tcp(&self, only: Option<Class>) -> SocketAddr {
        self.endpoint.listen_tcp("127.0.0.1:0".parse().unwrap(), only).unwrap()
    }

    fn dial_tcp(&self, peer: &Self, port: SocketAddr) -> Dial {
        self.endpoint.dial_route(peer.key(), tcp_route(port, None), Turn::First).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tunnel_carries_large_frames_both_ways_and_the_reason_for_its_end() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial_tcp(&b, b.listen_tcp(None));
    a.up().await;
    let connection = b.up().await;
    let large = Bytes::from_iter((0..3_000_000_u32).map(|number| (number % 251) as u8));
    a.endpoint.send(&b.key(), Lane::Bulk, large.clone()).unwrap();
    b.endpoint.send(&a.key(), Lane::Bodies, large.clone()).unwrap();
    assert!(b.frame().await == (Lane::Bulk, large.clone()) && a.frame().await == (Lane::Bodies, large));

    b.endpoint.close(connection, "a reason");
    assert!(a.down().await.1.contains("a reason"));
    a.up().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_gets_the_name_unresolved_and_its_loss_ends_the_connection_at_once() {
    let (mut a, b) = (Peer::new(1), Peer::new(2));
    let (port, proxy) = (b.listen_tcp(None), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let route = tcp_route("beta.invalid:443", Some(proxy.local_addr().unwrap()));
    let _dial = a.endpoint.dial_route(b.key(), route, Turn::First).unwrap();

    let mut stream = BufReader::new(proxy.accept().await.unwrap().0);
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        stream.read_line(&mut request).await.unwrap();
    }
    assert_eq!(request, "CONNECT beta.invalid:443 HTTP/1.1\r\nHost: beta.invalid:443\r\n\r\n");
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    assert!(stream.fill_buf().await.unwrap().windows(12).any(|bytes| bytes == b"beta.invalid"), "an ingress can route by the name");
    let mut onward = TcpStream::connect(port).await.unwrap();
    tokio::select! {
        _ = a.up() => {}
        ended = copy_bidirectional(&mut stream, &mut onward) => panic!("{ended:?}"),
    }
    drop(stream);
    assert_eq!(a.down().await.1, "connection lost: closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tunnel_that_a_firewall_has_forgotten_is_replaced_before_the_idle_timeout() {
    let (mut a, b) = (Peer::new(1), Peer::new(2));
    let (port, firewall) = (b.listen_tcp(None), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let _dial = a.dial_tcp(&b, firewall.local_addr().unwrap());
    let pass = async || (firewall.accept().await.unwrap().0, TcpStream::connect(port).await.unwrap());
    let (mut near, mut far) = pass().await;
    tokio::select! {
        _ = a.up() => {}
        ended = copy_bidirectional(&mut near, &mut far) => panic!("{ended:?}"),
    }
    // The first streams stay open, but carry nothing more.
    let (mut new_near, mut new_far) = pass().await;
    let _carrier = tokio::spawn(async move { copy_bidirectional(&mut new_near, &mut new_far).await });
    let (_, reason) = a.down().await;
    assert!(reason.contains("fell silent"), "{reason}");
    a.up().await;
}

#[tokio::test]
async fn a_password_that_was_refused_on_one_link_is_not_sent_on_another() {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://user:outdated@{}", proxy.local_addr().unwrap());
    let routes = Routes::try_from(vec![RouteConfig { proxy: Some(url), ..RouteConfig::new("*", "tcp://*:443") }]).unwrap();
    let (a, b, peer) = (Peer::new(1), Peer::new(2), key(3).public());
    let _first = a.endpoint.dial_route(peer, routes.to("one.invalid:1"), Turn::First).unwrap();
    let (mut stream, _) = proxy.accept().await.unwrap();
    stream.write_all(b"HTTP/1.1 407 Who\r\n\r\n").await.unwrap();
    eventually(|| a.endpoint.dial_detail(&peer).filter(|detail| detail.contains("407"))).await;

    let _second = b.endpoint.dial_route(peer, routes.to("other.invalid:1"), Turn::First).unwrap();
    eventually(|| b.endpoint.dial_detail(&peer).filter(|detail| detail.contains("407"))).await;
    assert!(proxy.into_std().unwrap().accept().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tunnel_admits_the_same_keys_as_udp() {
    let (replica, other) = (Peer::new(1), Peer::new(2));
    let port = replica.listen_tcp(Some(Class::Replica));
    for seed in [10, 30] {
        let refused = Peer::new(seed);
        let _dial = refused.dial_tcp(&replica, port);
        eventually(|| refused.endpoint.dial_problem(&replica.key()).filter(|problem| *problem == DialProblem::Refused)).await;
    }
    let misled = Peer::new(3);
    let _dial = misled.dial_tcp(&other, port);
    eventually(|| misled.endpoint.dial_problem(&other.key()).filter(|problem| *problem == DialProblem::WrongKey)).await;
    assert_eq!([Class::Replica, Class::Client].map(|class| replica.endpoint.connected(class).len()), [0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_a_clients_connections_over_tcp_and_udp_share_one_limit() {
    let mut replica = Peer::with(Settings { max_connections_per_client: 1, ..settings(1) });
    let (over_udp, over_tcp) = (Peer::new(10), Peer::new(10));
    let _first = over_udp.dial(&replica);
    replica.next_client().await;
    let _second = over_tcp.dial_tcp(&replica, replica.listen_tcp(None));
    eventually(|| over_tcp.endpoint.dial_problem(&replica.key()).filter(|problem| *problem == DialProblem::NoRoom)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_strangers_that_hold_connections_open_do_not_lock_out_a_member_with_their_address() {
    let (mut a, b) = (Peer::new(1), Peer::new(2));
    let port = b.listen_tcp(None);
    let mut strangers = Vec::new();
    for _ in 0..MAX_TCP_HANDSHAKES {
        strangers.push(TcpStream::connect(port).await.unwrap());
    }
    let _dial = a.dial_tcp(&b, port);
    a.up().await;
    assert_eq!((strangers[0].read(&mut [0]).await.unwrap(), b.count("too_many_connections")), (0, 1));
}

/// With one thread, a busy machine cannot delay the original without delaying the probe too.
#[tokio::test]
async fn a_clone_is_detected_through_a_tunnel() {
    let (original, clone, mut b) = (Peer::new(1), Peer::new(1), Peer::new(2));
    let port = b.listen_tcp(None);
    let _original = original.dial_tcp(&b, port);
    b.up().await;
    let _clone = clone.dial_tcp(&b, port);
    eventually(|| (b.endpoint.is_key_used_twice(&clone.key()) && clone.endpoint.is_own_key_used_twice()).then_some(())).await;
    assert_eq!(b.count("connection_replaced"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_tunnel_says_what_is_wrong() {
    let (a, b) = (Peer::new(1), Peer::new(2));
    let web_server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let _dial = a.dial_tcp(&b, web_server.local_addr().unwrap());
    let detail = async |words: &str| eventually(|| a.endpoint.dial_detail(&b.key()).filter(|detail| detail.contains(words))).await;
    let (mut stream, _) = web_server.accept().await.unwrap();
    stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
    detail("the port must lead to a replica's [tcp] address").await;
    drop(web_server);
    detail("nothing listens on that TCP port").await;
}

#[tokio::test]
async fn a_closed_udp_port_is_told_from_a_silent_one() {
    let (silent, time) = (std::net::UdpSocket::bind("127.0.0.1:0").unwrap(), Duration::from_millis(50));
    let route = Route::udp(silent.local_addr().unwrap());
    assert!(!route.is_port_closed(time).await);
    drop(silent);
    assert!(route.is_port_closed(TEST_TIMEOUT).await);
}
