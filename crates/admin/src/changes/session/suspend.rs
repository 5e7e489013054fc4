//! Shuts out a stolen client key without the other organisations, and finds the keys that are shut out (R28).
//!
//! The replicas list a suspended client as revoked, but only a revocation takes a key out of its account.

use super::context::Session;
use super::current_policy::{CurrentPolicy, require_store};
use crate::changes::error::{ClusterError, Error};
use crate::changes::explain::policy_warnings::is_strict;
use pbft_client::Client;
use pbft_message::{ClientId, ClusterOperation};
use pbft_services::kv::{Account, REGISTER_STORE_VERSION};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Session {
    /// Suspends a client. `signed_by` must be the home of that client, or of one in its account that is bound to no user.
    pub async fn suspend(&self, client: ClientId, signed_by: &Path) -> Result<(), ClusterError> {
        require_store(self.client.chain().head())?;
        let chain = self.current_chain().await?;
        if !is_strict(chain.head()) {
            return Err(Error::NoSuspensions.into());
        }
        if chain.head().store_version() < REGISTER_STORE_VERSION {
            (self.warn)(
                "before store version 5, this key's pending joint writes and approvals still count until the operators revoke it. Tell \
                 the other accounts to approve none meanwhile",
            );
        }
        let report = self.store().policy().await?;
        let digest = ClusterOperation::suspension_digest(chain.cluster_id(), report.policy.revision, client);
        let signed = self.keyring.approve(signed_by, &digest).map_err(ClusterError::Signing)?;
        let accepted = tokio::select! {
            answer = self.client.request(vec![ClusterOperation::Suspend { client, signed }.encode()]) => answer?,
            // A client that suspends itself is disconnected instead of answered.
            () = locked_out(&self.client), if client == self.client.id() => return Ok(()),
        };
        let is_done = accepted.results.first().is_some_and(|result| **result == *ClusterOperation::DONE);
        if is_done { Ok(()) } else { Err(Error::NotSuspended.into()) }
    }

    /// An account's suspended clients. Only an operator can find them.
    pub async fn suspended_in(&self, account: &Account) -> Result<BTreeSet<ClientId>, ClusterError> {
        let mut keys: BTreeSet<ClientId> = account.keys.iter().map(|key| key.client).collect();
        for (client, status) in self.client_pages().await?.into_iter().flatten() {
            if status.transport_key().is_some() {
                keys.remove(&client);
            }
        }
        Ok(keys)
    }

    /// The clients that some account lists. The revoked ones among them are only suspended.
    pub(super) async fn keys_of_accounts(&self) -> Result<BTreeSet<ClientId>, ClusterError> {
        if !CurrentPolicy::exists(self.current_chain().await?.head()) {
            return Ok(BTreeSet::new());
        }
        let report = self.store().policy().await?;
        let keys = report.policy.accounts.iter().flat_map(|account| &account.keys);
        Ok(keys.map(|key| key.client).collect())
    }
}

async fn locked_out(client: &Client) {
    while !client.is_locked_out() {
        sleep(POLL_INTERVAL).await;
    }
}
