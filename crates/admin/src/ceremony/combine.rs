//! Combines cards into the cluster file of a new cluster, or adds them to that of a running one.

use crate::ceremony::card::{Card, Role};
use crate::ceremony::cluster_file::{Addresses, ClusterFile};
use crate::ceremony::codes::CONFIGURATION;
use crate::ceremony::genesis_checks::{ImpossibleAccounts, check_accounts};
use crate::ceremony::profile::Profile;
use crate::ceremony::service_options::{ServiceOptions, UnusedQuota};
use pbft_message::{Chain, Genesis, GenesisError, ServiceParameters};
use pbft_os::{CodedError, ExitCode};
use pbft_services::kv::Founders;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The reason why cards cannot be combined.
#[derive(Debug, thiserror::Error)]
pub enum CombineError {
    /// Two cards have the same name and share a role.
    #[error("two cards give {name} a {role}: leave one out, or ask for another name")]
    Duplicate {
        /// The organisation.
        name: String,
        /// The role.
        role: Role,
    },
    /// The cards do not make a valid genesis.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// Nobody could create the accounts.
    #[error(transparent)]
    Accounts(#[from] ImpossibleAccounts),
    /// The service has no quota.
    #[error(transparent)]
    Quota(#[from] UnusedQuota),
}

impl CodedError for CombineError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Quota(error) => error.codes(),
            _ => CONFIGURATION,
        }
    }
}

/// The rights with which a cluster's clients start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Each organisation has an account from the start.
    FounderAccounts,
    /// Clients have no rights until the operators have signed accounts for them.
    Accounts,
    /// Every client may read and erase every key.
    Open,
}

/// The choices for a new cluster.
#[derive(Clone, Debug)]
pub struct Founding {
    /// The cluster's name.
    pub name: String,
    /// The kind of network between the replicas.
    pub profile: Profile,
    /// The replicated service.
    pub service: ServiceParameters,
    /// The clients' first rights. Only the store and programs have accounts.
    pub access: Access,
    /// Whether development keys and Byzantine replicas are allowed.
    pub test_network: bool,
    /// The quota and the protocol version.
    pub service_options: ServiceOptions,
}

/// Cards of which no two give an organisation the same role.
#[derive(Clone, Debug)]
pub struct Cards(Vec<Card>);

impl Cards {
    /// Checks the cards. The replicas of a new cluster get their ids in this order.
    pub fn new(cards: Vec<Card>) -> Result<Self, CombineError> {
        let mut seen = BTreeSet::new();
        for Card { name, keys, .. } in &cards {
            if let Some(&role) = keys.keys().find(|role| !seen.insert((name, **role))) {
                return Err(CombineError::Duplicate { name: name.clone(), role });
            }
        }
        Ok(Self(cards))
    }

    /// The cluster file of a new cluster.
    pub fn found(self, founding: Founding) -> Result<ClusterFile, CombineError> {
        let Self(cards) = self;
        let keys = |role| cards.iter().filter_map(move |card| card.member(role));
        let mut genesis = Genesis::new(&founding.name, founding.service, keys(Role::Replica).map(Into::into).collect());
        genesis.test_network = founding.test_network;
        genesis.operators = keys(Role::Operator).map(Into::into).collect();
        genesis.clients = keys(Role::Client).map(Into::into).collect();
        founding.service_options.apply(&mut genesis)?;
        match founding.access {
            Access::FounderAccounts => Founders::add_to(&mut genesis, &founders(&cards)),
            Access::Accounts => genesis.require_accounts(),
            Access::Open => {}
        }
        genesis.check()?;
        check_accounts(&genesis)?;
        let addresses = Addresses::of_cards(&cards);
        Ok(ClusterFile { chain: Chain::new(Arc::new(genesis)), profile: founding.profile, addresses, cards })
    }

    /// Adds the cards to the file of a running cluster, whose operators must still admit the new keys.
    pub fn add_to(self, file: &mut ClusterFile) {
        for card in self.0 {
            file.add(card);
        }
    }
}

/// The organisations' names: first those with a client, in the order of the genesis's clients.
fn founders(cards: &[Card]) -> Vec<&str> {
    let with_client = cards.iter().filter(|card| card.member(Role::Client).is_some());
    let mut seen = BTreeSet::new();
    with_client.chain(cards).map(|card| card.name.as_str()).filter(|name| seen.insert(*name)).collect()
}
