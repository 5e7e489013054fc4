//! `pbft account suspend`: shuts out a stolen client key without the other organisations (R28).

use crate::commands::kv::{require_store, store_failure};
use crate::membership::policy_warnings::is_strict;
use pbft_client::Client;
use pbft_command::client_home::{ClientOptions, Cluster};
use pbft_command::failure::Failure;
use pbft_command::output::{print_text, print_warning};
use pbft_command::signing_key::SigningKey;
use pbft_crypto::PublicKey;
use pbft_kv::Store;
use pbft_message::{ClientId, ClusterOperation};
use pbft_process::ExitCode;
use pbft_services::kv::REGISTER_STORE_VERSION;
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Shut out one of your account's clients at once, because its key was stolen. It needs no approvals.
///
/// Its pending joint writes and its approvals end. That client itself can sign for this, and so can any client of its account that is bound to no user. The operators can later revoke
/// the client for good, or readmit it with `pbft account grant --key`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft account suspend SIGNING-KEY --home alpha/client\
        \n  pbft account suspend SIGNING-KEY --signed-by alpha/client --home alpha/operator")]
pub struct Suspend {
    /// The client's signing key, as `pbft account show` lists it.
    #[arg(value_name = "SIGNING-KEY")]
    key: PublicKey,
    /// Sign with the client in this home, and send through the operator in --home. A thief cannot block that.
    #[arg(long, value_name = "HOME")]
    signed_by: Option<PathBuf>,
    #[command(flatten)]
    client: ClientOptions,
}

impl Suspend {
    pub fn run(self) -> ExitCode {
        let done = self.client.run(|cluster| self.suspend(cluster));
        let key = self.key;
        self.client.format.end(done.map(|()| (json!({ "ok": true, "client": key }), ExitCode::Yes)), |_| {
            print_text(&format!("Client {key} is shut out. Next, revoke it with pbft account revoke ACCOUNT --key {key} --post."));
        })
    }

    async fn suspend(&self, cluster: Cluster) -> Result<(), Failure> {
        require_store(&cluster.genesis)?;
        let chain = cluster.current_chain().await?;
        if !is_strict(chain.head()) {
            let message = "this needs store version 4. Until then, the operators must run pbft account revoke --key";
            return Err(Failure::new(ExitCode::Refused, "Unsupported", message));
        }
        if chain.head().service_version() < REGISTER_STORE_VERSION {
            print_warning(
                "before store version 5, this key's pending joint writes and approvals still count until the operators revoke it. Tell \
                 the other accounts to approve none meanwhile",
            );
        }
        let store = Store::new(cluster.client.clone());
        let report = store.policy().await.map_err(|error| store_failure(&store, error))?;
        let client = ClientId(self.key);
        let digest = ClusterOperation::suspension_digest(chain.cluster_id(), report.policy.revision, client);
        let signed = SigningKey::of_home(self.signed_by.as_ref().unwrap_or(&self.client.home))?.approve(&digest)?;
        let answer = tokio::select! {
            answer = cluster.client.request(vec![ClusterOperation::Suspend { client, signed }.encode()]) => answer,
            // A client that suspends itself is disconnected instead of answered.
            () = locked_out(&cluster.client), if client == cluster.client.id() => return Ok(()),
        };
        let accepted = answer.map_err(|error| cluster.failure(&error))?;
        if accepted.results.first().is_some_and(|result| **result == *ClusterOperation::DONE) {
            return Ok(());
        }
        let message = "only that client, or one of its account that is bound to no user, can sign for this: give its home as --home, \
                       or as --signed-by with an operator's --home. If the policy has just changed, try again. Nothing was changed";
        Err(Failure::new(ExitCode::Refused, "PermissionDenied", message))
    }
}

async fn locked_out(client: &Client) {
    while !client.is_locked_out() {
        sleep(POLL_INTERVAL).await;
    }
}
