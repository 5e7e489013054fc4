//! Sends several HTTP/2 frames of a large response in one write.
//!
//! Most clients accept frames of only 16 KiB, and h2 writes and flushes each alone. Every write passes through the TCP stack and wakes
//! the client, which costs more than a copy of the frame.

use bytes::{Buf, BytesMut};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The size of a write that holds one full frame, which others are likely to follow.
const FULL_FRAME_BYTES: Range<usize> = 16 << 10..17 << 10;
const BUFFER_BYTES: usize = 128 << 10;

/// The buffers of all connections, so that clients that stop reading hold little memory. Without one, each frame is written alone.
static BUFFERS: Semaphore = Semaphore::const_new(16);

/// A connection that holds full frames back until it has no room for more, another write follows, or it is flushed twice in a row.
///
/// Only hyper may write to it. The first flush wakes the task, and hyper flushes a connection whenever it is polled.
pub struct Gathering<S> {
    stream: S,
    buffers: &'static Semaphore,
    held: Option<Held>,
    skips_flush: bool,
}

struct Held {
    bytes: BytesMut,
    _permit: SemaphorePermit<'static>,
}

impl<S: AsyncWrite + Unpin> Gathering<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, buffers: &BUFFERS, held: None, skips_flush: false }
    }

    /// Copies a frame into the buffer. Returns `false` if no buffer is free.
    fn hold(&mut self, parts: &[IoSlice<'_>]) -> bool {
        if self.held.is_none()
            && let Ok(permit) = self.buffers.try_acquire()
        {
            self.held = Some(Held { bytes: BytesMut::with_capacity(BUFFER_BYTES), _permit: permit });
        }
        let Some(held) = &mut self.held else { return false };
        for part in parts {
            held.bytes.extend_from_slice(part);
        }
        self.skips_flush = true;
        true
    }

    /// Writes the held frames, and returns their buffer.
    fn poll_release(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.skips_flush = false;
        while let Some(held) = &mut self.held {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, &held.bytes))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            held.bytes.advance(written);
            if held.bytes.is_empty() {
                self.held = None;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Gathering<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathering<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_release(context))?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let size: usize = parts.iter().map(|part| part.len()).sum();
        let is_full_frame = FULL_FRAME_BYTES.contains(&size);
        let has_room = self.held.as_ref().is_none_or(|held| held.bytes.len().saturating_add(size) <= held.bytes.capacity());
        if !is_full_frame || !has_room {
            ready!(self.poll_release(context))?;
        }
        if is_full_frame && self.hold(parts) {
            return Poll::Ready(Ok(size));
        }
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.skips_flush) {
            context.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_release(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_release(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use http_body_util::{BodyExt, Empty, Full};
    use hyper::service::service_fn;
    use hyper::{Request, Response, client, server};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use std::convert::Infallible;
    use tokio::io::{AsyncWriteExt, duplex};

    const FRAME: usize = 16_393;

    /// Records the size of each write.
    struct Writes(Vec<usize>);

    impl AsyncWrite for Writes {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            self.0.push(bytes.len());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Writes and flushes each frame, as h2 does.
    async fn after_frames(buffers: &'static Semaphore, sizes: &[usize]) -> Gathering<Writes> {
        let mut connection = Gathering { buffers, ..Gathering::new(Writes(Vec::new())) };
        for &size in sizes {
            let frame = vec![7; size];
            assert_eq!(connection.write_vectored(&[IoSlice::new(&frame)]).await.unwrap(), size);
            connection.flush().await.unwrap();
        }
        connection
    }

    #[tokio::test]
    async fn full_frames_share_writes_and_other_writes_do_not_wait() {
        static ONE: Semaphore = Semaphore::const_new(1);
        let sizes = [[10].as_slice(), &[FRAME; 9], &[500, 1 << 20]].concat();
        assert_eq!(after_frames(&ONE, &sizes).await.stream.0, [10, 7 * FRAME, 2 * FRAME, 500, 1 << 20]);
    }

    #[tokio::test]
    async fn a_connection_writes_each_frame_alone_until_a_second_flush_or_a_shutdown_frees_a_buffer() {
        static ONE: Semaphore = Semaphore::const_new(1);
        let mut first = after_frames(&ONE, &[FRAME; 2]).await;
        assert_eq!(after_frames(&ONE, &[FRAME; 2]).await.stream.0, [FRAME; 2]);
        first.flush().await.unwrap();
        let mut second = after_frames(&ONE, &[FRAME; 3]).await;
        second.shutdown().await.unwrap();
        assert_eq!([first.stream.0, second.stream.0], [[2 * FRAME], [3 * FRAME]]);
        assert_eq!(ONE.available_permits(), 1);
    }

    #[tokio::test]
    async fn a_response_of_full_frames_arrives_through_a_narrow_socket_and_a_small_window() {
        let body: Bytes = (0..=250_u8).cycle().take(1 << 20).collect();
        let response = Full::new(body.clone());
        let service = service_fn(move |_| std::future::ready(Ok::<_, Infallible>(Response::new(response.clone()))));
        let (near, far) = duplex(5000);
        let serving = server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(serving.serve_connection(TokioIo::new(Gathering::new(far)), service));

        let mut calling = client::conn::http2::Builder::new(TokioExecutor::new());
        calling.initial_stream_window_size(160_u32 << 10);
        let (mut sender, connection) = calling.handshake(TokioIo::new(near)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::get("http://store.test/").body(Empty::<Bytes>::new()).unwrap();
        let received = sender.send_request(request).await.unwrap().into_body();
        assert_eq!(received.collect().await.unwrap().to_bytes(), body);
    }

    #[tokio::test]
    async fn an_http_1_response_of_the_size_of_a_frame_arrives_whether_or_not_the_connection_stays_open() {
        let body: Bytes = (0..=250_u8).cycle().take(16_400).collect();
        let response = Full::new(body.clone());
        let service = service_fn(move |_| std::future::ready(Ok::<_, Infallible>(Response::new(response.clone()))));
        let (near, far) = duplex(5000);
        let serving = server::conn::http1::Builder::new();
        tokio::spawn(serving.serve_connection(TokioIo::new(Gathering::new(far)), service));

        let (mut sender, connection) = client::conn::http1::handshake(TokioIo::new(near)).await.unwrap();
        tokio::spawn(connection);
        for persistence in ["keep-alive", "keep-alive", "close"] {
            let request = Request::get("/").header("connection", persistence).body(Empty::<Bytes>::new()).unwrap();
            sender.ready().await.unwrap();
            let received = sender.send_request(request).await.unwrap().into_body();
            assert_eq!(received.collect().await.unwrap().to_bytes(), body, "{persistence}");
        }
    }
}
