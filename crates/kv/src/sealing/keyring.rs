//! The secrets that a client holds.

use super::{SealError, Secret};
use pbft_services::kv::SecretId;
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::{Path, PathBuf};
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

    /// The secrets in memory, and those for which the home has a file, even an unusable one.
    pub fn held(&self, home: Option<&Path>) -> BTreeSet<SecretId> {
        let mut held: BTreeSet<SecretId> = self.0.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect();
        let Some(home) = home else { return held };
        let credentials = env::var_os("CREDENTIALS_DIRECTORY").map(PathBuf::from);
        for folder in [home.join("keys")].into_iter().chain(credentials) {
            let files = folder.read_dir().into_iter().flatten().flatten();
            held.extend(files.filter_map(|file| file.file_name().to_str()?.strip_suffix(".secret")?.parse::<SecretId>().ok()));
        }
        held
    }
}
