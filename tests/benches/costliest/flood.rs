//! Floods the cluster from one client.

use crate::commands::Kind;
use crate::data::Data;
use pbft_client::Client;
use pbft_message::Parameters;
use pbft_services::kv::{Command, Cursor, Query, Range};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The time for which a flood sends. It ends once all that it sent is answered.
const SENDING_TIME: Duration = Duration::from_secs(1);
/// The most bytes of requests in flight. Beyond this, the benchmark would measure its own signing.
const MAX_BYTES_IN_FLIGHT: usize = 32 << 20;
/// As many questions as a replica keeps for one connection.
const QUESTIONS_IN_FLIGHT: usize = 32;

/// A question that replicas answer without ordering it.
#[derive(Clone, Copy)]
pub enum Question {
    Read,
    Events,
}

pub const QUESTIONS: [Question; 2] = [Question::Read, Question::Events];

impl Question {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "unordered read",
            Self::Events => "watch",
        }
    }

    async fn ask(self, client: &Client, data: Data) {
        match self {
            Self::Read => {
                let scan = Range { mod_revisions: (0, 1), ..Range::new(data.range(data.keys)) };
                client.try_read_with_revision(Command::from(scan).encode()).await;
            }
            Self::Events => {
                let cursor = Cursor { revision: data.keys / 2, index: 0 };
                let mut answers = client.query_service(Query::Events(cursor).encode()).await.unwrap();
                let _ = timeout(SENDING_TIME, async { while answers.next().await.is_some() {} }).await;
            }
        }
    }
}

/// Keeps as many requests in flight as a client may. A command that needs preparing is sent once.
pub async fn flood_with_requests(client: &Client, data: Data, kind: &Kind, size: u64) {
    let operations = kind.request(client, data, size).await;
    if !kind.is_repeatable() {
        client.request(operations).await.unwrap();
        return;
    }
    let bytes: usize = operations.iter().map(Vec::len).sum();
    let count = (MAX_BYTES_IN_FLIGHT / bytes).min(Parameters::default().requests_in_flight);
    let request = |client: Client, operations: Vec<Vec<u8>>| async move { drop(client.request(operations).await) };
    keep_in_flight(count, || request(client.clone(), operations.clone())).await;
}

pub async fn flood_with_questions(client: &Client, data: Data, question: Question) {
    let ask = |client: Client| async move { question.ask(&client, data).await };
    keep_in_flight(QUESTIONS_IN_FLIGHT, || ask(client.clone())).await;
}

async fn keep_in_flight<F: Future<Output = ()> + Send + 'static>(count: usize, start: impl Fn() -> F) {
    let (began, mut tasks) = (Instant::now(), JoinSet::new());
    while began.elapsed() < SENDING_TIME {
        tasks.spawn(start());
        if tasks.len() >= count {
            tasks.join_next().await.unwrap().unwrap();
        }
    }
    tasks.join_all().await;
}
