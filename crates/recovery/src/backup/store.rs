//! Decides whether a staged backup is stored, and which backups it displaces.

use crate::backup::encryption::Recipient;
use crate::backup::error::Error;
use crate::backup::manifest::Description;
use crate::backup::repository::Repository;
use crate::backup::retention::Retention;
use crate::backup::staging::Staged;

/// A current backup that was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The backup.
    pub backup: Description,
    /// The size of the objects that the repository lacked.
    pub uploaded_bytes: u64,
    /// The numbers of the backups that have expired.
    pub removed: Vec<u32>,
}

impl Repository<'_> {
    /// Uploads a backup, and removes the expired ones. Without `recipients`, the backup is not encrypted.
    ///
    /// A backup that is not current is an error. It never displaces another, and is stored only if it reaches further than all.
    pub async fn store(&self, staged: Staged<'_>, recipients: &[Recipient], retention: Retention) -> Result<Stored, Error> {
        let Staged { directory, home, cluster_id, time, last_sequence, current } = staged;
        let encrypted = !recipients.is_empty();
        let mut backups = self.backups().await?;
        if !encrypted && backups.last().is_some_and(|newest| newest.encrypted) {
            return Err(Error::Unencrypted);
        }
        let reached = backups.iter().rfind(|earlier| earlier.cluster_id == cluster_id).map(|earlier| earlier.last_sequence);
        if reached.is_some_and(|reached| reached > last_sequence || (reached == last_sequence && !current)) {
            return Err(Error::NothingNew);
        }
        let backup = Description { number: self.next_number().await?, cluster_id, time, last_sequence, current, encrypted };
        let added = self.add(backup.clone(), directory, home, recipients).await;
        if added.is_err() && backups.last().is_some_and(|newest| newest.current) && !retention.expired(&backups).is_empty() {
            // A shorter retention must be able to free a full repository. The first error is the one to report.
            let _ = self.prune(&backups, retention).await;
        }
        let uploaded_bytes = added?;
        if !current {
            return Err(Error::NotCurrent(backup));
        }
        backups.push(backup.clone());
        let removed = self.prune(&backups, retention).await?;
        Ok(Stored { backup, uploaded_bytes, removed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::error::Defect;
    use crate::backup::fetch::Fetch;
    use pbft_crypto::Digest;
    use pbft_replica::BACKUP_FILE;
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, SystemTime};

    const KEEP_ONE: Retention = Retention { keep: 1, keep_daily: 0 };

    fn staged(home: &Path, last_sequence: u64, current: bool) -> Staged<'_> {
        fs::write(home.join(BACKUP_FILE), format!("up to {last_sequence}")).unwrap();
        Staged { directory: home, home, cluster_id: Digest::ZERO, time: SystemTime::now(), last_sequence, current }
    }

    #[tokio::test]
    async fn only_a_current_backup_displaces_others() {
        let folder = tempfile::tempdir().unwrap();
        let (home, vault) = (folder.path(), folder.path().join("vault"));
        let repository = Repository::create(&vault, &|warning| panic!("{warning}")).unwrap();
        let store = async |last_sequence, current| repository.store(staged(home, last_sequence, current), &[], KEEP_ONE).await;
        assert_eq!(store(7, true).await.unwrap().uploaded_bytes, 7);
        assert!(matches!(store(7, false).await, Err(Error::NothingNew)));
        assert!(matches!(store(8, false).await, Err(Error::NotCurrent(Description { number: 2, .. }))));
        assert_eq!(store(9, true).await.unwrap().removed, [2, 1]);
    }

    #[tokio::test]
    async fn a_stored_backup_can_be_fetched_and_a_lost_object_fails_the_check() {
        let folder = tempfile::tempdir().unwrap();
        let [vault, copy] = ["vault", "copy"].map(|name| folder.path().join(name));
        let repository = Repository::create(&vault, &|_| {}).unwrap();
        repository.store(staged(folder.path(), 7, true), &[], KEEP_ONE).await.unwrap();
        let fetch = Fetch { identities: &[], number: None, cluster: None, allows_gaps: false, on_start: &|_, _| {}, warn: &|_| {} };
        assert_eq!(fetch.to_directory(&vault, &copy).await.unwrap().number, 1);
        assert_eq!(fs::read_to_string(copy.join(BACKUP_FILE)).unwrap(), "up to 7");
        assert!(matches!(fetch.to_directory(&vault, &copy).await, Err(Error::Exists(path)) if path == copy));

        fs::remove_dir_all(vault.join("objects")).unwrap();
        let Err(Error::Check { numbers, cause }) = repository.check(Duration::from_hours(1), false).await else { panic!() };
        assert_eq!(numbers, [1]);
        assert!(matches!(*cause, Error::Invalid { defect: Defect::Missing, .. }));
    }
}
