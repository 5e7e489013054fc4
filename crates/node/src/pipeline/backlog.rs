//! Tracks records that were sent to the journal thread and are not yet durable.

use crate::shared::journal_state::MAX_JOURNAL_BACKLOG_BYTES;
use pbft_invariant::deduct;
use pbft_protocol::agreement::{JournalPosition, Record, Unpersisted};
use std::collections::VecDeque;

/// The journal writes that the core is waiting for.
#[derive(Debug, Default)]
pub struct Backlog {
    durable: JournalPosition,
    waiting: VecDeque<(JournalPosition, usize)>,
    bytes: usize,
    /// Journal position of the newest evidence record.
    evidence: JournalPosition,
}

impl Backlog {
    /// Registers effects that are about to be sent to the journal thread.
    pub fn add(&mut self, effects: &Unpersisted) {
        self.push(effects.position(), effects.size());
        if effects.records().iter().any(|record| matches!(record, Record::Evidence(_))) {
            self.evidence = effects.position();
        }
    }

    fn push(&mut self, position: JournalPosition, bytes: usize) {
        self.waiting.push_back((position, bytes));
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Records that the journal is durable up to `position`. Returns `true` if the position advanced.
    pub fn durable(&mut self, position: JournalPosition) -> bool {
        while let Some((_, bytes)) = self.waiting.pop_front_if(|(waiting, _)| *waiting <= position) {
            deduct(&mut self.bytes, bytes);
        }
        let advanced = position > self.durable;
        self.durable = self.durable.max(position);
        advanced
    }

    /// The highest position known to be durable.
    pub const fn position(&self) -> JournalPosition {
        self.durable
    }

    /// Size of the records that are not yet durable.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns `true` if a crash would lose some of the evidence that the core holds.
    pub fn has_pending_evidence(&self) -> bool {
        self.evidence > self.durable
    }

    /// Returns `true` if the core must pause until more records are durable.
    pub const fn is_full(&self) -> bool {
        self.bytes >= MAX_JOURNAL_BACKLOG_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_journal_backlog_is_bounded_in_bytes() {
        let mut backlog = Backlog::default();
        backlog.push(JournalPosition(3), MAX_JOURNAL_BACKLOG_BYTES - 1);
        assert!(!backlog.is_full());
        backlog.push(JournalPosition(5), 1);
        assert!(backlog.is_full());
        assert!(backlog.durable(JournalPosition(2)) && !backlog.durable(JournalPosition(2)));
        assert!(backlog.is_full(), "nothing of it is durable yet");
        backlog.durable(JournalPosition(3));
        assert!(!backlog.is_full());
        backlog.durable(JournalPosition(5));
        assert_eq!((backlog.bytes, backlog.waiting.len()), (0, 0));
    }
}
