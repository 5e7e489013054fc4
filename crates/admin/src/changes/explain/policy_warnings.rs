//! Says how a change of the policy widens access, or protects less than it seems to.

use super::policy_effects::effects_between;
use super::signers::Signers;
use crate::ceremony::summary::first_policy;
use pbft_message::Configuration;
use pbft_services::kv::{
    Account, AccountEdit, DEFAULT_ACCOUNT, Guard, Interval, Policy, PolicyEdit, REGISTER_STORE_VERSION, Right,
    STRICT_POLICY_STORE_VERSION, Transition,
};

/// The warning for those who cannot ask the replicas which accounts have enabled authentication.
pub const UNKNOWN_LOGINS: &str = "in store version 3, a gateway that changes its account leaves its users behind, and asks for no \
     password unless the new account has enabled authentication: first run pbft change version --service-version 7";

const UNKNOWN_POLICY: &str = "without the current policy, it is unknown whose keys this affects: compare it with pbft account list, or \
     have it posted and read pbft proposal list";

/// Whether logins, guards and leases follow a change of the policy.
pub fn is_strict(configuration: &Configuration) -> bool {
    configuration.store_version() >= STRICT_POLICY_STORE_VERSION
}

/// The warnings that a signer's own program can work out without a network. It knows only the first policy.
pub fn for_signer(edits: &[PolicyEdit], revision: u64, configuration: &Configuration) -> Vec<String> {
    let before = first_policy(configuration);
    let mut warnings = match before.edited(edits, u64::MAX, usize::MAX) {
        Ok(after) if revision == before.revision => {
            assess(&Transition { before: &before, after: &after, edits }, configuration, &Signers::default(), &[]).warnings
        }
        _ => edits.iter().filter_map(of_edit).chain([UNKNOWN_POLICY.to_owned()]).collect(),
    };
    let adds_gateway = |edit: &PolicyEdit| matches!(edit, PolicyEdit::Account(_, AccountEdit::AddKey { user: None, .. }));
    if !is_strict(configuration) && edits.iter().any(adds_gateway) {
        warnings.push(UNKNOWN_LOGINS.to_owned());
    }
    warnings
}

/// The effects of a change on other accounts than those that gain from it.
pub struct Assessment {
    /// The effects to which everyone affected has agreed.
    pub agreed: Vec<String>,
    /// All warnings, apart from those about logins.
    pub warnings: Vec<String>,
}

/// `leavers` are the organisations that the same change expels.
pub fn assess(transition: &Transition<'_>, configuration: &Configuration, signers: &Signers, leavers: &[String]) -> Assessment {
    let Transition { before, after, .. } = *transition;
    let mut agreed = Vec::new();
    let mut warnings: Vec<String> = after.accounts.iter().filter_map(|account| of_account(after, account)).collect();
    for mut effect in effects_between(before, after, signers) {
        effect.excuse(leavers, signers);
        let list = if effect.is_agreed(signers) { &mut agreed } else { &mut warnings };
        list.push(effect.describe(signers));
    }
    for (guard, kept) in after.guards.iter().zip(transition.guards_without_expelled()) {
        warnings.extend(of_expulsion(guard, &kept, configuration));
    }
    if !is_strict(configuration) && transition.narrowed_writers().next().is_some() {
        let warning = "in store version 3, an account that loses the right to write still renews its leases, and so keeps its locks: \
                       revoke its keys too, or run pbft change version --service-version 7";
        warnings.push(warning.to_owned());
    }
    let appends = |edit: &PolicyEdit| matches!(edit, PolicyEdit::AppendOnly(_));
    if configuration.store_version() < REGISTER_STORE_VERSION && transition.edits.iter().any(appends) {
        let warning = "before store version 5, any writer of an append-only range can push a joint deletion out of the history, and \
                       create the key again: run pbft change version --service-version 7";
        warnings.push(warning.to_owned());
    }
    Assessment { agreed, warnings }
}

fn of_account(policy: &Policy, account: &Account) -> Option<String> {
    let name = &account.name;
    Some(format!("the account {name} {}; to end that, run pbft account revoke {name} --all", policy.exposure_of(account)?))
}

/// The warning for an edit that is dangerous under any policy.
fn of_edit(edit: &PolicyEdit) -> Option<String> {
    Some(match edit {
        PolicyEdit::Account(name, AccountEdit::Grant(right, keys)) if name == DEFAULT_ACCOUNT => {
            format!("every client that no account lists can then {} {keys}", right.verb())
        }
        PolicyEdit::Account(name, AccountEdit::Grant(right, keys)) if *keys == Interval::prefix("") => {
            let verb = if *right == Right::Read { "read" } else { "overwrite and delete" };
            format!("{name:?} can then {verb} the keys of all other accounts")
        }
        PolicyEdit::Account(name, AccountEdit::Compaction(true)) => {
            format!("{name:?} can then erase the record of who wrote what, and end the other accounts' watches")
        }
        PolicyEdit::Account(_, AccountEdit::AddKey { keys, user: Some(user) }) => {
            format!(
                "client {} then acts as {user:?} without a password, and so would every caller of a gateway with its key",
                keys.signing_key
            )
        }
        PolicyEdit::Unguard(keys) => format!("without a guard, any account that may write {keys} can do so alone"),
        PolicyEdit::Unseal(keys) => format!("whoever runs a replica can then read the new values of {keys}"),
        _ => return None,
    })
}

fn of_expulsion(guard: &Guard, kept: &Guard, configuration: &Configuration) -> Option<String> {
    let Guard { keys, accounts, threshold } = guard;
    let expelled: Vec<&String> = accounts.iter().filter(|name| !kept.accounts.contains(name)).collect();
    if expelled.is_empty() {
        return None;
    }
    Some(if !is_strict(configuration) {
        format!(
            "in store version 3, {expelled:?} can still read and approve joint writes to {keys}: replace that guard with pbft account guard"
        )
    } else if kept.accounts.len() < *threshold as usize {
        format!(
            "the guard on {keys} loses {expelled:?}, so no write can get its {threshold} approvals: replace it with pbft account guard"
        )
    } else {
        format!("the guard on {keys} loses {expelled:?}, and then needs {threshold} of {:?}", kept.accounts)
    })
}
