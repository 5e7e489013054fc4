//! `pbft web`: serves the read-only live view of a cluster.

use pbft_admin::options::home_names;
use pbft_client::command::client_home::{ClientOptions, connect, load_client_home};
use pbft_localnet::live_view::hub::Hub;
use pbft_localnet::live_view::monitor::Monitor;
use pbft_localnet::live_view::server::{DEFAULT_PORT, Server};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_json, print_text};
use pbft_os::command::signals::exit_signal;
use std::net::SocketAddr;
use tokio::runtime::Runtime;

/// Show a cluster in the browser, read-only.
///
/// The page shows each replica's own report, the findings of `pbft doctor`, the members, verified evidence and the throughput that
/// f + 1 replicas vouch for. Open the printed URL, which contains the token. The replicas are queried only while a page is open.
///
/// Exits 0 after SIGTERM or SIGHUP, 130 after Ctrl-C.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft web --home net/client-0\n  pbft web --home client --listen 127.0.0.1:8000")]
pub struct Web {
    #[arg(help = format!(
        "The IP address and TCP port to listen on. Port 0 picks a free port. [default: 127.0.0.1:{DEFAULT_PORT}, or a free \
         port]"
    ))]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Let the live view listen on an address other than loopback. It has no TLS, so anyone on the path can read its token.
    #[arg(long, requires = "listen")]
    allow_unencrypted: bool,
    #[command(flatten)]
    client: ClientOptions,
}

impl Web {
    pub fn run(self) -> ExitCode {
        let result = Runtime::new().map_err(Failure::io).and_then(|runtime| {
            let result = runtime.block_on(self.serve());
            runtime.shutdown_background(); // do not wait for pending DNS lookups
            result
        });
        result.unwrap_or_else(|failure| self.client.format.fail(&failure))
    }

    async fn serve(&self) -> Result<ExitCode, Failure> {
        let (home, signalled) = (load_client_home(&self.client.home)?, exit_signal()?);
        let server = Server::bind(self.listen, "--listen", self.allow_unencrypted)?;
        let (client, hub) = (connect(&home, self.client.timeout)?, Hub::new());
        match self.client.format {
            Format::Json => print_json(&serde_json::json!({ "event": "ready", "url": server.url() })),
            Format::Table => print_text(&format!("The live view is at {}\nPress Ctrl-C to stop.", server.url())),
        }
        tokio::spawn(server.serve(hub.clone(), None));
        let monitor = Monitor {
            hub: &hub,
            client,
            addresses: home.config.addresses,
            names: home_names(&self.client.home),
            timeout: self.client.timeout,
            supervisor: None,
        };
        tokio::select! {
            () = monitor.run() => Ok(ExitCode::Yes),
            code = signalled => Ok(code),
        }
    }
}
