//! The secrets that a client holds.

use super::{SealError, Secret};
use pbft_services::kv::SecretId;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

/// The secrets in memory. Any other is sought in the client's home each time, so a new one needs no restart.
#[derive(Default)]
pub(super) struct Keyring(RwLock<BTreeMap<SecretId, Arc<Secret>>>);

impl Keyring {
    pub fn add(&self, secret: Secret) -> Arc<Secret> {
        let mut secrets = self.0.write().unwrap_or_else(PoisonError::into_inner);
        secrets.entry(secret.id()).or_insert_with(|| Arc::new(secret)).clone()
    }

    pub fn find(&self, id: SecretId, home: Option<&Path>) -> Result<Option<Arc<Secret>>, SealError> {
        let held = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned();
        match (held, home) {
            (None, Some(home)) => Ok(Secret::load(home, id)?.map(|secret| self.add(secret))),
            (held, _) => Ok(held),
        }
    }
}
