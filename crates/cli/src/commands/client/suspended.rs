//! Finds the suspended clients. The replicas list them as revoked, but only a revocation takes a key out of its account.

use super::{Row, list_clients};
use crate::commands::account::CurrentPolicy;
use crate::commands::kv::store_failure;
use pbft_command::client_home::ClientOptions;
use pbft_command::failure::Failure;
use pbft_kv::Store;
use pbft_message::ClientId;
use pbft_services::kv::Account;
use std::collections::BTreeSet;

/// An account's suspended clients. The home must be an operator's.
pub fn suspended_keys(account: &Account, options: &ClientOptions) -> Result<BTreeSet<ClientId>, Failure> {
    let mut keys: BTreeSet<ClientId> = account.keys.iter().map(|key| key.client).collect();
    for row in list_clients(options)?.into_iter().filter(Row::is_authorised) {
        keys.remove(&row.client);
    }
    Ok(keys)
}

pub(super) fn mark(rows: &mut [Row], options: &ClientOptions) -> Result<(), Failure> {
    if rows.iter().all(Row::is_authorised) {
        return Ok(());
    }
    let listed = keys_of_accounts(options)?;
    for row in rows {
        row.suspended = !row.is_authorised() && listed.contains(&row.client);
    }
    Ok(())
}

fn keys_of_accounts(options: &ClientOptions) -> Result<BTreeSet<ClientId>, Failure> {
    options.run(|cluster| async move {
        let chain = cluster.current_chain().await?;
        if !CurrentPolicy::exists(chain.head()) {
            return Ok(BTreeSet::new());
        }
        let store = Store::new(cluster.client);
        let report = store.policy().await.map_err(|error| store_failure(&store, error))?;
        let keys = report.policy.accounts.iter().flat_map(|account| &account.keys);
        Ok(keys.map(|key| key.client).collect())
    })
}
