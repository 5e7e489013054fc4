//! One HTTP connection, which carries one request, and its deadlines.

use super::response::Response;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use pbft_node::Authorisation;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Time allowed for the request line and headers, and their maximum size. Browsers add the cookies of other local servers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_HEADER_BYTES: usize = 32 << 10;
/// Lifetime of a connection that has not shown the token.
const ANONYMOUS_LIFETIME: Duration = Duration::from_secs(10);
/// Further time for one that has, unless it carries a stream.
const AUTHORISED_LIFETIME: Duration = Duration::from_secs(170);

pub struct Connection {
    authorisation: Authorisation,
    streaming: AtomicBool,
    close: CancellationToken,
}

impl Connection {
    pub fn new(authorisation: Authorisation) -> Self {
        Self { authorisation, streaming: AtomicBool::default(), close: CancellationToken::new() }
    }

    pub fn authorise(&self) {
        self.authorisation.grant();
    }

    /// Lifts the deadline. The connection then lasts until the peer closes it or the returned token is cancelled.
    pub fn start_streaming(&self) -> CancellationToken {
        self.streaming.store(true, Ordering::Relaxed);
        self.close.clone()
    }

    /// Serves the request. Errors are the peer's problem and are ignored.
    pub async fn serve<F>(self: Arc<Self>, socket: TcpStream, respond: impl Fn(Request<Incoming>, Arc<Self>) -> F)
    where
        F: Future<Output = Response>,
    {
        let _ = socket.set_nodelay(true);
        let connection = self.clone();
        let service = service_fn(move |request| {
            let response = respond(request, connection.clone());
            async move { Ok::<_, Infallible>(response.await) }
        });
        let mut server = http1::Builder::new();
        server.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(MAX_HEADER_BYTES).keep_alive(false);
        tokio::select! {
            _ = server.serve_connection(TokioIo::new(socket), service) => {}
            () = self.expired() => {}
            () = self.close.cancelled() => {}
        }
    }

    async fn expired(&self) {
        sleep(ANONYMOUS_LIFETIME).await;
        if self.authorisation.is_granted() {
            sleep(AUTHORISED_LIFETIME).await;
        }
        if self.streaming.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }
}
