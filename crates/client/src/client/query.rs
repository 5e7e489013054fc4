//! A query to all replicas that is repeated while answers are missing, because a replica drops the queries of a client that has used up
//! its rate (R19).

use super::{Client, next_answer};
use crate::driver::Command;
use pbft_message::{ClientMessage, ReplicaId, ReplicaMessage};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// The wait before the first repetition, which must come before most queries time out. It doubles, to allow for slow links.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// Evidence can be large, and a replica would send it again although the first copy is still on its way.
const FIRST_PAUSE_FOR_EVIDENCE: Duration = Duration::from_secs(3);

pub(super) struct RepeatedQuery<'a> {
    client: &'a Client,
    id: u64,
    answers: mpsc::Receiver<(ReplicaId, ReplicaMessage)>,
    sent_at: Instant,
    pause: Duration,
}

impl<'a> RepeatedQuery<'a> {
    pub async fn start(client: &'a Client, message: impl FnOnce(u64) -> ClientMessage) -> Self {
        let (id, sender, answers) = client.new_query();
        let message = message(id);
        let pause = match message {
            ClientMessage::Evidence { .. } | ClientMessage::PastEvidence { .. } => FIRST_PAUSE_FOR_EVIDENCE,
            _ => FIRST_PAUSE,
        };
        // If the client is closed, the sender is dropped and there are no answers.
        let _ = client.commands.send(Command::Query { query: id, message, answers: sender }).await;
        Self { client, id, answers, sent_at: Instant::now(), pause }
    }

    /// The next answer, at most one per replica. `None` once all have answered, the epoch has changed or the deadline has passed.
    pub async fn next(&mut self, deadline: Option<Instant>) -> Option<(ReplicaId, ReplicaMessage)> {
        loop {
            let until_repetition = self.pause.saturating_sub(self.sent_at.elapsed());
            tokio::select! {
                biased;
                answer = next_answer(&mut self.answers, deadline) => return answer,
                () = sleep(until_repetition) => self.repeat(),
            }
        }
    }

    /// Asks the replicas that have not answered. If the driver's queue is full, the next repetition does.
    fn repeat(&mut self) {
        let _ = self.client.commands.try_send(Command::Repeat(self.id));
        self.sent_at = Instant::now();
        self.pause = self.pause.saturating_mul(2);
    }
}
