//! `pbft devnet lie`: finds a running devnet, and orders one of its replicas to lie.

use super::events::quoted;
use crate::control::socket::{self, Answer, Order};
use pbft_byzantine::{Lie, Strategy, UnknownStrategy};
use pbft_client::command::client_home::{read_genesis, run_until_interrupted};
use pbft_message::ReplicaId;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, print_text};
use pbft_services::kv::is_store;
use pbft_text::escape;
use serde::Serialize;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::UnixStream;

/// A devnet without `--home` is in `pbft-devnet-*/network` in the temporary directory.
pub(super) const TEMPORARY_PREFIX: &str = "pbft-devnet-";
pub(super) const TEMPORARY_HOME: &str = "network";
/// The word in place of a strategy that ends a lie.
const HONEST: &str = "honest";
/// Longer than the devnet's own limits for all steps of an order.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(150);
const EXAMPLES: &str = "Examples:\n  pbft devnet lie 0 equivocate\n  pbft devnet lie 0 honest --home net";

#[derive(clap::Subcommand)]
pub(super) enum DevnetCommand {
    /// Turn a replica of a running devnet into a liar, or make it honest again.
    ///
    /// If the strategy acts as the primary, the replicas first change to a view in which this one is the primary. The command
    /// returns once the lie is in place. Most lies show only when a client then sends a request.
    #[command(after_help = format!("{}\n\n{EXAMPLES}", Strategy::help()))]
    Lie(LieCommand),
}

#[derive(clap::Args)]
pub(super) struct LieCommand {
    /// The replica's id.
    replica: u32,
    /// One of the strategies below, or honest.
    #[arg(value_parser = parse_strategy)]
    strategy: String,
    /// The devnet's directory, or a home in it. The default is your devnet that runs in a temporary directory.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    /// The devnet's directory.
    home: PathBuf,
    replica: ReplicaId,
    /// `None` if the replica is honest.
    strategy: Option<String>,
    message: String,
}

impl DevnetCommand {
    pub(super) fn run(&self) -> ExitCode {
        let Self::Lie(command) = self;
        let result = run_until_interrupted(command.send());
        command.output.format.end(result.map(|output| (output, ExitCode::Yes)), show)
    }
}

impl LieCommand {
    async fn send(&self) -> Result<Output, Failure> {
        let (home, stream) = match &self.home {
            Some(home) => find_at(home).await?,
            None => find_temporary().await?,
        };
        let strategy = Some(self.strategy.clone()).filter(|name| name != HONEST);
        let order = Order { replica: ReplicaId(self.replica), strategy };
        let failed = |message| Failure::new(ExitCode::Unknown, "NotSwitched", message);
        match tokio::time::timeout(ANSWER_TIMEOUT, socket::send(stream, &order)).await {
            Ok(Ok(Answer::Done(message))) => {
                Ok(Output { ok: true, home, replica: order.replica, strategy: order.strategy, message })
            }
            Ok(Ok(Answer::Invalid(message))) => Err(Failure::new(ExitCode::Usage, "Usage", message)),
            Ok(Ok(Answer::Failed(message))) => Err(failed(message)),
            Ok(Err(error)) => Err(failed(format!("the devnet stopped before it answered: {error}"))),
            Err(_) => Err(failed(format!("the devnet has not answered within {} s", ANSWER_TIMEOUT.as_secs()))),
        }
    }
}

fn parse_strategy(text: &str) -> Result<String, UnknownStrategy> {
    if text != HONEST {
        text.parse::<Lie>()?;
    }
    Ok(text.to_owned())
}

fn no_devnet(message: impl ToString) -> Failure {
    Failure::new(ExitCode::Unknown, "NoDevnet", message)
}

/// Connects to the devnet in `home`, or to the one in which `home` belongs to a client or a replica.
async fn find_at(home: &Path) -> Result<(PathBuf, UnixStream), Failure> {
    let mut folder = home.to_owned();
    if home.join("keys").is_dir() {
        folder = home.canonicalize().map_err(Failure::io)?;
        folder.pop();
    }
    match socket::connect(&folder).await {
        Ok(stream) => Ok((folder, stream)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
            Err(no_devnet(format!("no devnet is running in {0}: start it with pbft devnet --home {0}", quoted(&folder))))
        }
        Err(error) => Err(Failure::io(format!("cannot reach the devnet in {}: {error}", quoted(&folder)))),
    }
}

/// Connects to this user's only devnet that was started without `--home`.
async fn find_temporary() -> Result<(PathBuf, UnixStream), Failure> {
    let user = rustix::process::geteuid().as_raw();
    let mut running = Vec::new();
    for entry in std::env::temp_dir().read_dir().into_iter().flatten().flatten() {
        let is_devnet = entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX);
        let folder = entry.path().join(TEMPORARY_HOME);
        if is_devnet
            && entry.metadata().is_ok_and(|metadata| metadata.uid() == user)
            && let Ok(stream) = socket::connect(&folder).await
        {
            running.push((folder, stream));
        }
    }
    if running.len() > 1 {
        let folders: Vec<String> = running.iter().map(|(folder, _)| quoted(folder)).collect();
        let message = format!("several devnets are running: pass one of {} as --home", folders.join(", "));
        return Err(Failure::new(ExitCode::Usage, "Ambiguous", message));
    }
    running.pop().ok_or_else(|| no_devnet("no devnet is running in a temporary directory: pass the --home of pbft devnet"))
}

fn show(output: &Output) {
    print_text(&output.message);
    if output.strategy.is_none() {
        return;
    }
    let client = escape(&quoted(&output.home.join("client-0")));
    let request = match read_genesis(&output.home.join("genesis.toml")) {
        Ok(genesis) if is_store(&genesis) => format!("put --home {client} colour blue"),
        _ => format!("call --home {client} OPERATION"),
    };
    print_text("\nMost lies need a request. Send one, watch the devnet's output, and look for proof:");
    print_text(&format!("  pbft {request}\n  pbft evidence list --home {client}"));
    print_text(&format!("To end the lie:\n  pbft devnet lie {} {HONEST} --home {}", output.replica, escape(&quoted(&output.home))));
}
