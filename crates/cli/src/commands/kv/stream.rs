//! Output of the commands that print piece by piece: listings, events and renewals.

use super::text::line;
use pbft_os::command::output::record_write_error;
use pbft_services::kv::Entry;
use pbft_text::escape_json;
use serde::Serialize;
use std::io::{IsTerminal, Write, stdout};
use tokio::task::spawn_blocking;

/// Lines for standard output. A file or pipe gets the exact bytes of keys and values; a terminal gets each escaped
/// on one line, so that none can pose as further entries.
pub struct Lines {
    bytes: Vec<u8>,
    is_terminal: bool,
}

impl Lines {
    pub fn new() -> Self {
        Self { bytes: Vec::new(), is_terminal: stdout().is_terminal() }
    }

    /// Text that is already escaped. It need not end with a line break.
    pub fn verbatim(text: String) -> Self {
        Self { bytes: text.into_bytes(), ..Self::new() }
    }

    /// Adds a line of our own text.
    pub fn text(&mut self, text: &str) {
        self.push(text.as_bytes());
    }

    pub fn json(&mut self, document: &impl Serialize) {
        self.text(&escape_json(&serde_json::to_string(document).unwrap_or_default()));
    }

    pub fn key(&mut self, key: &[u8]) {
        if self.is_terminal { self.text(&line(key)) } else { self.push(key) }
    }

    pub fn value(&mut self, value: &[u8]) {
        self.key(value);
    }

    /// Adds an entry's key and value, as etcdctl prints them.
    pub fn entry(&mut self, entry: &Entry) {
        self.key(&entry.key);
        self.value(&entry.value);
    }

    fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.bytes.push(b'\n');
    }

    /// Prints the lines. Returns `false` if standard output is closed or has failed.
    pub fn print(self) -> bool {
        let mut output = stdout().lock();
        let written = output.write_all(&self.bytes).and_then(|()| output.flush());
        let is_open = written.is_ok();
        record_write_error(written);
        is_open
    }

    /// Like [`Self::print`], on another thread: a slow reader must not stop renewals, connections or the handling of signals.
    pub async fn send(self) -> bool {
        spawn_blocking(|| self.print()).await.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(is_terminal: bool, key: &[u8], value: &[u8]) -> Vec<u8> {
        let mut lines = Lines { bytes: Vec::new(), is_terminal };
        lines.key(key);
        lines.value(value);
        lines.bytes
    }

    #[test]
    fn only_a_terminal_gets_escapes() {
        assert_eq!(printed(true, b"a\n\x1b", b"1\n\x1b[2J"), b"a\\n\\u{1b}\n1\\n\\u{1b}[2J\n");
        assert_eq!(printed(true, b"\xff", b"\xff"), b"base64:/w==\nbase64:/w==\n");
        assert_eq!(printed(false, b"a\x1b", b"\xff\n"), b"a\x1b\n\xff\n\n");
    }
}
