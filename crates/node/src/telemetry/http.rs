//! The HTTP server for `/metrics`, `/healthz`, `/readyz`, `/status`, `/report` and `/poll`.

use crate::telemetry::accept::AcceptLimits;
use crate::telemetry::inspector::Inspector;
use crate::telemetry::{local_report, metrics, poll_page, status_page};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use pbft_network::listen_tcp;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Each connection carries one request, so the rate bounds the CPU time spent on HTTP. The burst lets a command read a few pages
/// without waiting for each.
const LIMITS: AcceptLimits =
    AcceptLimits { connections: 16, interval: Duration::from_millis(10), burst: Duration::from_millis(60) };
/// Length of the kernel's accept queue.
const BACKLOG: u16 = 64;
/// Time allowed for receiving a request and sending its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of the request line and headers.
const MAX_REQUEST_BYTES: usize = 8 << 10;
const MAX_REQUEST_HEADERS: usize = 64;

/// The HTTP address could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// Another process, possibly another replica, is using the port.
    #[error(
        "TCP address {0} (http) is already in use: stop what listens there, or set http in config.toml to another address; \
         by default it is the port of listen"
    )]
    AddressInUse(SocketAddr),
    /// The operating system refused the socket.
    #[error("cannot listen on TCP address {address} (http): {source}. Set http in config.toml to an address of this machine")]
    Socket {
        /// The requested address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
}

impl HttpError {
    pub(crate) fn new(address: SocketAddr, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::AddrInUse => Self::AddressInUse(address),
            _ => Self::Socket { address, source },
        }
    }
}

/// Binds the address. Must be called within a tokio runtime.
pub fn listen(address: SocketAddr) -> Result<TcpListener, HttpError> {
    listen_tcp(address, BACKLOG).map_err(|source| HttpError::new(address, source))
}

/// Serves requests forever. All endpoints are read-only, and connections are limited in number, rate, duration and request size.
pub async fn serve(listener: TcpListener, inspector: Arc<Inspector>) {
    LIMITS.accept(listener, |stream, _| handle_connection(stream, inspector.clone())).await;
}

/// Serves one request. Errors are the client's problem and are ignored.
async fn handle_connection(stream: TcpStream, inspector: Arc<Inspector>) {
    let service = service_fn(move |request| handle_request(request, inspector.clone()));
    let mut server = http1::Builder::new();
    server
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_headers(MAX_REQUEST_HEADERS)
        .max_buf_size(MAX_REQUEST_BYTES);
    let _ = timeout(REQUEST_TIMEOUT, server.keep_alive(false).serve_connection(TokioIo::new(stream), service)).await;
}

async fn handle_request(request: Request<Incoming>, inspector: Arc<Inspector>) -> Result<Response<Full<Bytes>>, Infallible> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut refused = text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are allowed\n".to_owned());
        refused.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return Ok(refused);
    }
    let uri = request.uri().clone();
    // Render the page on a blocking thread, to keep the network threads free.
    let page = tokio::task::spawn_blocking(move || page(&uri, &inspector)).await;
    Ok(page.unwrap_or_else(|_| text(StatusCode::INTERNAL_SERVER_ERROR, "internal error: this is a bug\n".to_owned())))
}

fn page(uri: &Uri, inspector: &Arc<Inspector>) -> Response<Full<Bytes>> {
    match uri.path() {
        "/metrics" => response(StatusCode::OK, metrics::CONTENT_TYPE, metrics::page(inspector)),
        "/healthz" => text(StatusCode::OK, "the process lives\n".to_owned()),
        "/readyz" => match inspector.unready() {
            None if uri.query() == Some("voting") && inspector.is_learner() => {
                text(StatusCode::SERVICE_UNAVAILABLE, "not ready: a learner never votes\n".to_owned())
            }
            None => text(StatusCode::OK, "ready\n".to_owned()),
            Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")),
        },
        "/status" => response(StatusCode::OK, "application/json", status_page::page(inspector)),
        "/poll" => response(StatusCode::OK, "application/json", poll_page::page(inspector)),
        "/report" => response(StatusCode::OK, "application/json", local_report::page(inspector)),
        _ => text(StatusCode::NOT_FOUND, "not found: try /metrics, /healthz, /readyz or /status\n".to_owned()),
    }
}

fn text(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    response(status, "text/plain; charset=utf-8", body)
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_protocol::Bucket;

    #[test]
    fn six_connections_are_served_at_once_and_then_one_in_ten_milliseconds() {
        let mut accepts = Bucket::default();
        let mut served =
            |millis| (0..100).take_while(|_| LIMITS.take_turn(&mut accepts, Duration::from_millis(millis)).is_ok()).count();
        assert_eq!([0, 9, 10, 20, 5000].map(&mut served), [6, 0, 1, 1, 6]);
    }
}
