//! The common part of the commands that propose a change: it is posted, written to a file, or made at once if one signature suffices.

use crate::outcome::report;
use crate::session::{change_failure, open_session};
use pbft_admin::changes::{Intent, Outcome, Route, Session, check_changeable};
use pbft_admin::options::home_names;
use pbft_client::command::client_home::{ClientOptions, Cluster, warn_of_stale_chain};
use pbft_message::{Amendment, Chain, Configuration};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::path::{Path, PathBuf};

/// The options of every command that proposes a change.
#[derive(clap::Args)]
pub struct ProposeOptions {
    /// Approve the change with this operator's key, and post it for the other operators to approve; see `pbft proposal`.
    #[arg(long, conflicts_with = "proposal")]
    pub post: bool,
    /// Only write the proposal, to this file. By default it goes to proposal-EPOCH.toml, unless the home is an operator's whose
    /// signature suffices: then the change is made at once.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// Make the change although some replicas have not confirmed that their build and settings can follow it.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub client: ClientOptions,
}

/// The route that `--post` and `--proposal` select.
pub fn route(post: bool, proposal: Option<&Path>) -> Route {
    match proposal {
        Some(file) => Route::File(file.to_owned()),
        None if post => Route::Post,
        None => Route::Automatic,
    }
}

impl ProposeOptions {
    /// The same options for a command that posts its change unless it is given --proposal.
    pub fn posting(self) -> Self {
        Self { post: self.proposal.is_none(), ..self }
    }

    /// Proposes the amendment that `amend` derives from the current configuration.
    pub fn run(&self, amend: impl FnOnce(&Configuration) -> Result<Amendment, Failure>) -> ExitCode {
        self.run_with_chain(|chain, _| Ok(Intent::of(amend(chain.head())?, chain)))
    }

    /// Like [`Self::run`], for a command that needs the earlier changes or the home's names to tell what it is asked for.
    pub fn run_with_chain(&self, decide: impl FnOnce(&Chain, &Session) -> Result<Intent, Failure>) -> ExitCode {
        self.run_with_cluster(async |chain, session| decide(chain, session))
    }

    /// Like [`Self::run_with_chain`], for a command that must ask the cluster what to propose.
    pub fn run_with_cluster(&self, decide: impl AsyncFnOnce(&Chain, &Session) -> Result<Intent, Failure>) -> ExitCode {
        report(self.client.run(|cluster| self.propose(cluster, decide)), &self.client)
    }

    async fn propose(
        &self,
        cluster: Cluster,
        decide: impl AsyncFnOnce(&Chain, &Session) -> Result<Intent, Failure>,
    ) -> Result<Outcome, Failure> {
        let session = open_session(&cluster, &self.client, home_names(&self.client.home));
        let route = route(self.post, self.proposal.as_deref());
        let chain = cluster.current_chain().await.or_else(|failure| {
            let known = cluster.client.chain();
            if !session.writes_file(&route, &known) {
                return Err(failure);
            }
            warn_of_stale_chain(&known, &failure.message);
            Ok(known)
        })?;
        check_changeable(chain.head())?;
        let intent = decide(&chain, &session).await?;
        session.propose(intent, &chain, &route, self.force).await.map_err(|error| change_failure(&cluster.client, error))
    }
}
