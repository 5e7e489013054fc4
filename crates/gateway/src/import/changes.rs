//! Finds out whether a running etcd has changed the keys that an import has copied.

use super::outcome::ImportError;
use super::server::Server;
use crate::proto::KeyValue;
use std::collections::BTreeMap;

/// The number of keys that each lease has. Keys without a lease count under 0.
#[derive(Default)]
pub struct KeysByLease(BTreeMap<i64, u64>);

impl KeysByLease {
    pub fn add(&mut self, entries: &[KeyValue]) {
        for entry in entries {
            let count = self.0.entry(entry.lease).or_default();
            *count = count.saturating_add(1);
        }
    }
}

/// The number of revisions that etcd has made since the import read the `copied` keys. Fails if one of those has changed.
///
/// The expiry of a lease is no such change. Leases keep expiring after their holders have stopped, and their copies expire too.
pub async fn later_revisions(server: &mut Server, copied: &KeysByLease) -> Result<u64, ImportError> {
    let (read_at, _) = server.snapshot();
    let current = server.current_revision().await?;
    if current == read_at {
        return Ok(0);
    }
    server.list_keys_at(current);
    let mut remaining = KeysByLease::default();
    while let Some(page) = server.next_page().await? {
        if page.iter().any(|entry| entry.mod_revision.unsigned_abs() > read_at) {
            return Err(ImportError::SourceChanged);
        }
        remaining.add(&page);
    }
    // No key is new, so a different count means a deletion.
    for (lease, count) in &copied.0 {
        if remaining.0.get(lease) != Some(count) && (*lease == 0 || !server.has_expired(*lease).await?) {
            return Err(ImportError::SourceChanged);
        }
    }
    Ok(current.saturating_sub(read_at))
}
