//! The time for which the executor thread answers reads or queries before it looks for the next batch (R19).

use crate::clock::Clock;
use std::ops::Range;
use std::time::Duration;

const LENGTH: Duration = Duration::from_millis(1);

/// A slice that is running. The answer during which it ends is still finished.
#[derive(Clone, Copy)]
pub struct TimeSlice {
    clock: Clock,
    /// The monotonic time of its start.
    pub began: Duration,
}

impl TimeSlice {
    pub fn begin(clock: Clock) -> Self {
        Self { clock, began: clock.monotonic() }
    }

    pub fn has_ended(self) -> bool {
        self.clock.monotonic().saturating_sub(self.began) >= LENGTH
    }
}

/// Shares the executor's time between batches and questions. While both wait, each gets half. A slice after every batch would slow
/// small batches down.
#[derive(Debug, Default)]
pub struct QuestionTurns {
    /// The time until which batches go first, while questions are left over.
    next: Option<Duration>,
}

impl QuestionTurns {
    /// Whether the last turn left questions unanswered.
    pub const fn has_backlog(&self) -> bool {
        self.next.is_some()
    }

    pub fn is_due(&self, now: Duration) -> bool {
        self.next.is_none_or(|next| now >= next)
    }

    /// Records a turn in which questions were answered.
    pub fn record(&mut self, turn: Range<Duration>, has_backlog: bool) {
        self.next = has_backlog.then(|| turn.end.saturating_add(turn.end.saturating_sub(turn.start)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_a_backlog_of_questions_leaves_batches_as_much_time_as_it_took() {
        let (mut turns, at) = (QuestionTurns::default(), Duration::from_millis);
        turns.record(at(10)..at(40), true);
        assert_eq!((turns.has_backlog(), turns.is_due(at(69)), turns.is_due(at(70))), (true, false, true));
        turns.record(at(70)..at(100), false);
        assert_eq!((turns.has_backlog(), turns.is_due(at(100))), (false, true));
    }
}
