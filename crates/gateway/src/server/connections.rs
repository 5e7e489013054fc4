//! Accepts connections up to a limit, and serves HTTP/1 and HTTP/2 on each.

use super::authority::AnyAuthority;
use super::call::{Connection, Shared};
use super::listener::{Arrival, Listener, Site};
use super::routes;
use crate::errors::gateway_error;
use crate::identity::Identity;
use crate::limits::{HANDSHAKE_TIMEOUT, MAX_CALLS_PER_CONNECTION, MAX_HEADER_BYTES, MAX_METRICS_CONNECTIONS};
use crate::metrics::GaugeGuard;
use crate::tls::Accepted;
use crate::transport::{Encoding, Gathering, error_response};
use futures_util::future::select_all;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use pbft_client::deferred;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;
use tonic::Code;

/// Time that calls in progress have to finish when the gateway stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after a failed `accept`, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The interval of HTTP/2 pings, and the time allowed for an answer. They find clients that hang although their host answers.
const PING_INTERVAL: Duration = Duration::from_secs(60);
/// The size of HTTP/1's buffers for a connection, and of HTTP/2's send buffer for a stream.
const BUFFER_BYTES: usize = 32 << 10;
/// The bytes that a client may send on one HTTP/2 stream before the gateway reads them.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// The same for a whole connection. h2 also derives a budget from it, and closes a connection that has more than one small unread
/// frame per 512 bytes of this window. That must not happen to a client that fills a stream's window with one frame per message.
/// The size costs no memory for long, because calls keep reading their bodies while they wait.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
/// The same for a connection whose certificate is refused.
const REFUSED_WINDOW_BYTES: u32 = 128 << 10;

/// Serves connections until `stop` completes. At most `max_clients` of them are to the URLs for clients.
pub async fn serve(mut listeners: Vec<Listener>, max_clients: usize, shared: Arc<Shared>, stop: impl Future<Output = ()>) {
    let mut tasks = JoinSet::new();
    let mut clients = OpenConnections::default();
    let mut monitors = OpenConnections::default();
    let mut stop = pin!(stop);
    loop {
        // No listener is always first, so a flood on one does not shut out the others.
        listeners.rotate_left(1);
        // A replaced connection keeps its file until its task has ended, so a burst must wait for that.
        let has_room = tasks.len() <= max_clients.saturating_add(MAX_METRICS_CONNECTIONS);
        let accepted = tokio::select! {
            (accepted, ..) = select_all(listeners.iter().map(|listener| Box::pin(listener.accept()))), if has_room => accepted,
            Some(_) = tasks.join_next() => continue,
            () = &mut stop => break,
        };
        match accepted {
            Ok(arrival) => {
                let (open, limit) =
                    if arrival.site.serves_calls { (&mut clients, max_clients) } else { (&mut monitors, MAX_METRICS_CONNECTIONS) };
                match open.admit(limit) {
                    Some(connection) => drop(tasks.spawn(serve_socket(arrival, connection, shared.clone()))),
                    None => tracing::warn!(
                        event = "connection_refused",
                        limit,
                        "too many busy connections: the limit follows the gateway's memory and its limit on open files"
                    ),
                }
            }
            Err(error) => {
                tracing::warn!(event = "accept_failed", %error, "cannot accept a connection: check the limit on open files");
                clients.close_oldest_idle();
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listeners);
    shared.stopping.cancel();
    let _ = timeout(DRAIN_TIMEOUT, tasks.join_all()).await;
}

/// The open connections, oldest first. A connection's task holds one reference to it, and each call in progress another.
#[derive(Default)]
struct OpenConnections(Vec<Weak<Connection>>);

impl OpenConnections {
    /// Registers a new connection, unless `limit` others are busy.
    fn admit(&mut self, limit: usize) -> Option<Arc<Connection>> {
        if self.0.len() >= limit {
            self.0.retain(|connection| connection.strong_count() > 0);
        }
        if self.0.len() >= limit {
            self.close_oldest_idle()?;
        }
        let connection = Arc::default();
        self.0.push(Arc::downgrade(&connection));
        Some(connection)
    }

    fn close_oldest_idle(&mut self) -> Option<()> {
        let idle = self.0.iter().position(|connection| connection.strong_count() == 1)?;
        if let Some(connection) = self.0.remove(idle).upgrade() {
            connection.close.cancel();
        }
        Some(())
    }
}

async fn serve_socket(Arrival { socket, peer, local_user, site }: Arrival, connection: Arc<Connection>, shared: Arc<Shared>) {
    let _counted = GaugeGuard::new(&shared.metrics.connections);
    let serve = async {
        let peer = connection.peer.get_or_init(|| peer);
        if let Either::Left(tcp) = &socket
            && let Ok(address) = tcp.local_addr()
        {
            _ = connection.local_address.set(address);
        }
        let local_user = local_user.map(Identity::LocalUser);
        let Some(tls) = &site.tls else {
            connection.authenticate(local_user);
            return serve_http(socket, &site, &connection, &shared).await;
        };
        match tls.accept(socket).await {
            Ok(Accepted::Client { stream, holder }) => {
                connection.authenticate(holder.map(Identity::Certificate).or(local_user));
                serve_http(stream, &site, &connection, &shared).await;
            }
            Ok(Accepted::Refused { stream, reason }) => {
                tracing::warn!(event = "tls_failed", peer, error = reason, "a client's certificate was refused");
                serve_refusal(stream, reason).await;
            }
            Err(error) => tracing::warn!(event = "tls_failed", peer, error, "a client's TLS handshake failed"),
        }
    };
    connection.close.run_until_cancelled(serve).await;
}

/// Answers every request with the reason for refusing the client's certificate, for a few seconds. A TLS alert cannot carry it.
async fn serve_refusal(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, reason: String) {
    let status = gateway_error(Code::Unauthenticated, format!("the client certificate is refused: {reason}"));
    let service = service_fn(|request: Request<Incoming>| {
        std::future::ready(Ok::<_, Infallible>(error_response(Encoding::of(request.headers()), &status)))
    });
    let mut builder = http_builder();
    builder.http2().initial_connection_window_size(REFUSED_WINDOW_BYTES);
    let _ = timeout(HANDSHAKE_TIMEOUT, builder.serve_connection(TokioIo::new(AnyAuthority::new(io)), service)).await;
}

fn http_builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    // A header timeout would also close idle connections, which some clients do not expect. The connection limit bounds them.
    builder.http1().header_read_timeout(None).max_buf_size(BUFFER_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL)
        .max_concurrent_streams(MAX_CALLS_PER_CONNECTION)
        .max_pending_accept_reset_streams(MAX_CALLS_PER_CONNECTION as usize)
        .max_header_list_size(MAX_HEADER_BYTES)
        .max_send_buf_size(BUFFER_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    builder
}

async fn serve_http(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    site: &Arc<Site>,
    connection: &Arc<Connection>,
    shared: &Arc<Shared>,
) {
    let builder = http_builder();
    let service = service_fn(|request| {
        // The future has many kilobytes, and would be copied at each step on the way to its task.
        let response = Box::pin(routes::respond(request, site.clone(), connection.clone(), shared.clone()));
        async { Ok::<_, Infallible>(response.await) }
    });
    let mut serving = pin!(builder.serve_connection(TokioIo::new(AnyAuthority::new(Gathering::new(io))), service));
    // Deferring lets the responses that are ready together share one write. An error concerns only this client, which sees it too.
    if shared.stopping.run_until_cancelled(deferred(serving.as_mut())).await.is_none() {
        serving.as_mut().graceful_shutdown();
        let _ = serving.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_the_limit_a_connection_replaces_the_oldest_idle_one() {
        let mut open = OpenConnections::default();
        let [busy, idle, newer] = [(); 3].map(|()| open.admit(3).unwrap());
        let _call = busy.clone();
        let newest = open.admit(3).unwrap();
        assert_eq!([&busy, &idle, &newer].map(|connection| connection.close.is_cancelled()), [false, true, false]);
        let calls = [newer.clone(), newest.clone()];
        assert!(open.admit(3).is_none());
        drop((calls, newest));
        assert!(open.admit(3).is_some() && !newer.close.is_cancelled());
    }
}
