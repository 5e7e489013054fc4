//! Checks that every backup in a repository can be restored.

use crate::object::Object;
use crate::repository::{PARALLEL_TRANSFERS, Repository};
use futures_util::{StreamExt, stream};
use pbft_command::failure::Failure;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

impl Repository {
    /// Checks that each file has an object of the right size. With `read_data`, it also reads each object once.
    pub async fn check_all(&self, read_data: bool) -> Result<(), Failure> {
        let numbers = self.numbers().await?;
        let inventory = self.inventory().await?;
        let mut verdicts: BTreeMap<Object, Result<(), Failure>> = BTreeMap::new();
        let mut broken: BTreeMap<u32, Failure> = BTreeMap::new();
        for number in numbers {
            let files = match self.manifest(number).await {
                Ok(manifest) => manifest.files,
                Err(failure) => {
                    broken.insert(number, failure);
                    continue;
                }
            };
            let copies = files.iter().flat_map(|(file, named)| inventory.copies(file, *named));
            let unread: BTreeSet<Object> = copies.filter(|copy| read_data && !verdicts.contains_key(copy)).collect();
            let reads = stream::iter(unread).map(async |copy| (copy, self.download(copy, io::sink()).await));
            verdicts.extend(reads.buffer_unordered(PARALLEL_TRANSFERS).collect::<Vec<_>>().await);
            let checked = files.iter().try_for_each(|(file, named)| {
                let of_copies = inventory.copies(file, *named).map(|copy| verdicts.get(&copy).cloned().unwrap_or(Ok(())));
                of_copies.reduce(Result::or).unwrap_or_else(|| Err(self.missing(*named)))
            });
            broken.extend(checked.err().map(|failure| (number, failure)));
        }
        // A run may have removed expired backups meanwhile.
        let remaining = self.numbers().await?;
        broken.retain(|number, _| remaining.contains(number));
        let numbers = Vec::from_iter(broken.keys().map(u32::to_string)).join(", ");
        let Some((_, mut failure)) = broken.pop_last() else { return Ok(()) };
        if failure.code == "Invalid" {
            failure.message.push_str(&format!(
                ". These backups cannot be restored: {numbers}. If one stays so after the next backup, delete its file in backups/"
            ));
        }
        Err(failure)
    }
}
