//! Sorts more items than fit in memory: sorted runs go to a temporary file, and `itertools` merges them.
//!
//! Items may be decrypted values, so the file has no name: no other user can open it, and a crash leaves nothing behind. The crates
//! for external sorting either use named files, or write even the smallest input to disk.

use itertools::Itertools;
use pbft_message::codec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// The merge holds about this much of each run's keys and small items, and none of its other items.
const BLOCK_BYTES: usize = 32 << 10;
/// An item that takes up to this much memory is stored with its key, which saves a read of its own.
const MAX_SMALL_BYTES: usize = 2 << 10;
/// The memory that a key takes besides its encoding.
const OVERHEAD_BYTES: usize = 192;

/// The items of an [`ExternalSort`], in order.
pub type SortedItems<T> = Box<dyn Iterator<Item = io::Result<T>> + Send + Sync>;
/// The place of an encoded value in the file.
type Extent = Range<u64>;

/// An item as its block lists it.
#[derive(Serialize, Deserialize)]
enum Listed<T> {
    Small(T),
    At(Extent),
}

/// A stable sort of items by their keys. Its methods block.
pub struct ExternalSort<K, T> {
    run_bytes: usize,
    unsorted: Vec<(K, T)>,
    unsorted_bytes: usize,
    file: Option<Arc<File>>,
    file_bytes: u64,
    /// The blocks of each run. A block lists keys in order, each with its item.
    runs: Vec<Vec<Extent>>,
}

impl<K, T> ExternalSort<K, T>
where
    K: Ord + Serialize + DeserializeOwned + Send + Sync + 'static,
    T: Clone + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    /// An empty sort, which needs a file only for more than `run_bytes` of items.
    pub const fn new(run_bytes: usize) -> Self {
        Self { run_bytes, unsorted: Vec::new(), unsorted_bytes: 0, file: None, file_bytes: 0, runs: Vec::new() }
    }

    /// Adds an item.
    pub fn push(&mut self, key: K, item: T) -> io::Result<()> {
        self.unsorted_bytes = self.unsorted_bytes.saturating_add(memory(&item));
        self.unsorted.push((key, item));
        if self.unsorted_bytes > self.run_bytes {
            self.write_run()?;
        }
        Ok(())
    }

    /// Lets the sort forget items that are not among the first `count`, so that a short limit needs no file.
    pub(crate) fn need_only(&mut self, count: usize) {
        if self.unsorted.len() / 2 > count {
            self.sort_in_memory();
            self.unsorted.truncate(count);
            self.unsorted_bytes = self.unsorted.iter().map(|(_, item)| memory(item)).sum();
        }
    }

    /// The items so far. Each call starts from the first.
    pub fn sorted(&mut self) -> io::Result<SortedItems<T>> {
        let Some(file) = self.file.clone() else {
            self.sort_in_memory();
            let items: Vec<T> = self.unsorted.iter().map(|(_, item)| item.clone()).collect();
            return Ok(Box::new(items.into_iter().map(Ok)));
        };
        self.write_run()?;
        let runs = self.runs.iter().enumerate().map(|(number, blocks)| read_run::<K, T>(file.clone(), number, blocks.clone()));
        let merged = runs.kmerge_by(|left, right| match (left, right) {
            // Of two items with equal keys, the earlier one is in the earlier run.
            (Ok((left, left_run, _)), Ok((right, right_run, _))) => (left, left_run) < (right, right_run),
            _ => left.is_err(),
        });
        let items = merged.map(move |next| -> io::Result<T> {
            match next?.2 {
                Listed::Small(item) => Ok(item),
                Listed::At(extent) => read(&file, extent),
            }
        });
        Ok(Box::new(items))
    }

    fn sort_in_memory(&mut self) {
        self.unsorted.sort_by(|(left, _), (right, _)| left.cmp(right));
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.sort_in_memory();
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(Arc::new(tempfile::tempfile()?)),
        };
        let mut output = BufWriter::with_capacity(BLOCK_BYTES, &**file);
        let mut append = |bytes: Vec<u8>| {
            let start = self.file_bytes;
            self.file_bytes = start.saturating_add(bytes.len() as u64);
            output.write_all(&bytes).map(|()| start..self.file_bytes)
        };
        let mut run = std::mem::take(&mut self.unsorted).into_iter();
        let mut blocks = Vec::new();
        while run.len() > 0 {
            let mut block = Vec::new();
            let mut block_bytes = 0_usize;
            while block_bytes < BLOCK_BYTES
                && let Some((key, item)) = run.next()
            {
                block_bytes = block_bytes.saturating_add(memory(&key));
                let item_bytes = memory(&item);
                if item_bytes <= MAX_SMALL_BYTES {
                    block_bytes = block_bytes.saturating_add(item_bytes);
                    block.push((key, Listed::Small(item)));
                } else {
                    block.push((key, Listed::At(append(codec::encode(&item))?)));
                }
            }
            blocks.push(append(codec::encode(&block))?);
        }
        self.runs.push(blocks);
        self.unsorted_bytes = 0;
        output.flush()
    }
}

fn memory(value: &impl Serialize) -> usize {
    codec::encoded_size(value).saturating_add(OVERHEAD_BYTES)
}

/// The keys of a run, each with the run's number and its item.
fn read_run<K: Serialize + DeserializeOwned, T: Serialize + DeserializeOwned>(
    file: Arc<File>,
    number: usize,
    blocks: Vec<Extent>,
) -> impl Iterator<Item = io::Result<(K, usize, Listed<T>)>> {
    let listed = blocks.into_iter().map(move |block| read::<Vec<(K, Listed<T>)>>(&file, block)).flatten_ok();
    listed.map_ok(move |(key, item)| (key, number, item))
}

fn read<V: Serialize + DeserializeOwned>(file: &File, extent: Extent) -> io::Result<V> {
    let mut bytes = vec![0; extent.end.saturating_sub(extent.start) as usize];
    file.read_exact_at(&mut bytes, extent.start)?;
    codec::decode(&bytes).map_err(io::Error::other)
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    fn filled(run_bytes: usize) -> ExternalSort<u64, u64> {
        let mut sort = ExternalSort::new(run_bytes);
        for number in 0..1000 {
            sort.push(number * 37 % 11, number).unwrap();
            assert!(sort.unsorted_bytes <= run_bytes);
        }
        sort
    }

    #[test]
    fn items_with_equal_keys_keep_their_order_across_runs_and_can_be_read_twice() {
        let mut expected: Vec<u64> = (0..1000).collect();
        expected.sort_by_key(|number| number * 37 % 11);
        for run_bytes in [1, 80_000, usize::MAX] {
            let mut sort = filled(run_bytes);
            for _ in 0..2 {
                assert_eq!(sort.sorted().unwrap().collect::<io::Result<Vec<u64>>>().unwrap(), expected);
            }
            assert_eq!(sort.file.is_some(), run_bytes != usize::MAX);
        }
    }

    #[test]
    fn only_a_large_item_needs_a_read_of_its_own() {
        let items = ["small".to_owned(), "large".repeat(1000)];
        let mut sort = ExternalSort::new(MAX_SMALL_BYTES);
        items.iter().for_each(|item| sort.push(0_u64, item.clone()).unwrap());
        assert_eq!(sort.sorted().unwrap().collect::<io::Result<Vec<String>>>().unwrap(), items);

        let mut merged = sort.sorted().unwrap();
        sort.file.as_ref().unwrap().set_len(0).unwrap();
        assert_eq!(merged.next().unwrap().unwrap(), "small");
        assert_eq!(merged.next().unwrap().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn a_short_limit_needs_no_file() {
        let mut sort = ExternalSort::new(6000);
        for number in (0..200_u64).rev() {
            sort.push(number, number).unwrap();
            sort.need_only(3);
        }
        assert_eq!(sort.sorted().unwrap().take(3).collect::<io::Result<Vec<u64>>>().unwrap(), [0, 1, 2]);
        assert!(sort.file.is_none());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_full_disk_is_an_error() {
        let mut sort = ExternalSort::new(1);
        sort.file = Some(Arc::new(File::options().write(true).open("/dev/full").unwrap()));
        assert_eq!(sort.push(1_u64, 1_u64).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn a_run_that_cannot_be_read_is_an_error_before_any_later_item() {
        let mut sort = filled(6000);
        sort.write_run().unwrap();
        sort.file.as_ref().unwrap().set_len(sort.file_bytes / 2).unwrap();
        assert_eq!(sort.sorted().unwrap().next().unwrap().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
