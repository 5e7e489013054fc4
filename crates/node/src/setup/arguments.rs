//! The command line of `pbftd`. It is in the library so that `pbft` can generate man pages and completions from it.

use clap::{Parser, Subcommand};
use pbft_os::LogFormat;
use std::net::SocketAddr;
use std::path::PathBuf;

/// A replica of a Byzantine fault-tolerant service.
#[derive(Parser)]
#[command(
    name = "pbftd",
    version,
    after_help = "Examples:\n  pbftd check --home net/replica-0\n  pbftd start --home net/replica-0 --log-format json"
)]
pub struct Arguments {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands of `pbftd`.
#[derive(Subcommand)]
pub enum Command {
    /// Run one replica in the foreground. SIGTERM or Ctrl-C stops it cleanly; a primary first hands over to the next replica.
    /// SIGHUP is logged and ignored.
    #[command(after_help = "Examples:\n  pbftd start --home net/replica-0\n  pbftd start --home net/replica-0 --rejoin")]
    Start {
        /// The replica's home and address overrides.
        #[command(flatten)]
        home: HomeArguments,
        /// Rejoin as a learner after losing the disk. A learner follows the cluster and serves clients, but never votes with this
        /// key again. Allowed only if data/ holds no journal; omit the flag on later starts. To vote again, use `pbft member restore`.
        #[arg(long)]
        rejoin: bool,
        /// Format of the log on standard error: text or json. PBFT_LOG sets the filter, for example PBFT_LOG=debug.
        #[arg(long, env = "PBFT_LOG_FORMAT", default_value = "text")]
        log_format: LogFormat,
    },
    /// Repair a stopped replica whose state diverged. Its next start fetches the certified state.
    #[command(after_help = "Example:\n  pbftd repair --from-certificate --home net/replica-0")]
    Repair {
        /// The replica's home and address overrides.
        #[command(flatten)]
        home: HomeArguments,
        /// Replace the state of a halted replica with that of the newest stable checkpoint. It votes again once that state is on
        /// disk. Its earlier votes are kept, and the diverged state stays in data/.
        #[arg(long, required = true)]
        from_certificate: bool,
    },
    /// Query `/readyz` of a running replica. Exits with 0 if it is ready; otherwise prints the reason and exits with 1. Meant for
    /// containers without curl.
    #[command(after_help = "Example:\n  pbftd healthcheck --home net/replica-0")]
    Healthcheck {
        /// The replica's home and address overrides.
        #[command(flatten)]
        home: HomeArguments,
    },
    /// Check a home's configuration, genesis, keys, data and ports without starting the replica. Fails if a start would, and
    /// warns of doubtful settings. Run it on the replica's machine, as its user.
    #[command(after_help = "Example:\n  pbftd check --home net/replica-0")]
    Check {
        /// The replica's home and address overrides.
        #[command(flatten)]
        home: HomeArguments,
    },
}

/// A replica's home directory, and overrides for the addresses in its configuration.
#[derive(clap::Args)]
pub struct HomeArguments {
    /// The replica's home directory, as created by `pbft testnet`.
    #[arg(long, env = "PBFT_HOME")]
    pub home: PathBuf,
    /// UDP address to listen on; overrides `listen` in config.toml.
    #[arg(long, env = "PBFT_LISTEN")]
    pub listen: Option<SocketAddr>,
    /// UDP address to listen on for clients; overrides `listen_clients` in config.toml.
    #[arg(long, env = "PBFT_LISTEN_CLIENTS")]
    pub listen_clients: Option<SocketAddr>,
    /// Address of the HTTP monitoring endpoints; overrides `http` in config.toml.
    #[arg(long, env = "PBFT_HTTP")]
    pub http: Option<SocketAddr>,
}
