//! Moves datagrams between a tunnel's stream and its queues.

use super::socket::{QUEUE_DATAGRAMS, Queues};
use crate::socket::MAX_PACKET_BYTES;
use std::io::{self, ErrorKind};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::mpsc::{Receiver, Sender};

/// Runs until the stream fails or ends, and quinn has taken all that has arrived. The last datagram may hold the peer's reason.
pub(super) async fn carry(stream: impl AsyncRead + AsyncWrite, queues: Queues) {
    let Queues { outgoing, incoming } = queues;
    let (reader, writer) = split(stream);
    // A stream that cannot be written soon ends for the reader too.
    let write = async {
        let _ = write_all(writer, outgoing).await;
        std::future::pending().await
    };
    tokio::select! {
        () = read_all(reader, &incoming) => {}
        () = write => {}
    }
    let _ = incoming.reserve_many(QUEUE_DATAGRAMS).await;
}

async fn read_all(mut reader: impl AsyncRead + Unpin, incoming: &Sender<Vec<u8>>) {
    while let Ok(datagram) = read_datagram(&mut reader).await {
        if incoming.send(datagram).await.is_err() {
            return;
        }
    }
}

/// Reads one datagram of a tunnel. A length that no QUIC packet has is an error.
#[doc(hidden)]
pub async fn read_datagram(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = reader.read_u16().await?;
    if !(1..=MAX_PACKET_BYTES).contains(&length) {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut datagram = vec![0; length.into()];
    reader.read_exact(&mut datagram).await?;
    Ok(datagram)
}

async fn write_all(mut writer: impl AsyncWrite + Unpin, mut outgoing: Receiver<Vec<u8>>) -> io::Result<()> {
    let mut datagrams = Vec::new();
    while outgoing.recv_many(&mut datagrams, QUEUE_DATAGRAMS).await > 0 {
        let mut bytes = Vec::new();
        for datagram in datagrams.drain(..) {
            let length = u16::try_from(datagram.len()).or(Err(ErrorKind::InvalidInput))?;
            bytes.extend(length.to_be_bytes());
            bytes.extend(datagram);
        }
        writer.write_all(&bytes).await?;
        writer.flush().await?;
    }
    Ok(())
}
