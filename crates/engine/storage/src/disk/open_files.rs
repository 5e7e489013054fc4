//! Keeps some chunk files open, because opening a file costs more than reading a page of it.

use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Half of the file descriptors that a replica keeps free of TCP connections.
const MAX_FILES: usize = 512;
/// The set takes at most the process's limit on open files divided by this.
const LIMIT_DIVISOR: u64 = 8;

/// A bounded set of open files, by name. All handles of a directory share it, so that one can close what another has opened.
#[derive(Debug)]
pub(super) struct OpenFiles {
    files: Mutex<BTreeMap<String, Arc<File>>>,
    capacity: usize,
}

impl OpenFiles {
    pub fn within_process_limit() -> Self {
        let share = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / LIMIT_DIVISOR;
        Self { files: Mutex::default(), capacity: usize::try_from(share).unwrap_or(MAX_FILES).min(MAX_FILES) }
    }

    pub fn get_or_open(&self, name: &str, open: impl FnOnce() -> io::Result<File>) -> io::Result<Arc<File>> {
        // The lock is held during `open`. Otherwise a file could be removed and closed before it is added, and would stay open.
        let mut files = self.lock();
        if let Some(file) = files.get(name) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(open()?);
        if files.len() >= self.capacity {
            // The names are digests, so the next one is as good as a random choice.
            let next = files.range(name.to_owned()..).next().or_else(|| files.first_key_value());
            if let Some(evicted) = next.map(|(evicted, _)| evicted.clone()) {
                files.remove(&evicted);
            }
        }
        files.insert(name.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    /// Closes a file. Call it after the file has lost its name.
    pub fn close(&self, name: &str) {
        let file = self.lock().remove(name);
        // Closing a removed file frees its space, which is too slow to do under the lock.
        drop(file);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<File>>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_set_closes_the_file_with_the_next_name() {
        let files = OpenFiles { files: Mutex::default(), capacity: 2 };
        for (name, expected) in [("a", "a"), ("c", "ac"), ("a", "ac"), ("b", "ab"), ("d", "bd")] {
            files.get_or_open(name, tempfile::tempfile).unwrap();
            let open: String = files.lock().keys().cloned().collect();
            assert_eq!(open, expected);
        }
    }
}
