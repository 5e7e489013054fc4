//! Fuzzes what a TCP route parses: its settings, a proxy's response, and the datagrams of a tunnel.
//!
//! No input causes a panic. A route adds no line to a proxy's request, and a reader takes exactly the bytes of what it returns.

use pbft_network::{Proxy, RouteConfig, Routes, read_datagram};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

pub fn run(data: &[u8]) {
    settings(&String::from_utf8_lossy(data));
    response(data);
    datagrams(data);
}

/// Reading from memory never waits.
fn at_once<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else { panic!("it waits") };
    output
}

/// The lines are a route's `member`, `to` and `proxy`. The whole text also serves as a member's address.
fn settings(text: &str) {
    let mut lines = text.lines();
    let mut config = RouteConfig::new(lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    config.proxy = lines.next().map(str::to_owned);
    if let Ok(routes) = Routes::try_from(vec![config.clone()]) {
        assert_eq!(routes.unused(std::slice::from_ref(&config.member)), [""; 0]);
        assert!(!routes.to(text).to_string().contains('\n'));
    }
    if let Some(Ok(proxy)) = config.proxy.map(|url| url.parse::<Proxy>()) {
        let mut stream = tokio::io::join(&[][..], Vec::new());
        assert!(at_once(proxy.connect(&mut stream, text)).is_err());
        let request = String::from_utf8(stream.into_inner().1).expect("the request is text");
        assert_eq!(request.lines().count(), 3 + request.matches("\nProxy-Authorization: ").count().min(1));
    }
}

fn response(data: &[u8]) {
    let proxy: Proxy = "http://proxy:3128".parse().expect("a valid proxy");
    let mut stream = tokio::io::join(data, Vec::new());
    if at_once(proxy.connect(&mut stream, "member:443")).is_ok() {
        let head = &data[..data.len() - stream.into_inner().0.len()];
        assert!(head.ends_with(b"\n\r\n") || head.ends_with(b"\n\n"));
        assert_eq!(head.trim_ascii_start().get(8..10), Some(&b" 2"[..]));
    }
}

fn datagrams(data: &[u8]) {
    let (mut unread, mut framed) = (data, Vec::new());
    while let Ok(datagram) = at_once(read_datagram(&mut unread)) {
        assert!((1..=6500).contains(&datagram.len()));
        framed.extend((datagram.len() as u16).to_be_bytes());
        framed.extend(datagram);
    }
    assert!(data.starts_with(&framed));
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 4] = [
        b"*\ntcp://*:443\nhttp://user:p%40ss@proxy.example.org:3128/",
        b"[::1]:7100\nudp://beta.example.org:7200",
        b"HTTP/1.1 200 Connection established\r\nVia: 1.1 proxy\r\n\r\n\x16\x03",
        b"\x00\x03one\x00\x01x\x19\x65",
    ];
    seeds.map(<[u8]>::to_vec).into()
}
