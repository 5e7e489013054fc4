//! Says what is left to do after an organisation has left or joined, because no change of the cluster can do it.

use pbft_files::size;
use pbft_services::kv::{Account, AccountEdit, PolicyEdit, SealedRange, Transition};

/// A smaller quota is only what rounding has left over.
const USEFUL_QUOTA_BYTES: u64 = 1 << 10;

/// The warnings for the edits in a change of an organisation.
pub fn follow_ups(transition: &Transition<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    for SealedRange { keys, secret, .. } in exposed_seals(transition) {
        warnings.push(format!(
            "the organisation that leaves may hold the secret {secret}, so the secret of {keys} must change. Afterwards, run \
             pbft secret create and pbft secret share, then pbft account seal and pbft secret reseal for that range"
        ));
    }
    for edit in transition.edits {
        if let PolicyEdit::Account(name, AccountEdit::AddKey { .. }) = edit
            && let Some(account) = transition.after.account(name)
            && (account.quota_bytes < USEFUL_QUOTA_BYTES || account.max_leases == 0)
        {
            warnings.push(format!(
                "{name:?} gets only {} and {} leases: make room for it with pbft account quota",
                size::display(account.quota_bytes),
                account.max_leases
            ));
        }
    }
    warnings
}

/// The sealed ranges that a leaving account could use or was the contact of, and all others that have one of their secrets.
fn exposed_seals<'a>(transition: &Transition<'a>) -> Vec<&'a SealedRange> {
    let mut leaving: Vec<&Account> = Vec::new();
    for edit in transition.edits {
        if let PolicyEdit::Account(name, AccountEdit::RevokeAll | AccountEdit::RevokeKey(_)) = edit {
            leaving.extend(transition.before.account(name));
        }
    }
    let mut secrets = Vec::new();
    for SealedRange { keys, secret, contact } in transition.before.sealed.all() {
        if leaving.iter().any(|account| account.read.overlaps(keys) || account.write.overlaps(keys) || account.name == *contact) {
            secrets.push(*secret);
        }
    }
    transition.after.sealed.all().iter().filter(|range| secrets.contains(&range.secret)).collect()
}
