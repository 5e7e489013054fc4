//! [`LockFile`]: a file that is unlocked as soon as it is dropped.

use std::fs::File;

/// An open file or directory that may hold a lock.
///
/// Closing the file does not always release the lock. If another thread is starting a child process, the child has a copy of
/// the descriptor until it calls `exec`, and that copy keeps the lock.
#[derive(Debug)]
pub struct LockFile(pub File);

impl Drop for LockFile {
    fn drop(&mut self) {
        // If this fails, the lock ends when the last copy is closed.
        let _ = self.0.unlock();
    }
}
