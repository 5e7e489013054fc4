//! Logs a program's standard error, and keeps its end to explain a failure.

use crate::error::excerpt;
use pbft_text::escape;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, PipeReader, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The rest of a longer line is dropped.
const MAX_LINE_BYTES: u64 = 2048;
/// A stack trace may name the cause in its first line, so this many are kept.
const KEPT_LINES: usize = 20;

/// The last lines of a program's standard error that are not blank. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ErrorLines(Arc<Mutex<VecDeque<String>>>);

impl ErrorLines {
    /// Logs and keeps each line, until the pipe ends.
    pub(crate) fn follow(&self, errors: PipeReader) {
        let mut errors = BufReader::new(errors);
        loop {
            let mut bytes = Vec::new();
            if let Ok(0) | Err(_) = errors.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes) {
                return;
            }
            let line = escape(String::from_utf8_lossy(&bytes).trim_end());
            if !line.is_empty() {
                tracing::info!(event = "program_output", "{line}");
                let mut kept = self.lock();
                if kept.len() == KEPT_LINES {
                    kept.pop_front();
                }
                kept.push_back(excerpt(line.trim_start()));
            }
            if !bytes.ends_with(b"\n") {
                let _ = errors.skip_until(b'\n');
            }
        }
    }

    pub(crate) fn to_vec(&self) -> Vec<String> {
        self.lock().iter().cloned().collect()
    }

    /// A copy that gets no further lines.
    pub(crate) fn detached(&self) -> Self {
        Self(Arc::new(Mutex::new(self.lock().clone())))
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
