//! A replica's address, as a change of members names it.

use crate::{Genesis, ReplicaId};
use pbft_text::address_mistake;
use serde::{Deserialize, Serialize};

/// The longest host name, with a port.
const MAX_ADDRESS_BYTES: usize = 259;

/// The place at which a replica is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Address {
    /// The address that each `config.toml` lists for this replica of the genesis.
    Configured(ReplicaId),
    /// Addresses that a change announced, as `host:port`.
    Announced {
        /// The address that replicas dial.
        replicas: String,
        /// The address that clients dial.
        clients: String,
    },
}

impl Address {
    /// The address that replicas dial, given the list in a replica's `config.toml`.
    pub fn for_replicas<'a>(&'a self, configured: &'a [String]) -> Option<&'a String> {
        match self {
            Self::Configured(replica) => configured.get(replica.0 as usize),
            Self::Announced { replicas, .. } => Some(replicas),
        }
    }

    /// The address that clients dial, given the list in a client's `config.toml`.
    pub fn for_clients<'a>(&'a self, configured: &'a [String]) -> Option<&'a String> {
        match self {
            Self::Configured(_) => self.for_replicas(configured),
            Self::Announced { clients, .. } => Some(clients),
        }
    }

    pub(super) fn mistake(&self, genesis: &Genesis) -> Option<String> {
        match self {
            Self::Configured(replica) => {
                genesis.replica(*replica).is_none().then(|| format!("the genesis has no replica {replica}"))
            }
            Self::Announced { replicas, clients } if replicas.len().max(clients.len()) > MAX_ADDRESS_BYTES => {
                Some(format!("an address has at most {MAX_ADDRESS_BYTES} bytes"))
            }
            Self::Announced { replicas, clients } => address_mistake(replicas).or_else(|| address_mistake(clients)),
        }
    }
}
