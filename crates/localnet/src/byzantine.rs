//! `pbft byzantine`: runs one replica that lies, or that a devnet may tell to lie.

use crate::trace::tap;
use pbft_byzantine::{Context, Lie, Strategy};
use pbft_message::{Authenticator, Chain, Signer};
use pbft_node::Home;
use pbft_node::foreground::Foreground;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_protocol::Outbound;
use std::path::{Path, PathBuf};
use std::time::Duration;

const EXAMPLE: &str = "Example (while pbft devnet --home net runs):\
    \n  pbft drain --home net/replica-3\
    \n  pbft byzantine --home net/replica-3 --strategy double-vote &\
    \n  until pbftd healthcheck --home net/replica-3; do sleep 1; done\
    \n  pbft put --home net/client-0 colour blue\
    \n  pbft evidence list --home net/client-0";

/// Run a Byzantine replica in a test network.
///
/// The genesis must be marked as a test network. A replica that restarts is no longer the primary, so strategies that act as the
/// primary show nothing until its turn comes. `pbft devnet lie` makes a running replica the primary first.
#[derive(clap::Args)]
#[command(after_help = format!("{}\n\n{EXAMPLE}", Strategy::help()))]
pub struct Byzantine {
    /// The replica's home directory.
    #[arg(long, env = "PBFT_HOME")]
    home: PathBuf,
    /// The strategy: NAME, or intermittent:NAME to misbehave only after a view change. The names are listed below.
    #[arg(long, value_name = "NAME", required = true)]
    strategy: Option<Lie>,
    #[command(flatten)]
    foreground: Foreground,
    /// Take instructions from a devnet at this Unix socket, and send it traces.
    #[arg(long, hide = true)]
    tap_socket: Option<PathBuf>,
    /// Start without a strategy, and wait for the devnet to choose one.
    // The conflict lifts the need for --strategy, which the usage still shows as required.
    #[arg(long, hide = true, conflicts_with = "strategy", requires = "tap_socket")]
    wait_for_strategy: bool,
}

impl Byzantine {
    /// Runs the replica until it is stopped.
    pub fn run(self) -> ExitCode {
        self.foreground.run(&self.home, |home| outbound(home, self.strategy, self.tap_socket.as_deref()))
    }
}

/// The hook for a strategy, a tap or both. A tap can also make the replica lie, so either needs a test network.
fn outbound(home: &Home, lie: Option<Lie>, tap_socket: Option<&Path>) -> Result<Option<Outbound>, Failure> {
    if !home.genesis.test_network {
        let message = "this genesis is not marked as a test network (test_network = true), so Byzantine replicas are not allowed";
        return Err(Failure::new(ExitCode::Configuration, "NotATestNetwork", message));
    }
    if let Some(lie) = lie.filter(|lie| lie.strategy.leads().is_some() && tap_socket.is_none()) {
        tracing::warn!(
            event = "lying",
            "the strategy {lie} acts only while this replica is the primary, and a primary that restarts resigns: \
             in a devnet, stop this process and run `pbft devnet lie {} {lie}`",
            home.config.replica
        );
    }
    let chain = home.chain()?;
    let key = home.signing_key.clone();
    let configured = home.config.replica;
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

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use clap::error::ErrorKind;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        command: Byzantine,
    }

    fn strategy(options: &str) -> Result<Option<Lie>, ErrorKind> {
        let parsed = CommandLine::try_parse_from(format!("byzantine --home net {options}").split_whitespace());
        parsed.map(|line| line.command.strategy).map_err(|error| error.kind())
    }

    #[test]
    fn only_a_tapped_replica_may_start_without_a_strategy() {
        assert_eq!(strategy("--strategy mute"), Ok(Some(Strategy::Mute.into())));
        assert_eq!(strategy("--wait-for-strategy --tap-socket socket"), Ok(None));
        assert_eq!(strategy("--wait-for-strategy"), Err(ErrorKind::MissingRequiredArgument));
        assert_eq!(strategy(""), Err(ErrorKind::MissingRequiredArgument));
    }
}
