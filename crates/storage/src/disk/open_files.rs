//! Keeps some chunk files open, because opening a file costs more than reading a page of it.

use quick_cache::unsync::Cache;
use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Few enough for any usual limit on open files. A replica sets a capacity of its own.
const DEFAULT_CAPACITY: usize = 32;

/// A bounded set of open files, by name. All handles of a directory share it, so that one can close what another has opened.
#[derive(Debug)]
pub(super) struct OpenFiles(Mutex<Cache<String, Arc<File>>>);

impl OpenFiles {
    pub fn new() -> Self {
        Self(Mutex::new(Cache::new(DEFAULT_CAPACITY)))
    }

    pub fn set_capacity(&self, files: u64) {
        self.lock().set_capacity(files);
    }

    pub fn get_or_open(&self, name: &str, open: impl FnOnce() -> io::Result<File>) -> io::Result<Arc<File>> {
        // The lock is held during `open`. Otherwise a file could be removed and closed before it is added, and would stay open.
        let mut files = self.lock();
        if let Some(file) = files.get(name) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(open()?);
        files.insert(name.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    /// Closes a file. Call it after the file has lost its name.
    pub fn close(&self, name: &str) {
        let file = self.lock().remove(name);
        // Closing a removed file frees its space, which is too slow to do under the lock.
        drop(file);
    }

    fn lock(&self) -> MutexGuard<'_, Cache<String, Arc<File>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_stay_open_up_to_the_capacity() {
        let files = OpenFiles::new();
        files.set_capacity(40);
        let open = |number: u32| files.get_or_open(&number.to_string(), tempfile::tempfile).unwrap();
        let first: Vec<_> = (0..40).map(open).collect();
        assert!((0..40).zip(&first).all(|(number, file)| Arc::ptr_eq(file, &open(number))));
        (40..50).for_each(|number| drop(open(number)));
        assert_eq!(files.lock().len(), 40);
    }
}
