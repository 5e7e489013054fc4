//! Counts the values of a sealed range by the secret that they need.

use crate::{Error, Store};
use pbft_services::kv::{SealedFormat, SealedRange, SecretId};
use std::collections::BTreeMap;

/// An imported value may name any secret, so only this many are counted separately.
const MAX_OLDER_SECRETS: usize = 64;

/// The numbers of a sealed range's current values. All but `current` are left for [`Store::reseal`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Census {
    /// The values that the current secret has sealed in the newest format, and the empty ones.
    pub current: u64,
    /// The values that the current secret has sealed in an older format.
    pub older_format: u64,
    /// The values that each other secret has sealed, for the first 64 secrets.
    pub older_secrets: BTreeMap<SecretId, u64>,
    /// The values that further secrets have sealed.
    pub further_secrets: u64,
    /// The values that are not sealed.
    pub plain: u64,
}

impl Store {
    /// Reads all values of a sealed range, a page at a time, and counts them. It needs no secret.
    pub async fn census(&self, range: &SealedRange) -> Result<Census, Error> {
        let mut census = Census::default();
        let mut scan = self.as_stored().scan(range.keys.clone(), 0);
        while let Some(entries) = scan.next().await? {
            let newest = self.sealed_format();
            for entry in entries {
                census.count(range, newest, &entry.value);
            }
        }
        Ok(census)
    }
}

impl Census {
    fn count(&mut self, range: &SealedRange, newest: SealedFormat, value: &[u8]) {
        let counter = match SecretId::of_value(value) {
            _ if !range.is_outdated(value, newest) => &mut self.current,
            None => &mut self.plain,
            Some(id) if id == range.secret => &mut self.older_format,
            Some(id) if self.older_secrets.len() < MAX_OLDER_SECRETS || self.older_secrets.contains_key(&id) => {
                self.older_secrets.entry(id).or_default()
            }
            Some(_) => &mut self.further_secrets,
        };
        *counter = counter.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::Interval;

    #[test]
    fn r38_each_value_is_counted_once_and_the_list_of_secrets_is_bounded() {
        let range = SealedRange { keys: Interval::prefix("s"), secret: SecretId([0; 16]), contact: String::new() };
        let sealed = |format: SealedFormat, secret: u8| [&format.marker()[..], &[secret; 100]].concat();
        let mut values = vec![Vec::new(), b"plain".to_vec(), sealed(SealedFormat::V1, 0)];
        values.extend((0..=70).chain([1]).map(|secret| sealed(SealedFormat::V2, secret)));
        let mut census = Census::default();
        for value in values {
            census.count(&range, SealedFormat::V2, &value);
        }
        let older_secrets = (1..=64).map(|secret| (SecretId([secret; 16]), if secret == 1 { 2 } else { 1 })).collect();
        assert_eq!(census, Census { current: 2, older_format: 1, older_secrets, further_secrets: 6, plain: 1 });
    }
}
