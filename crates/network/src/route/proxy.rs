//! An HTTP proxy, which opens a TCP connection on a CONNECT request (RFC 9110, section 9.3.6).

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_text::address_mistake;
use percent_encoding::percent_decode_str;
use std::str::FromStr;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The limits on the head of a proxy's response. The bytes include any interim responses.
const MAX_RESPONSE_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 128;

/// The address of an HTTP proxy, and any credentials for it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Proxy {
    address: String,
    /// The user name and password in the form of RFC 7617.
    credentials: Option<String>,
}

/// The reason why a proxy has not connected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProxyError {
    /// The connection to the proxy has failed.
    #[error("the connection to the proxy ended: {0}")]
    Io(#[from] io::Error),
    /// The response is not HTTP, or its head is too long.
    #[error("the proxy does not answer in HTTP: check its port")]
    Malformed,
    /// The response has this status.
    #[error("the proxy answers with status {0}: {advice}", advice = status_advice(*.0))]
    Refused(u16),
}

const fn status_advice(status: u16) -> &'static str {
    match status {
        401 | 407 => "the route's password is missing or wrong; write the proxy as http://USER:PASSWORD@HOST:PORT",
        429 => "it limits the rate of requests from this machine or user",
        400..=499 => "it must allow CONNECT from this machine to that host and port",
        _ => "it cannot reach that host and port",
    }
}

impl FromStr for Proxy {
    type Err = String;

    /// The error never repeats the password.
    fn from_str(url: &str) -> Result<Self, String> {
        // Without quotation marks, because the parser's errors hide quoted text that may hold a password.
        let form = "write it like http://HOST:PORT or http://USER:PASSWORD@HOST:PORT";
        let scheme = url.split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("http"));
        let (_, rest) = scheme.ok_or_else(|| format!("proxy must begin with http://: {form}"))?;
        let rest = rest.trim_end_matches('/');
        let (user, address) = rest.rsplit_once('@').map_or((None, rest), |(user, address)| (Some(user), address));
        if address_mistake(address).is_some() {
            return Err(format!("proxy must end with a host and a port: {form}"));
        }
        let credentials = user.map(|user| BASE64.encode(percent_decode_str(user).collect::<Vec<u8>>()));
        Ok(Self { address: address.to_owned(), credentials })
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Proxy").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Proxy {
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) const fn has_credentials(&self) -> bool {
        self.credentials.is_some()
    }

    /// Asks the proxy at the other end of `stream` to connect it to the `host:port` in `target`. Reads nothing beyond the response.
    #[doc(hidden)]
    pub async fn connect(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin), target: &str) -> Result<(), ProxyError> {
        // A name that a change announced must not add lines to the request.
        let target = target.escape_default();
        let authorization = self.credentials.as_ref().map(|credentials| format!("Proxy-Authorization: Basic {credentials}\r\n"));
        let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{}\r\n", authorization.unwrap_or_default());
        stream.write_all(request.as_bytes()).await?;
        match read_status(stream).await? {
            200..=299 => Ok(()),
            status => Err(ProxyError::Refused(status)),
        }
    }
}

/// Reads up to the end of the final response's head, and returns its status.
async fn read_status(stream: &mut (impl AsyncRead + Unpin)) -> Result<u16, ProxyError> {
    let mut head = Vec::new();
    for _ in 0..MAX_RESPONSE_BYTES {
        head.push(stream.read_u8().await?);
        if !head.ends_with(b"\n") {
            continue;
        }
        match parse_status(&head)? {
            // Interim responses may come first (RFC 9110, section 15.2). After 101, the rest would not be HTTP.
            Some(100 | 102..=199) => head.clear(),
            Some(status) => return Ok(status),
            None => {}
        }
    }
    Err(ProxyError::Malformed)
}

/// The status of a response, or `None` if its head is incomplete.
fn parse_status(head: &[u8]) -> Result<Option<u16>, ProxyError> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let parsed = response.parse(head).or(Err(ProxyError::Malformed))?;
    Ok(response.code.filter(|_| parsed.is_complete()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the outcome, the request that the proxy got, and the bytes that were left unread.
    async fn exchange(url: &str, target: &str, response: &[u8]) -> (Result<(), String>, String, usize) {
        let mut stream = tokio::io::join(response, Vec::new());
        let outcome = url.parse::<Proxy>().unwrap().connect(&mut stream, target).await;
        let (unread, request) = stream.into_inner();
        (outcome.map_err(|error| error.to_string()), String::from_utf8(request).unwrap(), unread.len())
    }

    #[tokio::test]
    async fn the_request_has_the_decoded_password_and_the_tunnel_keeps_its_first_bytes() {
        let request = "CONNECT b:443 HTTP/1.1\r\nHost: b:443\r\nProxy-Authorization: Basic dTpwQDpA\r\n\r\n".to_owned();
        let response = b"HTTP/1.0 200 Connection established\r\nProxy-agent: x\r\n\r\nTLS";
        assert_eq!(exchange("HTTP://u:p%40:@@a:3128/", "b:443", response).await, (Ok(()), request, 3));
        assert_eq!(exchange("http://a:1", "b%\r\nX: y:443", response).await.1.lines().count(), 3);
    }

    #[tokio::test]
    async fn interim_responses_are_skipped_but_not_for_ever() {
        let interim = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n";
        let (outcome, _, unread) = exchange("http://a:1", "b:443", &[&interim[..], b"HTTP/1.1 200 OK\r\n\r\nTLS"].concat()).await;
        assert_eq!((outcome, unread), (Ok(()), 3));
        let error = exchange("http://a:1", "b:443", &interim.repeat(1000)).await.0.unwrap_err();
        assert!(error.contains("does not answer in HTTP"), "{error}");
    }

    #[tokio::test]
    async fn each_refusal_says_what_to_do() {
        let endless = [&b"HTTP/1.1 200 "[..], &[b'x'; MAX_RESPONSE_BYTES]].concat();
        for (response, words) in [
            (&b"HTTP/1.1 407 Who\r\n\r\n"[..], "status 407: the route's password is missing or wrong"),
            (b"HTTP/1.1 403 No\r\n\r\n", "status 403: it must allow CONNECT"),
            (b"HTTP/1.1 502 Down\r\n\r\n", "status 502: it cannot reach"),
            (b"SSH-2.0-OpenSSH\r\n", "does not answer in HTTP"),
            (&endless, "does not answer in HTTP"),
            (b"HTTP/1.1 200", "ended"),
        ] {
            let error = exchange("http://a:1", "b:443", response).await.0.unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn no_message_shows_the_password() {
        let shown = ["https://u:secret@a:1", "http://u:secret@a", "u:secret@a:1", "http://u:secret", "http://u:secret@a:1"];
        for text in shown.map(|url| format!("{:?}", url.parse::<Proxy>())) {
            assert!(!text.contains("secret") && !text.contains(&BASE64.encode("u:secret")), "{text}");
        }
    }

    #[test]
    fn the_advice_for_a_wrong_url_survives_the_removal_of_passwords() {
        let error = "127.0.0.1:3128".parse::<Proxy>().unwrap_err();
        let shown = pbft_text::located_mistake(7, 1, &format!("{error}, in `routes`"));
        assert!(shown.ends_with("like http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, in `routes`"), "{shown}");
    }
}
