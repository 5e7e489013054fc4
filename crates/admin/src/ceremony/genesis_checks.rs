//! The checks and warnings for the genesis of a new cluster, however it was assembled.

use pbft_message::{CLIENT_CHANGES_PROTOCOL, Genesis};
use pbft_services::kv::{self, ACCESS_STORE_VERSION, is_store};

/// A genesis requires accounts that nobody could create.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "accounts need at least one operator to sign them, and the key-value store or a program: add an operator, or give --open for a cluster in \
     which every client may read and erase every key"
)]
pub struct ImpossibleAccounts;

pub fn check_accounts(genesis: &Genesis) -> Result<(), ImpossibleAccounts> {
    let has_policy =
        if genesis.service.program { genesis.allows_rounds() } else { genesis.service_settings().version >= ACCESS_STORE_VERSION };
    if genesis.has_accounts() && (genesis.operators.is_empty() || !has_policy) {
        return Err(ImpossibleAccounts);
    }
    Ok(())
}

/// The reasons to think twice before founding a cluster with this genesis.
pub fn warnings(genesis: &Genesis, built_in_services: &[&str]) -> Vec<String> {
    let mut warnings = pbft_node::genesis_warnings(genesis);
    warnings.extend(kv::genesis_warnings(genesis));
    warnings.extend(genesis.hazards().iter().map(ToString::to_string));
    let service = &genesis.service.name;
    if !genesis.service.program && !built_in_services.contains(&service.as_str()) {
        warnings.push(format!("pbftd runs only kv and null, so the service {service:?} needs a daemon of your own"));
    }
    if is_open(genesis) {
        let alone = if genesis.protocol_version() >= CLIENT_CHANGES_PROTOCOL { "suspend" } else { "add or revoke" };
        warnings.push(format!(
            "this cluster is founded with --open: any one client can read and erase every key, and any one operator can {alone} \
             clients, until the operators have signed a policy"
        ));
    }
    warnings
}

/// Whether a store that is meant for production starts without a policy. A successor inherits its policy.
pub fn is_open(genesis: &Genesis) -> bool {
    is_store(genesis) && !genesis.has_accounts() && !genesis.test_network && genesis.initial_state().is_none()
}
