//! Priority scheduling between the executor's two queues.

use crossbeam_channel::{Receiver, RecvTimeoutError, select_biased};
use std::sync::Arc;
use std::time::Duration;

/// The query queue has priority on one in this many receives.
const QUERY_TURN: u32 = 8;

/// The executor's input. Commands have priority, but queries get a regular turn so that a busy replica still answers (R2, R23).
pub struct Inbox<T> {
    commands: Arc<Receiver<T>>,
    /// Messages that may be delayed or dropped: queries from clients and replicas, and fetched state.
    queries: Arc<Receiver<T>>,
    taken: u32,
}

impl<T> Inbox<T> {
    pub const fn new(commands: Arc<Receiver<T>>, queries: Arc<Receiver<T>>) -> Self {
        Self { commands, queries, taken: 0 }
    }

    /// Whether a command is waiting.
    pub fn has_commands(&self) -> bool {
        !self.commands.is_empty()
    }

    /// Receives the next message, waiting at most for the duration that `wait` returns.
    pub fn next(&mut self, wait: impl FnOnce() -> Duration) -> Result<T, RecvTimeoutError> {
        self.taken = self.taken.wrapping_add(1);
        let is_query_turn = self.taken.is_multiple_of(QUERY_TURN);
        let (first, second) = if is_query_turn { (&self.queries, &self.commands) } else { (&self.commands, &self.queries) };
        if let Ok(message) = first.try_recv() {
            return Ok(message);
        }
        select_biased! {
            recv(&**first) -> message => message.map_err(|_| RecvTimeoutError::Disconnected),
            recv(&**second) -> message => message.map_err(|_| RecvTimeoutError::Disconnected),
            default(wait()) => Err(RecvTimeoutError::Timeout),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crossbeam_channel::unbounded;

    #[test]
    fn r23_commands_have_priority_but_queries_are_not_starved() {
        let [(commands, first), (queries, second)] = [unbounded(), unbounded()];
        let mut inbox = Inbox::new(Arc::new(first), Arc::new(second));
        (0..20).for_each(|_| commands.send('o').unwrap());
        (0..4).for_each(|_| queries.send('q').unwrap());
        let taken: String = (0..24).map(|_| inbox.next(|| Duration::ZERO).unwrap()).collect();
        assert_eq!(taken, "oooooooqoooooooqooooooqq");
        assert_eq!(inbox.next(|| Duration::ZERO), Err(RecvTimeoutError::Timeout));
    }
}
