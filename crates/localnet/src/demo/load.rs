//! The demo's clients and the background load that they generate.

use super::progress::while_answered;
use super::workload::{self, get};
use crate::{Answer, History};
use pbft_client::{Client, ClientError};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// A client that records its answers in the shared history. Clones are the same client.
#[derive(Clone)]
pub struct Writer {
    pub client: Client,
    number: u64,
    next_request: Arc<AtomicU64>,
    history: History,
}

impl Writer {
    pub fn new(client: Client, number: u64, history: History) -> Self {
        Self { client, number, next_request: Arc::default(), history }
    }

    /// Sends a request, and retries for as long as any client gets answers.
    pub async fn send(&self, commands: Vec<Command>) -> Result<Answer, Failure> {
        let sending = self.history.send_commands(&self.client, commands, Duration::MAX);
        while_answered(&self.history, sending).await?.map_err(|error| match error {
            ClientError::OutcomeUnknown { .. } | ClientError::NoQuorum { .. } | ClientError::NotSent => {
                Failure::new(ExitCode::Unknown, "Unknown", format!("a request was not answered: {error}"))
            }
            _ => Failure::new(ExitCode::Refused, "Refused", format!("a request was refused: {error}")),
        })
    }

    /// Sends this client's next request of the demo's workload.
    pub async fn send_next(&self) -> Result<Answer, Failure> {
        let number = self.next_request.fetch_add(1, Ordering::Relaxed);
        self.send(workload::request(self.number, number)).await
    }

    /// Reads the store's current revision.
    pub async fn revision(&self) -> Result<u64, Failure> {
        let answer = self.send(vec![Command::Action(get("no such key"))]).await?;
        answer.revision().ok_or_else(|| Failure::new(ExitCode::No, "Answer", "a read was answered without a revision"))
    }
}

/// Background tasks that send requests. Dropping it aborts them.
pub struct Load {
    tasks: JoinSet<Result<(), Failure>>,
    stop: CancellationToken,
}

impl Load {
    /// Each client sends `count` requests without pausing, with `in_flight` of them outstanding at a time.
    pub fn burst(writers: &[Writer], in_flight: usize, count: u64) -> Self {
        Self::start(writers, in_flight, count, Duration::ZERO)
    }

    /// Each client sends requests until it is stopped, with two in flight and a short pause after each.
    pub fn steady(writers: &[Writer]) -> Self {
        Self::start(writers, 2, u64::MAX, Duration::from_millis(5))
    }

    fn start(writers: &[Writer], in_flight: usize, count: u64, pause: Duration) -> Self {
        let mut load = Self { tasks: JoinSet::new(), stop: CancellationToken::new() };
        for writer in writers {
            let remaining = Arc::new(AtomicU64::new(count));
            for _ in 0..in_flight {
                load.tasks.spawn(send_requests(writer.clone(), remaining.clone(), load.stop.clone(), pause));
            }
        }
        load
    }

    /// Waits until all requests have been sent and answered.
    pub async fn finish(mut self) -> Result<(), Failure> {
        while let Some(ended) = self.tasks.join_next().await {
            ended.map_err(Failure::io)??;
        }
        Ok(())
    }

    /// Stops sending, and waits for the outstanding answers.
    pub async fn stop(self) -> Result<(), Failure> {
        self.stop.cancel();
        self.finish().await
    }
}

async fn send_requests(writer: Writer, remaining: Arc<AtomicU64>, stop: CancellationToken, pause: Duration) -> Result<(), Failure> {
    let take = |remaining: u64| remaining.checked_sub(1);
    while !stop.is_cancelled() && remaining.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
        writer.send_next().await?;
        tokio::time::sleep(pause).await;
    }
    Ok(())
}
