//! A query to all replicas, and its answers. A replica drops the queries of a client that has used up its rate (R19), so a query can
//! be repeated while answers are missing.

use super::{Client, next_answer};
use crate::driver::Command;
use pbft_message::{ClientMessage, ReplicaId, ReplicaMessage};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// The wait before the first repetition, which must come before most queries time out. It doubles, to allow for slow links.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// Evidence can be large. An early repetition would make a replica send a second copy while the first is still in transit.
const FIRST_PAUSE_FOR_EVIDENCE: Duration = Duration::from_secs(3);

pub(super) struct OpenQuery {
    id: u64,
    /// Yields at most one answer per replica, and closes when all have answered or the epoch has changed.
    pub answers: mpsc::Receiver<(ReplicaId, ReplicaMessage)>,
    /// Weak, so that an open query does not keep a dropped client's driver running.
    commands: mpsc::WeakSender<Command>,
    sent_at: Instant,
    pause: Duration,
}

impl Client {
    /// Sends a query to all replicas once.
    pub(super) async fn query_all(&self, message: impl FnOnce(u64) -> ClientMessage) -> OpenQuery {
        let (id, sender, answers) = self.new_query();
        let message = message(id);
        let pause = match message {
            ClientMessage::Evidence { .. } | ClientMessage::PastEvidence { .. } => FIRST_PAUSE_FOR_EVIDENCE,
            _ => FIRST_PAUSE,
        };
        // If the client is closed, the sender is dropped and there are no answers.
        let _ = self.commands.send(Command::Query { query: id, message, answers: sender }).await;
        OpenQuery { id, answers, commands: self.commands.downgrade(), sent_at: Instant::now(), pause }
    }
}

impl OpenQuery {
    /// Waits for the next answer, and repeats the query meanwhile. `None` if no more can come, or the deadline has passed.
    pub async fn next_repeating(&mut self, deadline: Option<Instant>) -> Option<(ReplicaId, ReplicaMessage)> {
        loop {
            let until_repetition = self.pause.saturating_sub(self.sent_at.elapsed());
            tokio::select! {
                biased;
                answer = next_answer(&mut self.answers, deadline) => return answer,
                () = sleep(until_repetition) => {}
            }
            // If the driver's queue is full, this repetition is left out, because waiting could overrun the deadline.
            self.try_send(Command::Repeat(self.id));
            self.sent_at = Instant::now();
            self.pause = self.pause.saturating_mul(2);
        }
    }

    /// Repeats the query to the replicas that have not answered.
    pub async fn repeat(&self) {
        if let Some(commands) = self.commands.upgrade() {
            let _ = commands.send(Command::Repeat(self.id)).await;
        }
    }

    /// Tells the replicas that a question to the service need not wait any longer.
    pub fn withdraw(&self) {
        self.try_send(Command::Withdraw(self.id));
    }

    fn try_send(&self, command: Command) {
        if let Some(commands) = self.commands.upgrade() {
            let _ = commands.try_send(command);
        }
    }
}
