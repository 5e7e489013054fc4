//! Fetches a replica's HTTP pages for `pbftd healthcheck` and the commands of `pbft`. It uses no proxy and follows no redirect.

use crate::telemetry::status_page::StatusPage;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

const LIMITS: PageLimits = PageLimits { time: Duration::from_secs(3), bytes: 32 << 20 };

/// The limits on fetching a page.
#[derive(Clone, Copy, Debug)]
pub struct PageLimits {
    /// The time for the whole exchange.
    pub time: Duration,
    /// The size of the body.
    pub bytes: usize,
}

/// Queries `/readyz` at `address`. Returns whether the replica is ready, and the response body, which gives the reason if not.
pub fn healthcheck(address: SocketAddr) -> io::Result<(bool, String)> {
    get(address, "/readyz")
}

/// Queries `/status` at `address`.
pub fn fetch_status(address: SocketAddr) -> io::Result<StatusPage> {
    Ok(serde_json::from_str(&get(address, "/status")?.1)?)
}

/// Runs [`fetch_page`] on a thread that may block.
pub(super) fn get(address: SocketAddr, path: &str) -> io::Result<(bool, String)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(fetch_page(address, path, LIMITS))
}

/// Fetches a page. Returns whether the status is 200, and the body.
pub async fn fetch_page(address: SocketAddr, path: &str, limits: PageLimits) -> io::Result<(bool, String)> {
    let exchange = async {
        let stream = TcpStream::connect(reachable(address)).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let request = Request::get(path).header(HOST, address.to_string()).body(Empty::<Bytes>::new());
        let response = sender.send_request(request.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
        let is_ok = response.status() == StatusCode::OK;
        let body = Limited::new(response.into_body(), limits.bytes).collect().await.map_err(io::Error::other)?;
        Ok((is_ok, String::from_utf8_lossy(&body.to_bytes()).trim().to_owned()))
    };
    timeout(limits.time, exchange).await.map_err(|_| io::ErrorKind::TimedOut)?
}

/// Replaces a wildcard listen address with the loopback address. Either wildcard serves IPv4, which every machine has.
fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = if address.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { address.ip() };
    SocketAddr::new(ip, address.port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// Fetches a page from a server that sends `response` and leaves the connection open.
    async fn fetch_from(response: &'static str, limits: PageLimits) -> io::Result<(bool, String)> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _server = AbortOnDropHandle::new(tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 256]).await.unwrap() > 0);
            stream.write_all(response.as_bytes()).await.unwrap();
            std::future::pending::<()>().await;
        }));
        fetch_page(address, "/readyz", limits).await
    }

    #[tokio::test]
    async fn a_page_is_limited_in_size_and_time() {
        let page = "HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nready\n";
        assert_eq!(fetch_from(page, PageLimits { bytes: 6, ..LIMITS }).await.unwrap(), (true, "ready".to_owned()));
        assert_eq!(fetch_from(page, PageLimits { bytes: 5, ..LIMITS }).await.unwrap_err().to_string(), "length limit exceeded");
        let unfinished = fetch_from(page.trim_end(), PageLimits { time: Duration::from_millis(20), ..LIMITS });
        assert_eq!(unfinished.await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed() {
        let redirect = "HTTP/1.1 302 Found\r\nlocation: /healthz\r\ncontent-length: 5\r\n\r\nmoved";
        assert_eq!(fetch_from(redirect, LIMITS).await.unwrap(), (false, "moved".to_owned()));
    }
}
