//! Says whether the organisations behind accounts have signed a proposal.

use crate::ceremony::Names;
use pbft_message::ClientId;
use pbft_services::kv::Account;
use std::collections::BTreeSet;

/// The operators that have signed, and the names that the reader's home knows. The default knows neither.
#[derive(Clone, Default)]
pub struct Signers {
    /// The organisations' names.
    pub names: Names,
    /// The operators that have signed.
    pub operators: Vec<ClientId>,
}

/// Whether an account's organisation has consented, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    Signed,
    NotSigned,
    /// No card says whose account it is.
    Unknown,
}

impl Signers {
    pub(super) fn consent_of(&self, account: &Account) -> Consent {
        let Some(owner) = self.owner_of(account) else { return Consent::Unknown };
        let has_signed = self.operators.iter().any(|operator| self.names.of_key(operator.0).as_ref() == Some(&owner));
        if has_signed { Consent::Signed } else { Consent::NotSigned }
    }

    /// The organisation with the account's name, or else the only one that has clients in it.
    pub(crate) fn owner_of(&self, account: &Account) -> Option<String> {
        if self.names.has_organisation(&account.name) {
            return Some(account.name.clone());
        }
        let mut owners: BTreeSet<String> = account.keys.iter().filter_map(|key| self.names.of_key(key.client.0)).collect();
        owners.pop_first().filter(|_| owners.is_empty())
    }
}
