//! Refuses to seal a range with a secret that others may hold for another purpose (R38).

use crate::error::Error;
use pbft_kv::Store;
use pbft_services::kv::{ApprovedAction, PolicyEdit, RegisterQuery, RegisterScope, SealedRange};

/// All seals that the cluster's policy has had, oldest first.
pub async fn past_seals(store: &Store) -> Result<Vec<SealedRange>, pbft_kv::Error> {
    let mut seals = Vec::new();
    for entry in store.register(RegisterQuery::new(RegisterScope::Cluster)).await? {
        if let ApprovedAction::Policy(record) = entry.action {
            seals.extend(seals_in(&record.edits).cloned());
        }
    }
    Ok(seals)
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
