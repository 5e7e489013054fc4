//! The organisations that have an account from a cluster's start (R28).

use super::version::StoreVersion;
use pbft_message::{ClientEntry, Genesis, codec};
use serde::{Deserialize, Serialize};

/// The first bytes of the encoding. No list of edits starts with them.
const PREFIX: &[u8] = b"\xff\xff\xff\xffpbft founders";

/// The founders' names and clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founders {
    /// The names of the accounts.
    pub names: Vec<String>,
    /// The client of the name at the same position. The last names may have none.
    pub clients: Vec<ClientEntry>,
}

impl Founders {
    /// The founders that a genesis names. A successor has none, because it inherits its policy.
    pub fn of(genesis: &Genesis) -> Option<Self> {
        let rules = StoreVersion::nearest(genesis.store_version(genesis.service_settings().version)).rules();
        if !genesis.has_accounts() || !rules.has_founders || genesis.initial_state().is_some() {
            return None;
        }
        let names: Vec<String> = genesis.founders()?.split(',').map(str::to_owned).collect();
        Some(Self { clients: genesis.clients.iter().take(names.len()).cloned().collect(), names })
    }

    /// Names the founders of a new cluster, in the order of its clients. This changes its id.
    pub fn add_to(genesis: &mut Genesis, names: &[&str]) {
        genesis.require_accounts();
        genesis.add_founders(names);
    }

    /// The form in which the store gets them, in place of the edits of a policy.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &codec::encode(self)].concat()
    }

    /// Decodes that form, or returns `None` for any other bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(PREFIX)?).ok()
    }
}
