//! Posts a change of the policy, writes it to a proposal file, or makes it if it has enough signatures.

use crate::outcome::report;
use crate::propose::route;
use crate::session::with_session;
use pbft_admin::changes::{CurrentPolicy, Outcome, PolicyRequest};
use pbft_admin::options::home_names;
use pbft_client::command::client_home::{ClientOptions, known_chain};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::PolicyEdit;
use std::path::PathBuf;

/// The options of every command that changes the policy.
#[derive(clap::Args)]
pub struct PolicyOptions {
    /// Approve the change with this operator's key, and post it for the other operators to approve; see `pbft proposal`.
    #[arg(long, conflicts_with_all = ["proposal", "offline"])]
    post: bool,
    /// Only write the proposal, to this file. If that holds an unsigned one, the change is added to it. By default it goes to
    /// policy-REVISION.toml, unless the home is an operator's whose signature suffices: then the change is made at once.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// Propose the first policy of a cluster that is not running yet. The home needs only genesis.toml.
    #[arg(long)]
    offline: bool,
    /// Whether a range may be sealed with a secret that has been used before.
    #[arg(skip)]
    pub may_reuse_secret: bool,
    #[command(flatten)]
    pub client: ClientOptions,
}

impl PolicyOptions {
    pub fn run(&self, edits: Vec<PolicyEdit>) -> ExitCode {
        report(self.propose(&PolicyRequest { edits, may_reuse_secret: self.may_reuse_secret }), &self.client)
    }

    fn propose(&self, request: &PolicyRequest) -> Result<Outcome, Failure> {
        let names = home_names(&self.client.home);
        let route = route(self.post, self.proposal.as_deref());
        if self.offline {
            let first = CurrentPolicy::first(known_chain(None, Some(&self.client.home))?);
            return Ok(first.write(request, route.file(), &names)?);
        }
        with_session(&self.client, names, async |session| session.propose_policy(request, &route).await)
    }
}
