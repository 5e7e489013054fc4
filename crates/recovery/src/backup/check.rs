//! Checks that a repository has a recent backup, and that every backup in it can be restored.

use crate::backup::error::Error;
use crate::backup::manifest::Description;
use crate::backup::object::Object;
use crate::backup::repository::{PARALLEL_TRANSFERS, Repository};
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

impl Repository<'_> {
    /// Returns the newest current backup, if it is at most `max_age` old and no backup lacks a file. With `read_data`, it also
    /// downloads all files and compares their checksums. This needs no key.
    pub async fn check(&self, max_age: Duration, read_data: bool) -> Result<Description, Error> {
        // A time far in the future is a wrong clock's, and would hide a stopped timer.
        let is_recent = |backup: &Description| backup.time.elapsed().unwrap_or_else(|ahead| ahead.duration()) <= max_age;
        let newest = self.backups().await?.into_iter().rfind(|backup| backup.current);
        let Some(backup) = newest.filter(is_recent) else {
            return Err(Error::TooOld { location: self.location.to_owned(), max_age });
        };
        self.check_all(read_data).await?;
        Ok(backup)
    }

    /// Checks that each file has an object of the right size. With `read_data`, it also reads each object once.
    async fn check_all(&self, read_data: bool) -> Result<(), Error> {
        let numbers = self.numbers().await?;
        let inventory = self.inventory().await?;
        let mut verdicts: BTreeMap<Object, Result<(), Arc<Error>>> = BTreeMap::new();
        let mut broken: BTreeMap<u32, Arc<Error>> = BTreeMap::new();
        for number in numbers {
            let files = match self.manifest(number).await {
                Ok(manifest) => manifest.files,
                Err(error) => {
                    broken.insert(number, Arc::new(error));
                    continue;
                }
            };
            let copies = files.iter().flat_map(|(file, named)| inventory.copies(file, *named));
            let unread: BTreeSet<Object> = copies.filter(|copy| read_data && !verdicts.contains_key(copy)).collect();
            let reads = stream::iter(unread).map(async |copy| (copy, self.download(copy, io::sink()).await.map_err(Arc::new)));
            verdicts.extend(reads.buffer_unordered(PARALLEL_TRANSFERS).collect::<Vec<_>>().await);
            let checked = files.iter().try_for_each(|(file, named)| {
                let of_copies = inventory.copies(file, *named).map(|copy| verdicts.get(&copy).cloned().unwrap_or(Ok(())));
                of_copies.reduce(Result::or).unwrap_or_else(|| Err(Arc::new(self.missing(*named))))
            });
            broken.extend(checked.err().map(|error| (number, error)));
        }
        // A run may have removed expired backups meanwhile.
        let remaining = self.numbers().await?;
        broken.retain(|number, _| remaining.contains(number));
        let numbers = broken.keys().copied().collect();
        let Some((_, cause)) = broken.pop_last() else { return Ok(()) };
        Err(Error::Check { numbers, cause })
    }
}
