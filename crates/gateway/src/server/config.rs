//! The gateway's settings.

use super::url::{Address, ListenUrl};
use crate::budgets::{DEFAULT_MEMORY_BYTES, MIN_OPEN_FILES};
use crate::compaction::AutoCompaction;
use crate::limits::{MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS};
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
    /// The URLs in the member list. If empty, it has the URL at which the request arrived. For a wildcard address such as
    /// 0.0.0.0, that URL has the host and port that the client asked for.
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
    /// The places to listen for clients. If there are any, `listen` is not used.
    pub client_urls: Vec<ListenUrl>,
    /// Further places that serve only the metrics and the health checks.
    pub metrics_urls: Vec<ListenUrl>,
    /// Whether TLS 1.2 is refused.
    pub requires_tls_1_3: bool,
    /// The limit on a request's size as protobuf. The cluster's limits apply too.
    pub max_request_bytes: usize,
    /// The limit on the operations in a transaction, counted as etcd does.
    pub max_txn_operations: usize,
    /// The bound on memory, from which the limits on clients derive. A lower limit of the container or the machine takes its place.
    pub max_memory_bytes: usize,
    /// If set, the gateway compacts the history of the whole store.
    pub auto_compaction: Option<AutoCompaction>,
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
    /// A Unix socket cannot be created.
    #[error("cannot listen on the socket {}: {source}", path.display())]
    UnixSocket {
        /// The socket's file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A URL needs TLS, and there are no TLS files.
    #[error("{0} needs a certificate: give --cert-file and --key-file")]
    NoCertificate(ListenUrl),
    /// There are TLS files, and no URL for clients uses them.
    #[error("a certificate is given, but no client URL starts with https:// or unixs://")]
    UnusedCertificate,
    /// The process's limit on open files leaves too few for clients.
    #[error(
        "the gateway needs {MIN_OPEN_FILES} open files, but this process may have {0}: raise its limit (LimitNOFILE, ulimit -n)"
    )]
    TooFewFiles(u64),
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
            client_urls: Vec::new(),
            metrics_urls: Vec::new(),
            requires_tls_1_3: false,
            max_request_bytes: MAX_REQUEST_BYTES,
            max_txn_operations: MAX_TXN_OPERATIONS,
            max_memory_bytes: DEFAULT_MEMORY_BYTES,
            auto_compaction: None,
        }
    }

    pub(super) fn check(&self) -> Result<(), BindError> {
        let authenticates = self.tls.as_ref().is_some_and(|tls| tls.client_authorities.is_some());
        let urls = self.listen_urls();
        if let Some(url) = urls.iter().chain(&self.metrics_urls).find(|url| url.has_tls && self.tls.is_none()) {
            return Err(BindError::NoCertificate(url.clone()));
        }
        if self.tls.is_some() && !urls.iter().any(|url| url.has_tls) {
            return Err(BindError::UnusedCertificate);
        }
        let is_allowed = |url: &ListenUrl| url.is_loopback() || (url.has_tls && authenticates) || self.allow_unauthenticated;
        if let Some(address) = urls.iter().filter(|url| !is_allowed(url)).find_map(ListenUrl::tcp_address) {
            return Err(BindError::Unauthenticated(address));
        }
        self.secret_file.as_deref().map_or(Ok(()), check_secret_file)?;
        let is_valid = |url: &str| {
            url.parse::<Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")))
                || url.parse::<ListenUrl>().is_ok()
        };
        self.advertise_client_urls.iter().find(|url| !is_valid(url)).map_or(Ok(()), |url| Err(BindError::InvalidUrl(url.clone())))
    }

    /// The places to listen for clients. There is at least one.
    pub(super) fn listen_urls(&self) -> Vec<ListenUrl> {
        if self.client_urls.is_empty() {
            return vec![ListenUrl { address: Address::Tcp(self.listen), has_tls: self.tls.is_some() }];
        }
        self.client_urls.clone()
    }

    /// The URLs for the member list of a client that has reached `url`, and addressed the gateway as `authority`.
    pub(super) fn member_urls(&self, url: &ListenUrl, authority: Option<impl Display>) -> Vec<String> {
        match authority {
            _ if !self.advertise_client_urls.is_empty() => self.advertise_client_urls.clone(),
            // Nobody can connect to 0.0.0.0.
            Some(authority) if url.tcp_address().is_some_and(|address| address.ip().is_unspecified()) => {
                vec![format!("{}://{authority}", url.scheme())]
            }
            _ => vec![url.to_string()],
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
        assert_eq!(config.member_urls(&config.listen_urls()[0], Some("gateway:2379")), ["http://gateway:2379"]);
    }

    #[test]
    fn no_url_loses_the_protection_of_a_certificate_silently() {
        let mut config = GatewayConfig::new("127.0.0.1:2379".parse().unwrap());
        config.metrics_urls = vec!["https://0.0.0.0:3".parse().unwrap()];
        assert!(matches!(config.check(), Err(BindError::NoCertificate(_))));
        config.tls = Some(TlsFiles { certificate: "c".into(), key: "k".into(), client_authorities: Some("ca".into()) });
        let mut check = |urls: &str| {
            config.client_urls = urls.split(',').map(|url| url.parse().unwrap()).collect();
            config.check()
        };
        assert!(matches!(check("http://127.0.0.1:1"), Err(BindError::UnusedCertificate)));
        assert!(matches!(check("https://0.0.0.0:1,http://0.0.0.0:2"), Err(BindError::Unauthenticated(_))));
        assert!(check("https://0.0.0.0:1,http://127.0.0.1:2,unix://socket").is_ok());
    }
}
