//! Measures QUIC throughput over loopback or an emulated link, using the replicas' network code.

use super::figures::Speed;
use crate::testnet::cluster::free_ports;
use crate::testnet::link_options::start_links;
use crate::{Link, Links};
use pbft_client::command::signing_key::random_key;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_network::{Channels, Class, Dial, Directory, Endpoint, Handshake, Inbound, Lane, SendError, Settings};
use pbft_os::command::failure::Failure;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// A generous timeout for connecting over loopback.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The sender's pause when its queue is full.
const PAUSE: Duration = Duration::from_millis(1);
/// The capacity of the receive queue, in frames.
const QUEUE_CAPACITY: usize = 4096;
/// Frames of this size are small, so they all share their lane's stream.
const STREAM_FRAME_BYTES: usize = 10_000;
const HELLO: &[u8] = b"hello";

/// Sends frames of `bytes` bytes from one endpoint to another for `time`, and returns the rate at which they arrive.
pub async fn measure(bytes: usize, time: Duration) -> Result<Speed, Failure> {
    let mut pair = Pair::connect(None).await?;
    let sending = tokio::spawn(send(pair.sender.clone(), pair.receiver_key, vec![7; bytes].into(), usize::MAX));
    let speed = receive(&mut pair.inbound, bytes, time).await;
    sending.abort();
    speed.ok_or_else(connection_lost)
}

/// The time that one stream of a new connection takes to carry `bytes` over `link`.
pub async fn transfer_time(bytes: usize, link: Link) -> Result<Duration, Failure> {
    let mut pair = Pair::connect(Some(link)).await?;
    let (started, frames) = (Instant::now(), bytes.div_ceil(STREAM_FRAME_BYTES));
    tokio::spawn(send(pair.sender.clone(), pair.receiver_key, vec![7; STREAM_FRAME_BYTES].into(), frames));
    for _ in 0..frames {
        let Some(Inbound::Frame { .. }) = pair.inbound.recv().await else { return Err(connection_lost()) };
    }
    Ok(started.elapsed())
}

/// Two connected endpoints.
struct Pair {
    sender: Endpoint,
    receiver_key: PublicKey,
    /// The events of the receiver.
    inbound: mpsc::Receiver<Inbound>,
    _keep_alive: (Endpoint, mpsc::Receiver<Inbound>, Dial, Option<Links>),
}

impl Pair {
    async fn connect(link: Option<Link>) -> Result<Self, Failure> {
        let keys = [random_key()?, random_key()?];
        let [sender_key, receiver_key] = keys.each_ref().map(SecretKey::public);
        let [sender, receiver] = keys;
        let directory = Directory::new([sender_key, receiver_key].map(|key| (key, Class::Replica)));
        let (receiver, mut inbound) = open(receiver, Some((Ipv4Addr::LOCALHOST, 0).into()), &directory)?;
        let (sender, mut events) = open(sender, None, &directory)?;
        let address = receiver.local_address().map_err(Failure::io)?;
        // The sender takes the place of a client.
        let links = link.map(|link| start_links(&[address], &free_ports(1)?, link)).transpose()?;
        let route = links.as_ref().and_then(|links| links.proxies().first()).unwrap_or(&address);
        let dial = sender.dial(receiver_key, route).map_err(Failure::io)?;
        for events in [&mut events, &mut inbound] {
            let Ok(Some(Inbound::Up { .. })) = tokio::time::timeout(CONNECT_TIMEOUT, events.recv()).await else {
                return Err(Failure::io("two QUIC endpoints on loopback failed to connect"));
            };
        }
        Ok(Self { sender, receiver_key, inbound, _keep_alive: (receiver, events, dial, links) })
    }
}

fn connection_lost() -> Failure {
    Failure::io("the QUIC connection on loopback was lost")
}

fn open(key: SecretKey, listen: Option<SocketAddr>, directory: &Directory) -> Result<(Endpoint, mpsc::Receiver<Inbound>), Failure> {
    let mut settings = Settings::new(key, pbft_message::alpn());
    settings.listen = listen;
    let (channel, inbound) = mpsc::channel(QUEUE_CAPACITY);
    let channels = Channels { replicas: channel.clone(), clients: channel };
    let endpoint = Endpoint::bind(settings, directory.clone(), Arc::new(AcceptAll), channels).map_err(Failure::io)?;
    Ok((endpoint, inbound))
}

async fn send(endpoint: Endpoint, to: PublicKey, frame: bytes::Bytes, mut count: usize) {
    while count > 0 {
        match endpoint.send(&to, Lane::Bodies, frame.clone()) {
            Ok(()) => count = count.saturating_sub(1),
            Err(SendError::Full) => tokio::time::sleep(PAUSE).await,
            Err(_) => return,
        }
    }
}

async fn receive(inbound: &mut mpsc::Receiver<Inbound>, bytes: usize, time: Duration) -> Option<Speed> {
    while !matches!(inbound.recv().await?, Inbound::Frame { .. }) {}
    let (started, mut count) = (Instant::now(), 0u64);
    while started.elapsed() < time {
        let Inbound::Frame { .. } = inbound.recv().await? else { return None };
        count = count.saturating_add(1);
    }
    Some(Speed::new(bytes, count, started.elapsed()))
}

/// A handshake that accepts every peer in the directory.
struct AcceptAll;

impl Handshake for AcceptAll {
    fn greeting(&self, _class: Class) -> bytes::Bytes {
        HELLO.into()
    }

    fn accept_greeting(&self, _peer: &PublicKey, _class: Class, _hello: &[u8]) -> Result<(), String> {
        Ok(())
    }
}
