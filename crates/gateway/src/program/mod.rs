//! The implementation of `pbft-gateway` and `pbft gateway`, which serve etcd's API for a cluster.
//!
//! This module is internal to those programs, and its API may change in any release.

#![allow(missing_docs, reason = "an internal library")]

mod tuning;

use crate::{BindError, GatewayConfig, ListenUrl, TlsFiles};
use clap::builder::BoolishValueParser;
use pbft_client::command::client_home::{ClientOptions, connect, load_client_home};
use pbft_client::{Client, ClientHome};
use pbft_kv::store_access::require_no_operator;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_json, print_text};
use pbft_os::{ExitCode, LogFormat, start_logging, stop_on_signals};
use pbft_services::kv::is_store;
use pbft_text::duration::parse_time;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::runtime::Runtime;
use tuning::Tuning;

/// etcd's usual address.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:2379";
/// The interval at which the connections to the cluster and the saved hand-offs are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time allowed for closing the connections to the replicas.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

// The command line of `pbft-gateway`. A doc comment here would replace the help text of `Gateway`.
#[derive(clap::Parser)]
#[command(name = "pbft-gateway", version)]
pub struct Arguments {
    #[command(flatten)]
    pub gateway: Gateway,
}

/// Serve the etcd v3 API, for etcdctl, Kubernetes and other etcd clients.
///
/// The gateway speaks gRPC and JSON on one port, and passes on only results and events that f + 1 replicas agree on. Everyone who
/// can use it acts as the client in --home, until `etcdctl auth enable` makes its account require users.
/// Give each gateway a client of its own. SIGTERM or Ctrl-C stops it.
///
/// If the cluster's service is not the key-value store, the gateway serves its calls instead, as JSON at POST /v1/call. A program
/// also has its feed of calls at GET /v1/calls, and its state at GET /v1/state.
///
/// Outside test networks, it takes those calls only from callers with a client certificate, or on a Unix socket that keeps other
/// users out. It opens sealed values only for such callers, and for those with a login.
///
/// The TLS files are loaded again when they change. The gateway saves the cluster's changes of membership in its home. If that is read-only, set state_directory in its config.toml.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft-gateway --home net/client-1\n  \
                        pbft-gateway --home client --listen 0.0.0.0:2379 --cert-file gateway.crt --key-file gateway.key \\\n    \
                        --trusted-ca-file ca.crt --client-cert-auth\n\n\
                        `pbft-gateway` and `pbft gateway` take the same options.")]
#[command(mut_arg("format", |format| format.env("PBFT_GATEWAY_FORMAT")))]
pub struct Gateway {
    /// The IP address and TCP port to listen on. Port 0 picks a free port.
    #[arg(long, env = "PBFT_GATEWAY_LISTEN", value_name = "ADDRESS", default_value = DEFAULT_ADDRESS)]
    listen: SocketAddr,
    /// Listen on these URLs instead of --listen, separated by commas: http://IP:PORT, https://IP:PORT, unix://PATH or unixs://PATH.
    #[arg(long, env = "PBFT_GATEWAY_LISTEN_CLIENT_URLS", value_name = "URLS", value_delimiter = ',')]
    listen_client_urls: Vec<ListenUrl>,
    /// Also serve the metrics and health checks, and nothing else, on these URLs.
    #[arg(long, env = "PBFT_GATEWAY_LISTEN_METRICS_URLS", value_name = "URLS", value_delimiter = ',')]
    listen_metrics_urls: Vec<ListenUrl>,
    /// The URLs in the member list, separated by commas. The default is the listening URL that the client reached. On a
    /// wildcard address such as 0.0.0.0, it has the host and port that the client asked for.
    #[arg(long, env = "PBFT_GATEWAY_ADVERTISE_CLIENT_URLS", value_name = "URLS", value_delimiter = ',')]
    advertise_client_urls: Vec<String>,
    /// Serve TLS with this certificate (PEM).
    #[arg(long, env = "PBFT_GATEWAY_CERT_FILE", value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// The certificate's private key (PEM).
    #[arg(long, env = "PBFT_GATEWAY_KEY_FILE", value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// The oldest version of TLS to accept. The default is TLS1.2.
    #[arg(long, env = "PBFT_GATEWAY_TLS_MIN_VERSION", value_name = "VERSION", value_parser = ["TLS1.2", "TLS1.3"], requires = "cert_file")]
    tls_min_version: Option<String>,
    /// Accept only clients with a certificate from one of these authorities (PEM).
    #[arg(long, env = "PBFT_GATEWAY_TRUSTED_CA_FILE", value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,
    /// Require client certificates. As in etcd, --trusted-ca-file implies it.
    #[arg(long, env = "PBFT_GATEWAY_CLIENT_CERT_AUTH", value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = BoolishValueParser::new())]
    client_cert_auth: Option<bool>,
    /// Refuse the client certificates in these revocation lists (PEM or DER).
    #[arg(long, env = "PBFT_GATEWAY_CLIENT_CRL_FILE", value_name = "FILE", requires = "trusted_ca_file")]
    client_crl_file: Option<PathBuf>,
    /// Listen on an address other than loopback without client certificates. Anyone who reaches it can use the store, unless
    /// the account has enabled authentication. Sealed values and a service's calls still need an authenticated caller.
    #[arg(long, env = "PBFT_GATEWAY_ALLOW_UNAUTHENTICATED", value_parser = BoolishValueParser::new())]
    allow_unauthenticated: bool,
    /// The interval of progress notifications, for quiet watchers that ask for them. Less than 100ms counts as 100ms.
    #[arg(long, env = "PBFT_GATEWAY_WATCH_PROGRESS_NOTIFY_INTERVAL", alias = "experimental-watch-progress-notify-interval")]
    #[arg(value_name = "TIME", default_value = "5s", value_parser = parse_time)]
    watch_progress_notify_interval: Duration,
    #[command(flatten)]
    tuning: Tuning,
    #[command(flatten)]
    secret: SecretOption,
    /// Format of the log on standard error: text or json.
    #[arg(long, env = "PBFT_LOG_FORMAT", default_value = "text")]
    log_format: LogFormat,
    #[command(flatten)]
    client: ClientOptions,
}

/// The option that names the file with which passwords are hashed.
#[derive(clap::Args)]
pub struct SecretOption {
    /// The secret for passwords and tokens, which all gateways of an account must share. It is created when the first password is
    /// set. The default is keys/gateway.secret in the home.
    #[arg(long, env = "PBFT_SECRET_FILE", value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

impl SecretOption {
    pub fn path(&self, home: &Path) -> PathBuf {
        self.secret_file.clone().unwrap_or_else(|| home.join("keys/gateway.secret"))
    }
}

impl Gateway {
    pub fn run(self) -> ExitCode {
        start_logging(self.log_format);
        let result = Runtime::new().map_err(Failure::io).and_then(|runtime| {
            let result = runtime.block_on(self.serve());
            runtime.shutdown_background(); // do not wait for pending DNS lookups
            result
        });
        match result {
            Ok(()) => ExitCode::Yes,
            Err(failure) => self.client.format.fail(&failure),
        }
    }

    async fn serve(&self) -> Result<(), Failure> {
        if self.client_cert_auth.is_some_and(|is_required| is_required != self.trusted_ca_file.is_some()) {
            let message = "client certificates are required exactly if --trusted-ca-file is given: add or omit it, or omit --client-cert-auth";
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        let home = load_client_home(&self.client.home)?;
        let stop = stop_on_signals().map_err(Failure::io)?;
        let advice = "give --cert-file, --key-file and --trusted-ca-file, or --allow-unauthenticated";
        let has_urls = !self.listen_client_urls.is_empty() || !self.listen_metrics_urls.is_empty();
        let gateway = bind(self.config()?, if has_urls { "the --listen options" } else { "--listen" }, advice)?;
        if let Err(error) = home.check_writable() {
            tracing::warn!(event = "state_not_writable", "{error}");
        }
        let client = connect(&home, self.client.timeout)?;
        require_no_operator(&client)?;
        self.tuning.check_cluster(&client).await?;
        let tls = self.cert_file.is_some();
        tracing::info!(
            event = "protection",
            tls,
            client_certificates = self.trusted_ca_file.is_some(),
            "protection of connections"
        );
        match self.client.format {
            Format::Json => print_json(&serde_json::json!({ "event": "ready", "url": gateway.url() })),
            Format::Table if is_store(&home.config.genesis) => print_text(&format!("Serving the etcd v3 API at {}", gateway.url())),
            Format::Table if gateway.url().starts_with("unix") => print_text(&format!("Serving calls at {}", gateway.url())),
            Format::Table => print_text(&format!("Serving calls at {}/v1/call", gateway.url())),
        }
        let monitor = tokio::spawn(log_cluster_state(client.clone(), self.client.timeout));
        let saver = tokio::spawn(retry_saving_hand_offs(home.clone(), client.clone()));
        gateway.serve(client.clone(), stop.cancelled()).await;
        monitor.abort();
        saver.abort();
        if let Err(error) = home.save_hand_offs(&client) {
            tracing::warn!(event = "hand_offs_not_saved", epoch = client.chain().epoch().0, "{error}");
        }
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, client.close()).await;
        Ok(())
    }

    fn config(&self) -> Result<GatewayConfig, Failure> {
        let mut config = GatewayConfig::new(self.listen);
        let files = |(certificate, key)| TlsFiles { certificate, key, client_authorities: self.trusted_ca_file.clone() };
        config.tls = self.cert_file.clone().zip(self.key_file.clone()).map(files);
        config.advertise_client_urls.clone_from(&self.advertise_client_urls);
        config.allow_unauthenticated = self.allow_unauthenticated;
        config.client_revocations.clone_from(&self.client_crl_file);
        config.progress_interval = self.watch_progress_notify_interval;
        config.secret_file = Some(self.secret.path(&self.client.home));
        config.client_urls.clone_from(&self.listen_client_urls);
        config.metrics_urls.clone_from(&self.listen_metrics_urls);
        config.requires_tls_1_3 = self.tls_min_version.as_deref() == Some("TLS1.3");
        self.tuning.apply(&mut config)?;
        Ok(config)
    }
}

/// Opens a gateway's port. `option` is the one that sets the address, and `advice` the remedy for an unprotected address.
pub fn bind(config: GatewayConfig, option: &str, advice: &str) -> Result<crate::Gateway, Failure> {
    pbft_os::process::raise_max_open_files();
    crate::Gateway::bind(config).map_err(|error| match error {
        BindError::Unauthenticated(_) => Failure::new(ExitCode::Usage, "Usage", format!("{error}: {advice}")),
        BindError::InvalidUrl(_) | BindError::NoCertificate(_) | BindError::UnusedCertificate => {
            Failure::new(ExitCode::Usage, "Usage", error)
        }
        // Another attempt would fail too, and a supervisor does not restart after this exit code.
        BindError::UnixSocket { ref source, .. } if is_unusable_path(source) => {
            Failure::new(ExitCode::Usage, "Port", format!("{error}; give a short path in a writable directory with {option}"))
        }
        BindError::Listen { .. } | BindError::UnixSocket { .. } => {
            Failure::new(ExitCode::Io, "Port", format!("{error}; give another address with {option}"))
        }
        _ => Failure::configuration(error),
    })
}

fn is_unusable_path(error: &io::Error) -> bool {
    use ErrorKind::{InvalidInput, NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem};
    matches!(error.kind(), InvalidInput | NotADirectory | NotFound | PermissionDenied | ReadOnlyFilesystem)
}

/// Saves hand-offs that the client could not, as soon as the cause is gone. The client has logged its own failure.
async fn retry_saving_hand_offs(home: ClientHome, client: Client) {
    let mut saved = home.chain().epoch();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let epoch = client.chain().epoch();
        if epoch > saved && home.save_hand_offs(&client).is_ok() {
            tracing::info!(event = "hand_offs_saved", epoch = epoch.0, "the hand-offs are saved");
            saved = epoch;
        }
    }
}

/// Logs when the cluster becomes reachable or unreachable. etcd's fixed error texts cannot carry the cause.
async fn log_cluster_state(client: Client, timeout: Duration) {
    let mut was_reachable = None;
    loop {
        let result = client.wait_for_quorum(timeout).await;
        if was_reachable.replace(result.is_ok()) != Some(result.is_ok()) {
            match result {
                Ok(()) => tracing::info!(event = "cluster_reachable", "connected to a quorum of replicas"),
                Err(error) => tracing::warn!(event = "cluster_unreachable", cause = client.explain(&error), "{error}"),
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
