//! `pbft replica` and `pbft byzantine`: run one honest or Byzantine replica in the foreground.

use super::strategies::strategies;
use crate::failure::Failure;
use pbft_byzantine::{Context, Lie};
use pbft_message::{Authenticator, Signer};
use pbft_node::{
    ExitCode, Home, HomeError, LogFormat, block_on, escape, print_error, run_named_service, start_logging, stop_on_signals,
};
use pbft_protocol::Outbound;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time allowed for a clean shutdown after standard input closes.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Run one honest replica in the foreground, as pbftd does.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft replica --home net/replica-0")]
pub struct Replica {
    /// The replica's home directory.
    #[arg(long, env = "PBFT_HOME")]
    home: PathBuf,
    /// Format of the log on standard error: text or json.
    #[arg(long, env = "PBFT_LOG_FORMAT", default_value = "text")]
    log_format: LogFormat,
    /// Stop when standard input closes, for example because the parent process has exited.
    #[arg(long, hide = true)]
    end_with_stdin: bool,
}

/// Run a Byzantine replica in a test network.
///
/// The genesis must be marked as a test network.
#[derive(clap::Args)]
#[command(after_help = format!("{}\n\nExample:\n  pbft byzantine --home net/replica-0 --strategy equivocate", strategies()))]
pub struct Byzantine {
    /// The replica's home directory.
    #[arg(long, env = "PBFT_HOME")]
    home: PathBuf,
    /// The strategy: NAME, or intermittent:NAME to misbehave only after a view change. The names are listed below.
    #[arg(long, value_name = "NAME")]
    strategy: Lie,
    /// Format of the log on standard error: text or json.
    #[arg(long, env = "PBFT_LOG_FORMAT", default_value = "text")]
    log_format: LogFormat,
    /// Stop when standard input closes, for example because the parent process has exited.
    #[arg(long, hide = true)]
    end_with_stdin: bool,
}

impl Replica {
    pub fn run(self) -> ExitCode {
        start_logging(self.log_format);
        end(load(&self.home).and_then(|home| run_until_signal(home, None, self.end_with_stdin)))
    }
}

impl Byzantine {
    pub fn run(self) -> ExitCode {
        start_logging(self.log_format);
        end(load(&self.home).and_then(|home| {
            let outbound = byzantine_outbound(&home, self.strategy)?;
            run_until_signal(home, Some(outbound), self.end_with_stdin)
        }))
    }
}

fn byzantine_outbound(home: &Home, lie: Lie) -> Result<Outbound, Failure> {
    if !home.genesis.test_network {
        let message = "this genesis is not marked as a test network (test_network = true), so Byzantine replicas are not allowed";
        return Err(Failure::new(ExitCode::Configuration, "NotATestNetwork", message));
    }
    let chain = home.chain().map_err(home_failure)?;
    let replica = chain.head().replica_with(home.signing_key.public()).unwrap_or(home.config.replica);
    let signer = Signer::new(replica, *chain.head().domain(), home.signing_key.clone());
    let authenticator = Authenticator::for_chain(chain);
    tracing::warn!(event = "lying", strategy = %lie, "this replica lies");
    let seed = u64::from(signer.replica().0);
    Ok(lie.outbound(&Context { authenticator, signer, seed }))
}

/// Reads and validates a replica's home directory.
pub fn load(path: &Path) -> Result<Home, Failure> {
    Home::load(path).map_err(home_failure)
}

/// The failure for a replica's home that cannot be read.
pub fn home_failure(error: HomeError) -> Failure {
    Failure::new(error.exit_code(), "Home", error)
}

fn run_until_signal(home: Home, outbound: Option<Outbound>, end_with_stdin: bool) -> Result<(), Failure> {
    let result = block_on(async {
        let stop = stop_on_signals().map_err(Failure::io)?;
        if end_with_stdin {
            watch_stdin(stop.clone())?;
        }
        run_named_service(home, outbound, stop).await.map_err(|error| Failure::new(error.exit_code(), "Replica", error))
    });
    result.map_err(Failure::io)?
}

/// Stops the replica when standard input closes. Exits the process if shutdown hangs, since no parent is left to kill it.
fn watch_stdin(stop: CancellationToken) -> Result<(), Failure> {
    let watch = move || {
        // A read error counts as end of input.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        stop.cancel();
        std::thread::sleep(STOP_TIMEOUT);
        std::process::exit(i32::from(ExitCode::Io as u8));
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(watch).map(drop).map_err(Failure::io)
}

fn end(result: Result<(), Failure>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::Yes,
        Err(failure) => {
            print_error(&format!("pbft: {}", escape(&failure.message)));
            failure.exit
        }
    }
}
