//! The policy with which a cluster starts.

use super::edit::{AccountEdit, PolicyEdit, PolicyError, require};
use super::key_set::{Interval, KeySet};
use super::policy::{Account, DEFAULT_ACCOUNT, MAX_ACCOUNTS, MAX_LEASES, Policy, Right};
use crate::kv::founders::Founders;
use pbft_message::Genesis;

/// The name of the range that all founders may read and write.
const SHARED: &str = "shared";

impl Policy {
    /// The first policy of a cluster. Fails if its founders cannot have accounts, in which case it starts [closed](Self::closed).
    #[doc(hidden)]
    pub fn first(genesis: &Genesis) -> Result<Self, PolicyError> {
        let quota_bytes = genesis.service_settings().quota_bytes;
        let is_programs = genesis.service.program;
        match Founders::of(genesis) {
            Some(founders) => {
                let edits = founding_edits(&founders, quota_bytes, is_programs)?;
                Self::closed().edited(&edits, quota_bytes, genesis.service.max_result_bytes)
            }
            None if genesis.has_accounts() => Ok(Self::closed()),
            None if is_programs => Ok(Self::of_program(genesis.test_network && genesis.allows_rounds())),
            None => Ok(Self::open()),
        }
    }

    /// Revision 0 of the policy for a program's state. The program decides what its callers learn, unless the state `is_public`.
    #[doc(hidden)]
    pub fn of_program(is_public: bool) -> Self {
        let read = if is_public { KeySet::all() } else { KeySet::default() };
        let default = Account { read, may_compact: is_public, ..Account::named(DEFAULT_ACCOUNT) };
        Self { revision: 0, accounts: vec![default], ..Self::closed() }
    }
}

/// Refuses the names whose account or prefix cannot belong to one organisation.
pub(super) fn require_unreserved(name: &str) -> Result<(), PolicyError> {
    require(![SHARED, DEFAULT_ACCOUNT].contains(&name), || format!("the name {name} is reserved: choose another"))
}

/// Gives each founder its own prefix, the shared one, and an equal share of the limits. One share is left for later accounts.
///
/// In a program's store, each founder may instead read everything, as it could at its replica.
pub(in crate::kv) fn founding_edits(
    founders: &Founders,
    quota_bytes: u64,
    is_programs: bool,
) -> Result<Vec<PolicyEdit>, PolicyError> {
    require(founders.names.len() < MAX_ACCOUNTS, || format!("a store has at most {MAX_ACCOUNTS} accounts, with default"))?;
    let shares = (founders.names.len() as u64).saturating_add(1);
    let mut all = Vec::new();
    for (index, name) in founders.names.iter().enumerate() {
        require_unreserved(name)?;
        let mut edits = vec![AccountEdit::Create];
        if is_programs {
            edits.push(AccountEdit::Grant(Right::Read, Interval::prefix("")));
        } else {
            edits.push(AccountEdit::Quota(quota_bytes.div_euclid(shares)));
            edits.push(AccountEdit::Leases(MAX_LEASES.div_euclid(shares)));
            for range in [name, SHARED] {
                let keys = Interval::prefix(format!("{range}/"));
                edits.extend([Right::Read, Right::Write].map(|right| AccountEdit::Grant(right, keys.clone())));
            }
        }
        if let Some(keys) = founders.clients.get(index) {
            edits.push(AccountEdit::AddKey { keys: keys.clone(), user: None });
        }
        all.extend(edits.into_iter().map(|edit| PolicyEdit::Account(name.clone(), edit)));
    }
    Ok(all)
}
