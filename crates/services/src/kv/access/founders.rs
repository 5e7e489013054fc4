//! The policy with which a cluster starts.

use super::edit::{AccountEdit, PolicyEdit, PolicyError, require};
use super::key_set::Interval;
use super::policy::{DEFAULT_ACCOUNT, MAX_ACCOUNTS, MAX_LEASES, Policy, Right};
use crate::kv::founders::Founders;
use pbft_message::Genesis;

/// The name of the range that all founders may read and write.
const SHARED: &str = "shared";

impl Policy {
    /// The first policy of a cluster. Fails if its founders cannot have accounts, in which case it starts [closed](Self::closed).
    #[doc(hidden)]
    pub fn first(genesis: &Genesis) -> Result<Self, PolicyError> {
        let quota_bytes = genesis.service_settings().quota_bytes;
        match Founders::of(genesis) {
            Some(founders) => {
                Self::closed().edited(&founding_edits(&founders, quota_bytes)?, quota_bytes, genesis.service.max_result_bytes)
            }
            None if genesis.has_accounts() => Ok(Self::closed()),
            None => Ok(Self::open()),
        }
    }
}

/// Refuses the names whose account or prefix cannot belong to one organisation.
pub(super) fn require_unreserved(name: &str) -> Result<(), PolicyError> {
    require(![SHARED, DEFAULT_ACCOUNT].contains(&name), || format!("the name {name} is reserved: choose another"))
}

/// Gives each founder its own prefix, the shared one, and an equal share of the limits. One share is left for later accounts.
pub(in crate::kv) fn founding_edits(founders: &Founders, quota_bytes: u64) -> Result<Vec<PolicyEdit>, PolicyError> {
    require(founders.names.len() < MAX_ACCOUNTS, || format!("a store has at most {MAX_ACCOUNTS} accounts, with default"))?;
    let shares = (founders.names.len() as u64).saturating_add(1);
    let mut all = Vec::new();
    for (index, name) in founders.names.iter().enumerate() {
        require_unreserved(name)?;
        let mut edits = vec![
            AccountEdit::Create,
            AccountEdit::Quota(quota_bytes.div_euclid(shares)),
            AccountEdit::Leases(MAX_LEASES.div_euclid(shares)),
        ];
        if let Some(keys) = founders.clients.get(index) {
            edits.push(AccountEdit::AddKey { keys: keys.clone(), user: None });
        }
        for range in [name, SHARED] {
            let keys = Interval::prefix(format!("{range}/"));
            edits.extend([Right::Read, Right::Write].map(|right| AccountEdit::Grant(right, keys.clone())));
        }
        all.extend(edits.into_iter().map(|edit| PolicyEdit::Account(name.clone(), edit)));
    }
    Ok(all)
}
