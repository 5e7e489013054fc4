//! Serves HTTP/2 clients whose `:authority` is not a host and a port.
//!
//! etcd ignores that header. Its Go client 3.5.0 sends a list of endpoints in it, and many gRPC libraries send the path of a Unix
//! socket. h2 resets such a stream and has no option to accept it, so the value is replaced before h2 reads it. `frames` finds the
//! header blocks among a connection's bytes, and `fields` finds the authority in a block.
//!
//! A patched h2 would not reach those who build from the published crates.

mod fields;
mod frames;

use bytes::Bytes;
use frames::FrameFilter;
use hyper::http::uri::Authority;
use std::borrow::Cow;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The host and port at which a client can reach the gateway again: those that it has named, or else the socket's own.
pub fn reachable_at(named: Option<Authority>, socket: Option<&SocketAddr>) -> Option<String> {
    match named {
        Some(named) if named.as_str().as_bytes() != [fields::PLACEHOLDER] => Some(named.to_string()),
        // A wildcard address reports IPv4 connections in the form of IPv6.
        _ => socket.map(|socket| SocketAddr::new(socket.ip().to_canonical(), socket.port()).to_string()),
    }
}

/// A client's connection, from which only valid authorities are read. Bytes that need no change stay in the reader's buffer.
pub struct AnyAuthority<S> {
    stream: S,
    filter: FrameFilter,
    /// The filter's output that has yet to be read.
    filtered: Bytes,
}

impl<S> AnyAuthority<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, filter: FrameFilter::default(), filtered: Bytes::new() }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AnyAuthority<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let start = buffer.filled().len();
        // Returning without a byte would mean the end of the stream.
        while buffer.filled().len() == start {
            if !this.filtered.is_empty() {
                let count = this.filtered.len().min(buffer.remaining());
                buffer.put_slice(&this.filtered.split_to(count));
                break;
            }
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            let received = buffer.filled().get(start..).unwrap_or_default();
            if received.is_empty() {
                break;
            }
            let kept = match this.filter.push(received) {
                Cow::Borrowed(unchanged) => unchanged.len(),
                Cow::Owned(filtered) => {
                    this.filtered = filtered.into();
                    0
                }
            };
            buffer.set_filled(start.saturating_add(kept));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AnyAuthority<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::fields::tests::{huffman, plain};
    use super::frames::tests::{connection, headers};
    use super::*;
    use hyper::body::Incoming;
    use hyper::server::conn::http2::Builder;
    use hyper::service::service_fn;
    use hyper::{Request, Response};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use std::convert::Infallible;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex, join, sink};
    use tokio::sync::mpsc::unbounded_channel;

    /// Sends a request with each of the encoded `fields` to hyper, five bytes at a time. Returns the authorities that it sees.
    async fn served(fields: &[Vec<u8>]) -> Vec<String> {
        let (seen, mut authorities) = unbounded_channel();
        let service = service_fn(move |request: Request<Incoming>| {
            seen.send(request.uri().authority().map(Authority::to_string).unwrap_or_default()).unwrap();
            std::future::ready(Ok::<_, Infallible>(Response::new(String::new())))
        });
        let (mut client, server) = duplex(5);
        let stream = TokioIo::new(AnyAuthority::new(join(server, sink())));
        tokio::spawn(Builder::new(TokioExecutor::new()).serve_connection(stream, service));
        client.write_all(&connection(&[])).await.unwrap();
        let mut found = Vec::new();
        for (stream, fields) in (1..=u8::MAX).step_by(2).zip(fields) {
            // The static table has POST, http and the root path.
            let block = [&[0x83, 0x86, 0x84], fields.as_slice()].concat();
            client.write_all(&headers(stream, &block)).await.unwrap();
            found.push(authorities.recv().await.unwrap());
        }
        found
    }

    #[tokio::test]
    async fn hyper_serves_every_authority_and_keeps_the_valid_ones() {
        let fields = [
            [vec![0x41], huffman("store.test:2379")].concat(),
            [vec![0x41], huffman("#initially=[127.0.0.1:2379]")].concat(),
            vec![0x80 | 62],
            vec![0x80 | 63],
            [vec![0x40], plain(":authority"), plain("run%2Fetcd.sock")].concat(),
            [vec![0x40 | 62], plain("/run/etcd.sock")].concat(),
            vec![0x81],
            vec![0x80 | 65],
        ];
        assert_eq!(served(&fields).await, ["store.test:2379", "-", "-", "store.test:2379", "-", "-", "", "store.test:2379"]);
    }

    #[tokio::test]
    async fn a_stream_that_ends_within_a_block_ends_for_the_reader() {
        let whole = connection(&[headers(1, &[0x83, 0x81])]);
        let (_, cut) = whole.split_last().unwrap();
        let mut read = Vec::new();
        AnyAuthority::new(cut).read_to_end(&mut read).await.unwrap();
        assert_eq!(read, connection(&[]));
    }

    #[test]
    fn a_client_that_names_no_host_is_told_the_sockets_address() {
        let socket: SocketAddr = "[::ffff:10.0.0.1]:2379".parse().unwrap();
        let reached = |named: Option<&'static str>| reachable_at(named.map(Authority::from_static), Some(&socket)).unwrap();
        assert_eq!([Some("store.test:80"), Some("-"), None].map(reached), ["store.test:80", "10.0.0.1:2379", "10.0.0.1:2379"]);
    }
}
