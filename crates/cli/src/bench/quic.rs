//! Measures QUIC throughput over loopback, using the replicas' network code.

use super::machine::Speed;
use crate::failure::Failure;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_network::{Channels, Class, Directory, Endpoint, Handshake, Inbound, Lane, SendError, Settings};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// A generous timeout for connecting over loopback.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The sender's pause when its queue is full.
const PAUSE: Duration = Duration::from_millis(1);
/// The capacity of the receive queue, in frames.
const QUEUE_CAPACITY: usize = 4096;
const HELLO: &[u8] = b"hello";

/// Sends frames of `bytes` bytes from one endpoint to another for `time`, and returns the rate at which they arrive.
pub async fn measure(bytes: usize, time: Duration) -> Result<Speed, Failure> {
    let keys = [SecretKey::generate().map_err(Failure::io)?, SecretKey::generate().map_err(Failure::io)?];
    let [sender_key, receiver_key] = keys.each_ref().map(SecretKey::public);
    let [sender, receiver] = keys;
    let directory = Directory::new([sender_key, receiver_key].map(|key| (key, Class::Replica)));
    let (receiver, mut inbound) = open(receiver, &directory)?;
    let (sender, mut events) = open(sender, &directory)?;
    let _dial = sender.dial(receiver_key, receiver.local_address().map_err(Failure::io)?).map_err(Failure::io)?;
    let up = tokio::time::timeout(CONNECT_TIMEOUT, events.recv()).await.ok().flatten();
    if !matches!(up, Some(Inbound::Up { .. })) {
        return Err(Failure::io("two QUIC endpoints on loopback failed to connect"));
    }
    let sending = tokio::spawn(send(sender, receiver_key, vec![7; bytes].into()));
    let speed = receive(&mut inbound, bytes, time).await;
    sending.abort();
    speed.ok_or_else(|| Failure::io("the QUIC connection on loopback was lost"))
}

fn open(key: SecretKey, directory: &Directory) -> Result<(Endpoint, mpsc::Receiver<Inbound>), Failure> {
    let mut settings = Settings::new(key, pbft_message::alpn());
    settings.listen = Some((Ipv4Addr::LOCALHOST, 0).into());
    let (channel, inbound) = mpsc::channel(QUEUE_CAPACITY);
    let channels = Channels { replicas: channel.clone(), clients: channel };
    let endpoint = Endpoint::bind(settings, directory.clone(), Arc::new(AcceptAll), channels).map_err(Failure::io)?;
    Ok((endpoint, inbound))
}

async fn send(endpoint: Endpoint, to: PublicKey, frame: bytes::Bytes) {
    loop {
        match endpoint.send(&to, Lane::Bodies, frame.clone()) {
            Ok(()) => {}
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
