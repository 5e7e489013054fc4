//! The calls that the user gives for a service that the benchmark does not know.

use pbft_client::command::client_home::client_failure;
use pbft_client::{Answer, Client};
use pbft_gateway::EtcdClient;
use pbft_os::command::failure::Failure;
use pbft_os::command::progress::Progress;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

/// The error name under which refusals are counted.
const REFUSED: &str = "CallRefused";
/// The longest part of a refusal that is reported.
const MAX_REASON_CHARS: usize = 200;

/// The measured operation, and the first reason for which the service refused it.
#[derive(Debug)]
pub struct Calls {
    pub template: String,
    first_refusal: OnceLock<String>,
    /// The next idempotency key. It starts at the time in nanoseconds, so that no run repeats the keys of another.
    next_key: AtomicU64,
}

impl Calls {
    pub fn new(template: String) -> Self {
        let nanoseconds = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        Self { template, first_refusal: OnceLock::new(), next_key: AtomicU64::new(nanoseconds as u64) }
    }

    /// Sends a call over HTTP, with an idempotency key of its own.
    pub async fn send_through(&self, gateway: &EtcdClient, operation: &str) -> Result<Answer, &'static str> {
        gateway.call(operation, &format!("bench-{}", self.next_key.fetch_add(1, Ordering::Relaxed))).await
    }

    pub fn operation(&self, number: u64) -> Vec<u8> {
        self.template.replace("{key}", &number.to_string()).into_bytes()
    }

    /// Fails with the name of an error if the call was refused, so that it does not count towards the throughput.
    pub fn check(&self, answer: &Answer) -> Result<(), &'static str> {
        let Answer::Refused(reason) = answer else { return Ok(()) };
        self.first_refusal.get_or_init(|| reason.chars().take(MAX_REASON_CHARS).collect());
        Err(REFUSED)
    }

    pub fn first_refusal(&self) -> Option<String> {
        self.first_refusal.get().cloned()
    }
}

/// Sends each operation once from each client. A refusal is only noted, because an earlier run may have done the same.
pub async fn set_up(clients: &[Client], operations: &[String], progress: &Progress) -> Result<(), Failure> {
    for client in clients {
        for operation in operations {
            let answer = client.call(operation).await.map_err(|error| client_failure(client, &error))?;
            note_refusal(operation, &answer, progress);
        }
    }
    Ok(())
}

pub fn note_refusal(operation: &str, answer: &Answer, progress: &Progress) {
    if let Answer::Refused(reason) = answer {
        progress.note(&format!("pbft: warning: --setup {operation:?} was refused: {reason:?}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_errors_and_the_first_reason_is_kept() {
        let calls = Calls::new("pay user{key} {key}".to_owned());
        assert_eq!(calls.operation(7), b"pay user7 7");
        let answers = [Answer::Done(Vec::new().into()), Answer::Refused("poor".to_owned()), Answer::Refused("late".to_owned())];
        assert_eq!(answers.map(|answer| calls.check(&answer)), [Ok(()), Err(REFUSED), Err(REFUSED)]);
        assert_eq!(calls.first_refusal().as_deref(), Some("poor"));
    }
}
