//! Refuses to seal a range with a secret that others may hold for another purpose, and finds the secrets that must change (R38).

use crate::ceremony::summary::first_policy;
use crate::changes::error::Error;
use crate::changes::explain::organisation::exposed_secrets;
use pbft_kv::Store;
use pbft_services::kv::{ApprovedAction, PolicyEdit, REGISTER_STORE_VERSION, RegisterQuery, RegisterScope, SealedRange};

/// All seals that the cluster's policy has had, oldest first.
pub async fn past_seals(store: &Store) -> Result<Vec<SealedRange>, pbft_kv::Error> {
    Ok(past_edits(store).await?.iter().flat_map(|edits| seals_in(edits)).cloned().collect())
}

/// A warning for each sealed range that still has a secret from before the expulsion of an account that could use it.
pub async fn overdue_secrets(store: &Store) -> Result<Vec<String>, pbft_kv::Error> {
    let chain = store.client().chain();
    if chain.head().store_version() < REGISTER_STORE_VERSION {
        return Ok(Vec::new());
    }
    let changes = past_edits(store).await?;
    let exposed = exposed_secrets(first_policy(chain.head()), &changes);
    let ranges = store.sealed_ranges().await?;
    let mut warnings = Vec::new();
    for SealedRange { keys, secret, .. } in ranges.all().iter().filter(|range| exposed.contains(&range.secret)) {
        warnings.push(format!(
            "an account that has lost all rights may hold the secret {secret}, so the secret of {keys} must change: run \
             pbft secret create and pbft secret share, then pbft account seal and pbft secret reseal for that range"
        ));
    }
    Ok(warnings)
}

/// The edits of each change of the policy in the register, oldest first.
pub(super) async fn past_edits(store: &Store) -> Result<Vec<Vec<PolicyEdit>>, pbft_kv::Error> {
    let mut changes = Vec::new();
    for entry in store.register(RegisterQuery::new(RegisterScope::Cluster)).await? {
        if let ApprovedAction::Policy(record) = entry.action {
            changes.push(record.edits);
        }
    }
    Ok(changes)
}

pub fn seals_in(edits: &[PolicyEdit]) -> impl Iterator<Item = &SealedRange> {
    edits.iter().filter_map(|edit| if let PolicyEdit::Seal(range) = edit { Some(range) } else { None })
}

/// Checks that the secret of `new` has sealed no other range, and has not been replaced in its own. `earlier` is oldest first.
pub fn check(new: &SealedRange, earlier: &[&SealedRange]) -> Result<(), Error> {
    let newest_of_range = earlier.iter().rfind(|old| old.keys == new.keys);
    if newest_of_range.is_some_and(|old| old.secret == new.secret) {
        return Ok(());
    }
    let Some(old) = earlier.iter().rfind(|old| old.secret == new.secret) else { return Ok(()) };
    Err(Error::SecretInUse(new.secret, old.keys.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::{Interval, SecretId};

    fn seal(prefix: &str, secret: u8) -> SealedRange {
        SealedRange { keys: Interval::prefix(prefix), secret: SecretId([secret; 16]), contact: "alpha".to_owned() }
    }

    #[test]
    fn r38_a_secret_seals_one_range_and_does_not_return_after_a_rotation() {
        let earlier = [&seal("a/", 1), &seal("a/", 2), &seal("b/", 3)];
        let is_allowed = |new| check(&new, &earlier).is_ok();
        assert_eq!([seal("a/", 2), seal("a/", 4), seal("c/", 4)].map(is_allowed), [true; 3]);
        assert_eq!([seal("a/", 1), seal("a/", 3), seal("c/", 1), seal("c/", 2)].map(is_allowed), [false; 4]);
    }
}
