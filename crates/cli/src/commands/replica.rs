//! `pbft replica` and `pbft byzantine`: run one honest or Byzantine replica in the foreground.

use pbft_byzantine::{Context, Lie, Strategy};
use pbft_command::failure::Failure;
use pbft_live_view::trace::tap;
use pbft_message::{Authenticator, Chain, Signer};
use pbft_node::{Home, HomeError, block_on, run_named_service};
use pbft_process::{ExitCode, LogFormat, escape, print_error, start_logging, stop_on_signals};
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
    #[command(flatten)]
    supervision: Supervision,
}

/// Run a Byzantine replica in a test network.
///
/// The genesis must be marked as a test network.
#[derive(clap::Args)]
#[command(after_help = format!("{}\n\nExample:\n  pbft byzantine --home net/replica-0 --strategy equivocate", Strategy::help()))]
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
    #[command(flatten)]
    supervision: Supervision,
}

// The options with which a local cluster starts its replicas.
#[derive(clap::Args)]
struct Supervision {
    /// Stop when standard input closes, for example because the parent process has exited.
    #[arg(long, hide = true)]
    end_with_stdin: bool,
    /// Take instructions from the live view of a devnet at this Unix socket, and send it traces.
    #[arg(long, hide = true)]
    tap_socket: Option<PathBuf>,
}

impl Replica {
    pub fn run(self) -> ExitCode {
        start_logging(self.log_format);
        end(run(&self.home, None, &self.supervision))
    }
}

impl Byzantine {
    pub fn run(self) -> ExitCode {
        start_logging(self.log_format);
        end(run(&self.home, Some(self.strategy), &self.supervision))
    }
}

fn run(home: &Path, lie: Option<Lie>, supervision: &Supervision) -> Result<(), Failure> {
    let home = load(home)?;
    let outbound = outbound(&home, lie, supervision.tap_socket.as_deref())?;
    run_until_signal(home, outbound, supervision.end_with_stdin)
}

/// The hook for a strategy, a tap or both. A tap can also make the replica lie, so either needs a test network.
fn outbound(home: &Home, lie: Option<Lie>, tap_socket: Option<&Path>) -> Result<Option<Outbound>, Failure> {
    if lie.is_none() && tap_socket.is_none() {
        return Ok(None);
    }
    if !home.genesis.test_network {
        let message = "this genesis is not marked as a test network (test_network = true), so Byzantine replicas are not allowed";
        return Err(Failure::new(ExitCode::Configuration, "NotATestNetwork", message));
    }
    let (chain, key, configured) = (home.chain().map_err(home_failure)?, home.signing_key.clone(), home.config.replica);
    let base_timeout: Duration = home.config.timing.base_timeout;
    let build = move |chain: Chain, lie: Lie| {
        let replica = chain.head().replica_with(key.public()).unwrap_or(configured);
        let signer = Signer::new(replica, *chain.head().domain(), key.clone());
        tracing::warn!(event = "lying", strategy = %lie, "this replica lies");
        let context = Context { authenticator: Authenticator::for_chain(chain), signer, seed: u64::from(replica.0) };
        lie.outbound_with_timeout(&context, base_timeout)
    };
    let Some(socket) = tap_socket else { return Ok(lie.map(|lie| build(chain, lie))) };
    let tap = tap::connect(socket, home.signing_key.public(), chain, lie, build);
    tap.map(Some).map_err(|error| Failure::io(format!("cannot connect to the devnet at {}: {error}", socket.display())))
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
