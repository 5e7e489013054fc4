//! The gateway's settings.

use crate::login::{SecretError, check_secret_file};
use crate::pem::PemError;
use crate::tls::TlsFiles;
use hyper::Uri;
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The settings of a gateway.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GatewayConfig {
    /// The TCP address. Port 0 picks a free port.
    pub listen: SocketAddr,
    /// The URLs in the member list. If empty, it has the URL of `listen`.
    pub advertise_client_urls: Vec<String>,
    /// The TLS files, or `None` for plain HTTP.
    pub tls: Option<TlsFiles>,
    /// Whether an address other than loopback may be served without client certificates.
    pub allow_unauthenticated: bool,
    /// The file with the secret that the account's gateways share. It is created for the first password. Without it, none can be used.
    pub secret_file: Option<PathBuf>,
    /// The revocation lists for client certificates, as PEM or DER. They need [`TlsFiles::client_authorities`].
    pub client_revocations: Option<PathBuf>,
    /// The interval of the notifications for quiet watchers that set `progress_notify`. It is kept between 100 ms and a day.
    pub progress_interval: Duration,
}

/// The reason that a gateway cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// The address is not loopback, and clients are not authenticated.
    #[error("{0} is not a loopback address, so anyone who reaches it could use the gateway's identity")]
    Unauthenticated(SocketAddr),
    /// An advertised URL is invalid.
    #[error("cannot advertise {0:?}: write a URL such as https://gateway.example:2379")]
    InvalidUrl(String),
    /// A TLS file cannot be used.
    #[error(transparent)]
    Tls(#[from] PemError),
    /// The port cannot be opened.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The secret file cannot be used.
    #[error(transparent)]
    Secret(#[from] SecretError),
}

impl GatewayConfig {
    /// Plain HTTP on `listen`.
    pub const fn new(listen: SocketAddr) -> Self {
        Self {
            listen,
            advertise_client_urls: Vec::new(),
            tls: None,
            allow_unauthenticated: false,
            secret_file: None,
            client_revocations: None,
            progress_interval: Duration::from_secs(5),
        }
    }

    pub(super) fn check(&self) -> Result<(), BindError> {
        let authenticates = self.tls.as_ref().is_some_and(|tls| tls.client_authorities.is_some());
        if !(self.is_loopback() || authenticates || self.allow_unauthenticated) {
            return Err(BindError::Unauthenticated(self.listen));
        }
        self.secret_file.as_deref().map_or(Ok(()), check_secret_file)?;
        let is_valid = |url: &str| url.parse::<Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")));
        self.advertise_client_urls.iter().find(|url| !is_valid(url)).map_or(Ok(()), |url| Err(BindError::InvalidUrl(url.clone())))
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.listen.ip().to_canonical().is_loopback()
    }

    pub(super) fn url(&self, authority: impl Display) -> String {
        format!("{}://{authority}", if self.tls.is_some() { "https" } else { "http" })
    }

    /// The URLs for the member list of a client that addressed the gateway as `authority`.
    pub(super) fn client_urls(&self, authority: Option<impl Display>) -> Vec<String> {
        match authority {
            _ if !self.advertise_client_urls.is_empty() => self.advertise_client_urls.clone(),
            // Nobody can connect to 0.0.0.0.
            Some(authority) if self.listen.ip().is_unspecified() => vec![self.url(authority)],
            _ => vec![self.url(self.listen)],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_address_than_loopback_needs_client_certificates_or_consent() {
        let mut config = GatewayConfig::new("0.0.0.0:2379".parse().unwrap());
        let tls = |client_authorities| Some(TlsFiles { certificate: "c".into(), key: "k".into(), client_authorities });
        for (tls, allow_unauthenticated, is_allowed) in
            [(None, false, false), (tls(None), false, false), (tls(Some("ca".into())), false, true), (None, true, true)]
        {
            (config.tls, config.allow_unauthenticated) = (tls, allow_unauthenticated);
            assert_eq!(config.check().is_ok(), is_allowed, "{config:?}");
        }
        assert_eq!(config.client_urls(Some("gateway:2379")), ["http://gateway:2379"]);
    }
}
