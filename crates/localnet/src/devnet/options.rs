//! The options of `pbft devnet`.

use super::lie::DevnetCommand;
use crate::bench::strategies::parse_liar;
use crate::control::{MAX_REPLICAS, Spare};
use crate::live_view::server::DEFAULT_PORT;
use crate::testnet::link_options::{LinkOptions, start_links};
use crate::{Link, Links};
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::options::{parse_quota, profile_parser, quota_help};
use pbft_byzantine::{Lie, Strategy};
use pbft_gateway::program::DEFAULT_ADDRESS;
use pbft_message::ReplicaId;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::FormatOption;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The defaults for a new network.
pub(super) const REPLICAS: u32 = 4;
pub(super) const CLIENTS: u32 = 2;
pub(super) const BASE_PORT: u16 = 7100;

/// Run a local cluster in the foreground, for experiments.
///
/// Each replica is a separate process and logs to replica.log in its home. Ctrl-C, SIGTERM or SIGHUP stops them all.
/// Given the same --home again, it restarts that network with its keys, ports, settings and data.
/// A service program's output and exceptions are printed once, and the program starts again when its file changes.
#[derive(clap::Args)]
#[command(after_help = after_help(), args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct Devnet {
    #[command(subcommand)]
    pub(super) command: Option<DevnetCommand>,
    #[arg(help = format!(
        "Number of replicas, at least 4. A cluster of n replicas tolerates (n - 1) / 3 faulty ones. [default: {REPLICAS}]"
    ))]
    #[arg(long, value_name = "N")]
    pub(super) replicas: Option<u32>,
    #[arg(help = format!("Number of clients to create keys and a home for. [default: {CLIENTS}]"))]
    #[arg(long, value_name = "C", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(super) clients: Option<u32>,
    #[arg(long, value_name = "NAME|COMMAND", help = format!("{} [default: kv]", pbft_node::built_in::choice_help()))]
    pub(super) service: Option<String>,
    /// Start the program from this file of JSON lines, such as `pbft service export` writes.
    #[arg(long, value_name = "FILE")]
    pub(super) state: Option<PathBuf>,
    #[arg(long, value_name = "SIZE", value_parser = parse_quota, help = quota_help())]
    pub(super) quota: Option<u64>,
    /// Make a replica Byzantine, for example 0=equivocate or 3=intermittent:mute. Can be repeated.
    #[arg(long, value_name = "ID=STRATEGY", value_parser = parse_liar)]
    pub(super) byzantine: Vec<(ReplicaId, Lie)>,
    /// Directory for the homes: missing, empty, or holding a network to restart. The default is a temporary directory.
    #[arg(long, value_name = "DIR")]
    pub(super) home: Option<PathBuf>,
    #[arg(help = format!(
        "Replica i listens on local port P + i, for both QUIC (UDP) and HTTP monitoring (TCP). 0 picks free ports. \
         [default: {BASE_PORT}]"
    ))]
    #[arg(long, value_name = "P")]
    pub(super) base_port: Option<u16>,
    /// The network between the replicas, which sets the timers and the minimum bandwidth. [default: lan]
    #[arg(long, value_parser = profile_parser())]
    pub(super) profile: Option<Profile>,
    #[arg(help = format!(
        "Also serve the etcd API on a loopback address, as the network's last client. [default: {DEFAULT_ADDRESS}]"
    ))]
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, default_missing_value = DEFAULT_ADDRESS)]
    pub(super) etcd: Option<SocketAddr>,
    #[arg(help = format!(
        "Also serve the live view: a page that shows the messages and injects faults. For 4 to {MAX_REPLICAS} replicas"
    ))]
    #[arg(long)]
    pub(super) web: bool,
    #[arg(help = format!(
        "The live view's IP address and TCP port. Port 0 picks a free port. [default: 127.0.0.1:{DEFAULT_PORT}, or a free \
         port]"
    ))]
    #[arg(long, value_name = "ADDRESS", requires = "web")]
    pub(super) web_listen: Option<SocketAddr>,
    /// Let the live view listen on an address other than loopback. It has no TLS, so anyone on the path can read its token.
    #[arg(long, requires = "web_listen")]
    pub(super) allow_unencrypted: bool,
    #[command(flatten)]
    pub(super) links: LinkOptions,
    #[command(flatten)]
    pub(super) format: FormatOption,
}

fn after_help() -> String {
    let examples = "Examples:\n  pbft devnet\n  pbft devnet --web\n  pbft devnet --replicas 7 --byzantine 0=equivocate --byzantine 3=mute\n  \
                    pbft devnet --home net --base-port 9000 -o json\n  \
                    pbft devnet lie 0 equivocate\n  \
                    pbft devnet --service 'python3 ledger.py' --byzantine 0=equivocate\n  \
                    pbft devnet --etcd --byzantine 0=equivocate\n  \
                    pbft devnet --profile wan --latency 150ms --loss 0.5 --bandwidth 100Mbit\n\n\
                    Emulated links use N more UDP ports, after those of the replicas. --web needs them to cut links.\n\n\
                    To kill a replica and restart it from its journal: kill -9 PID; pbft replica --home DIR/replica-N\n\
                    With --web, restart it on the page instead.\n\n\
                    Exits 0 after SIGTERM or SIGHUP, 130 after Ctrl-C.";
    format!("{}\n\n{examples}", Strategy::help())
}

impl Devnet {
    /// Starts the emulated links. With `--web`, they include those of the replicas that the page may add.
    pub(super) fn start_links(&self, addresses: &[SocketAddr], proxies: &[SocketAddr], link: Link) -> Result<Links, Failure> {
        let spare = if self.web { Spare::reserve(addresses, proxies)? } else { Spare::default() };
        start_links(&[addresses, &spare.addresses].concat(), &[proxies, &spare.proxies].concat(), link)
    }
}
