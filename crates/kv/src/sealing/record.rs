//! [`Record`]: the seals that a client has seen, and the rules by which it follows the policy (R38).
//!
//! The other operators can change the policy without this client's owner. The record therefore follows only the changes that show
//! no value to anybody new: a further seal, and a rotation to a secret that was made for that range.
//!
//! When a seal is removed, the client stops writing to its range. If it went on sealing, it would silently disagree about what is
//! secret with the clients that follow the policy.

use pbft_services::kv::{Interval, KeySet, SealedRange, SecretId};
use std::collections::{BTreeMap, BTreeSet};

/// The keys that each known secret must seal. No key has two secrets. A replaced secret stays known, without keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record(pub BTreeMap<SecretId, KeySet>);

impl Record {
    pub fn knows(&self, secret: SecretId) -> bool {
        self.0.contains_key(&secret)
    }

    /// Remembers new seals, and follows rotations to the `held` secrets.
    pub fn follow(&mut self, ranges: &[SealedRange], held: &BTreeSet<SecretId>) {
        for range in ranges {
            if self.0.get(&range.secret).is_some_and(|keys| keys.covers(&range.keys)) {
                continue;
            }
            // Until the secret arrives, it may still be shared under the pretext of another range.
            if held.contains(&range.secret) && self.is_rotation(range, ranges) {
                self.forget(&range.keys);
            }
            self.add(range.secret, &KeySet::from_iter([range.keys.clone()]));
        }
    }

    /// Like [`follow`](Self::follow), for a client that has missed the `earlier` seals, which are in the order of their approval.
    pub fn catch_up(&mut self, earlier: &[SealedRange], ranges: &[SealedRange], held: &BTreeSet<SecretId>) {
        let mut missed = Self::default();
        missed.follow(earlier, held);
        for (secret, keys) in &missed.0 {
            if keys.intervals().is_empty() {
                self.0.entry(*secret).or_default();
            }
            self.add(*secret, keys);
        }
        self.follow(ranges, held);
        for range in earlier {
            self.0.entry(range.secret).or_default();
        }
    }

    /// The remembered keys that `ranges` do not seal with the remembered secret.
    pub fn disputed(&self, ranges: &[SealedRange]) -> KeySet {
        let mut disputed = Vec::new();
        for (secret, keys) in &self.0 {
            let sealed = ranges.iter().filter(|range| range.secret == *secret).map(|range| range.keys.clone()).collect();
            disputed.extend_from_slice(keys.without(&sealed).intervals());
        }
        disputed.into_iter().collect()
    }

    pub fn forget(&mut self, keys: &Interval) {
        let forgotten = KeySet::from_iter([keys.clone()]);
        for keys in self.0.values_mut() {
            *keys = keys.without(&forgotten);
        }
    }

    /// Whether `range` replaces one secret by another that has never sealed anything else, and so has no other holders.
    fn is_rotation(&self, range: &SealedRange, all: &[SealedRange]) -> bool {
        let is_shared = all.iter().any(|other| other.secret == range.secret && other.keys != range.keys);
        !self.knows(range.secret) && !is_shared && self.0.values().any(|keys| keys.covers(&range.keys))
    }

    /// Gives `secret` those of `keys` that have none.
    fn add(&mut self, secret: SecretId, keys: &KeySet) {
        let new = self.0.values().fold(keys.clone(), |rest, taken| rest.without(taken));
        if !new.intervals().is_empty() {
            let own = self.0.entry(secret).or_default();
            *own = own.intervals().iter().chain(new.intervals()).cloned().collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Prefixes with the numbers of their secrets.
    type Seals<'a> = &'a [(&'a str, u8)];

    fn ranges(seals: Seals<'_>) -> Vec<SealedRange> {
        let range = |&(prefix, secret): &(&str, u8)| SealedRange {
            keys: Interval::prefix(prefix),
            secret: SecretId([secret; 16]),
            contact: String::new(),
        };
        seals.iter().map(range).collect()
    }

    /// The client holds the secrets 1 to 4.
    fn held() -> BTreeSet<SecretId> {
        (1..=4).map(|secret| SecretId([secret; 16])).collect()
    }

    fn refused(record: &Record, policy: Seals<'_>) -> Vec<&'static str> {
        let disputed = record.disputed(&ranges(policy));
        ["a1", "a2", "b1"].into_iter().filter(|key| disputed.contains(key.as_bytes())).collect()
    }

    #[test]
    fn r38_a_client_follows_only_new_seals_and_rotations_to_unused_secrets() {
        let cases: [(&str, &[Seals<'_>], &[&str]); 12] = [
            ("unsealed", &[&[("a", 1)], &[]], &["a1", "a2"]),
            ("narrowed", &[&[("a", 1)], &[("a1", 1)]], &["a2"]),
            ("restored", &[&[("a", 1)], &[], &[("a", 1)]], &[]),
            ("widened", &[&[("a1", 1)], &[("a", 1)], &[("a", 2)]], &[]),
            ("rotated", &[&[("a", 1)], &[("a", 2)]], &[]),
            ("rotated past a missing secret", &[&[("a", 1)], &[("a", 9)], &[("a", 2)]], &[]),
            ("rotated back", &[&[("a", 1)], &[("a", 2)], &[("a", 1)]], &["a1", "a2"]),
            ("another range's secret", &[&[("a", 1), ("b", 2)], &[("a", 2), ("b", 2)]], &["a1", "a2"]),
            ("a new range's secret", &[&[("a", 1)], &[("a", 2), ("b", 2)]], &["a1", "a2"]),
            ("an unsealed range's secret", &[&[("a", 1), ("b", 2)], &[("a", 2)]], &["a1", "a2", "b1"]),
            ("merged", &[&[("a1", 1), ("a2", 2)], &[("a", 3)]], &["a1", "a2"]),
            ("a missing secret", &[&[("a", 1)], &[("a", 9)]], &["a1", "a2"]),
        ];
        for (name, policies, expected) in cases {
            let mut record = Record::default();
            for policy in policies {
                record.follow(&ranges(policy), &held());
            }
            assert_eq!(refused(&record, policies.last().unwrap()), expected, "{name}");
        }
    }

    #[test]
    fn r38_a_client_that_has_missed_a_seal_decides_as_if_it_had_seen_it() {
        let cases: [(Seals<'_>, Seals<'_>, &[&str]); 5] = [
            (&[("a", 1)], &[], &["a1", "a2"]),
            (&[("a", 1), ("a1", 1)], &[("a1", 1)], &["a2"]),
            (&[("a", 1), ("a", 2)], &[("a", 2)], &[]),
            (&[("a", 1), ("a", 2), ("a", 1)], &[("a", 1)], &["a1", "a2"]),
            (&[("a", 1), ("b", 2), ("a", 2)], &[("a", 2), ("b", 2)], &["a1", "a2"]),
        ];
        for (earlier, policy, expected) in cases {
            let mut record = Record::default();
            record.catch_up(&ranges(earlier), &ranges(policy), &held());
            assert_eq!(refused(&record, policy), expected, "{earlier:?}");
        }
    }

    #[test]
    fn r38_an_earlier_secret_that_arrives_late_is_no_rotation() {
        let mut record = Record::default();
        record.follow(&ranges(&[("a", 2)]), &held());
        record.catch_up(&ranges(&[("a", 1)]), &ranges(&[("a", 2)]), &held());
        assert!(refused(&record, &[("a", 2)]).is_empty());
        record.follow(&ranges(&[("a", 1)]), &held());
        assert_eq!(refused(&record, &[("a", 1)]), ["a1", "a2"]);
    }
}
