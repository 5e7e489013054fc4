//! Records the clients' requests to the key-value store with their answers, and checks that this history is linearisable.

#[cfg(test)]
mod command_tests;

use pbft_client::{Client, ClientError};
use pbft_message::{Blob, ClientId, SequenceNumber, ServiceParameters, Timestamp};
use pbft_services::kv::{ActionResult, Command, Encoding, KvResult, Model, Operation, Response, ResponseBody, Surroundings};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Timeout of a request's first attempt. Retries use the client's own timeout.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// A request and the answer that its client accepted.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The client that sent the request.
    pub client: ClientId,
    /// The request's timestamp.
    pub timestamp: Timestamp,
    /// The request's operations. Empty for a request of commands.
    pub operations: Vec<Operation>,
    /// The request's commands. Empty for a request of operations.
    commands: Vec<Command>,
    /// The sequence number of the batch that contains the request.
    pub sequence: SequenceNumber,
    /// One encoded result per operation or command.
    pub results: Vec<Blob>,
    /// The time of the first attempt.
    pub sent: Instant,
    /// The time at which the answer was accepted.
    pub accepted: Instant,
}

impl Answer {
    /// The store's revision after the request, or `None` if its last operation or command failed.
    pub fn revision(&self) -> Option<u64> {
        Some(self.encoding().decode(self.results.last()?).ok()?.revision)
    }

    fn encoding(&self) -> Encoding {
        if self.operations.is_empty() { Encoding::Command } else { Encoding::Operation }
    }

    fn decode(&self) -> Result<Vec<KvResult>, String> {
        let results = self.results.iter().map(|bytes| KvResult::decode(bytes)).collect::<Result<_, _>>();
        results.map_err(|error| format!("the answer to request {} cannot be decoded: {error}", self.timestamp))
    }

    fn responses(&self) -> Result<Vec<Response>, String> {
        let responses = self.results.iter().map(|bytes| self.encoding().decode(bytes)).collect::<Result<_, _>>();
        responses
            .map_err(|error| format!("a command of request {} failed, or its result cannot be decoded: {error}", self.timestamp))
    }

    fn compare<T: Debug + PartialEq>(&self, request: &impl Debug, results: &[T], expected: &[T]) -> Result<(), String> {
        if results == expected {
            return Ok(());
        }
        Err(format!(
            "request {} at sequence number {}: {request:?} was answered with {results:?}, but the model gives {expected:?}",
            self.timestamp, self.sequence
        ))
    }

    /// Fails if any operation or command has failed.
    fn position(&self) -> Result<Position, String> {
        let has_written = self.responses()?.iter().any(is_write);
        let revision = self.revision().ok_or_else(|| format!("request {} was answered without a revision", self.timestamp))?;
        Ok(Position { sequence: self.sequence, revision, read_only: !has_written })
    }

    /// Runs the request on the model, and compares the results.
    fn replay(&self, model: &mut Model, parameters: &ServiceParameters) -> Result<(), String> {
        if self.commands.is_empty() {
            let expected: Vec<KvResult> =
                self.operations.iter().map(|operation| model.apply_operation(operation, parameters)).collect();
            return self.compare(&self.operations, &self.decode()?, &expected);
        }
        let mut expected = Vec::new();
        for command in &self.commands {
            let Ok(response) = model.apply(command, Surroundings::NONE) else {
                return Err(format!("request {}: the model cannot replay {command:?}", self.timestamp));
            };
            expected.push(response);
        }
        self.compare(&self.commands, &self.responses()?, &expected)
    }
}

/// A request's place in the order of execution.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    sequence: SequenceNumber,
    revision: u64,
    read_only: bool,
}

/// The accepted answers of all clients. Clones share one history.
#[derive(Clone, Debug, Default)]
pub struct History(Arc<Mutex<Vec<Answer>>>);

impl History {
    /// The answers so far, in the order in which they were recorded.
    pub fn answers(&self) -> Vec<Answer> {
        self.lock().clone()
    }

    /// The number of answers so far.
    pub fn count(&self) -> usize {
        self.lock().len()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Answer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request and records its answer.
    ///
    /// An unanswered request is retried once, and then again until `retry_for` has passed since the first attempt. If it may have
    /// been executed, the retry reuses its timestamp, so it takes effect at most once.
    pub async fn send(&self, client: &Client, operations: Vec<Operation>, retry_for: Duration) -> Result<Answer, ClientError> {
        let encoded = operations.iter().map(Operation::encode).collect();
        let mut answer = Self::request(client, encoded, retry_for).await?;
        answer.operations = operations;
        self.lock().push(answer.clone());
        Ok(answer)
    }

    /// Like [`send`](Self::send), for commands. One history may hold requests of both kinds.
    ///
    /// [`check`](Self::check) can replay the actions and transactions that need no lease and no earlier revision. Any other
    /// command fails the check.
    pub async fn send_commands(&self, client: &Client, commands: Vec<Command>, retry_for: Duration) -> Result<Answer, ClientError> {
        let encoded = commands.iter().map(Command::encode).collect();
        let mut answer = Self::request(client, encoded, retry_for).await?;
        answer.commands = commands;
        self.lock().push(answer.clone());
        Ok(answer)
    }

    async fn request(client: &Client, encoded: Vec<Vec<u8>>, retry_for: Duration) -> Result<Answer, ClientError> {
        let sent = Instant::now();
        let mut outcome = client.request_with_timeout(encoded.clone(), FIRST_ATTEMPT_TIMEOUT).await;
        loop {
            outcome = match outcome {
                Err(ClientError::OutcomeUnknown { timestamp } | ClientError::NoQuorum { timestamp: Some(timestamp), .. }) => {
                    client.retry(timestamp, encoded.clone()).await
                }
                Err(ClientError::NotSent | ClientError::NoQuorum { timestamp: None, .. }) => client.request(encoded.clone()).await,
                _ => break,
            };
            if sent.elapsed() >= retry_for {
                break;
            }
        }
        let (timestamp, sequence, results) = outcome.map(|reply| (reply.timestamp, reply.sequence, reply.results))?;
        Ok(Answer {
            client: client.id(),
            timestamp,
            operations: Vec::new(),
            commands: Vec::new(),
            sequence,
            results,
            sent,
            accepted: Instant::now(),
        })
    }

    /// Checks that no operation failed, and that a single store, starting empty, gives the same answers when it runs the requests
    /// in an order that respects both sequence numbers and real time. Returns the number of answers.
    ///
    /// Answers do not state their position within a batch, but it can be derived: every write creates a new revision, and reads
    /// at one revision commute. So the reference model replays the requests sorted by sequence number, then by revision, with the
    /// write before the reads. A wrong answer, a lost write or a write that no client sent changes some result or revision. To
    /// cover the final state too, end the history with a read of all keys.
    pub fn check(&self, parameters: &ServiceParameters) -> Result<usize, String> {
        let mut replay = Vec::new();
        for answer in self.answers() {
            replay.push((answer.position()?, answer));
        }
        replay.sort_by_key(|(position, _)| *position);
        let mut model = Model::default();
        for (_, answer) in &replay {
            answer.replay(&mut model, parameters)?;
        }
        check_real_time_order(replay.iter().map(|(_, answer)| answer))?;
        Ok(replay.len())
    }
}

/// Checks that a request sent after another was answered is also executed after it. `answers` are in execution order.
fn check_real_time_order<'a>(answers: impl DoubleEndedIterator<Item = &'a Answer>) -> Result<(), String> {
    // Among the requests executed after `answer`, the one that was answered first.
    let mut first_accepted: Option<&Answer> = None;
    for answer in answers.rev() {
        if let Some(early) = first_accepted
            && early.accepted < answer.sent
        {
            return Err(format!(
                "request {} was sent after request {} was answered, but was executed before it (sequence numbers {} and {})",
                answer.timestamp, early.timestamp, answer.sequence, early.sequence
            ));
        }
        if first_accepted.is_none_or(|early| answer.accepted < early.accepted) {
            first_accepted = Some(answer);
        }
    }
    Ok(())
}

/// Whether a response reports a change.
fn is_write(response: &Response) -> bool {
    let ResponseBody::Actions(results) = &response.body else { return false };
    results.iter().any(|result| matches!(result, ActionResult::Put { .. } | ActionResult::Delete { deleted: 1.., .. }))
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;

    /// A correct history of 300 requests, three per batch, recorded in reverse order of execution.
    fn correct_history() -> Vec<Answer> {
        let mut model = Model::default();
        let start = Instant::now();
        let answer = |number: u64| {
            let key = format!("key {}", number % 7);
            let operations = match number % 5 {
                0 => vec![Operation::put(key.as_str(), "value"), Operation::get(key)],
                1 | 2 => vec![Operation::get(key)],
                _ => vec![Operation::delete(key)],
            };
            let results = operations
                .iter()
                .map(|operation| model.apply_operation(operation, &ServiceParameters::default()).encode().into())
                .collect();
            Answer {
                client: ClientId(SecretKey::from_seed(&[(number % 4) as u8; 32]).public()),
                timestamp: Timestamp(number),
                operations,
                commands: Vec::new(),
                sequence: SequenceNumber(number / 3 + 1),
                results,
                sent: start + Duration::from_millis(number / 3),
                accepted: start + Duration::from_millis(number / 3 + 1),
            }
        };
        let mut answers: Vec<Answer> = (0..300).map(answer).collect();
        answers.reverse();
        answers
    }

    fn check(answers: Vec<Answer>) -> Result<usize, String> {
        History(Arc::new(Mutex::new(answers))).check(&ServiceParameters::default())
    }

    #[test]
    fn a_correct_history_passes_in_any_recording_order() {
        assert_eq!(check(correct_history()), Ok(300));
    }

    #[test]
    fn an_altered_answer_is_detected() {
        for number in (0..300).step_by(17) {
            let mut answers = correct_history();
            let operation = Operation::get("never written");
            let mut model = Model::default();
            answers[number].results[0] = model.apply_operation(&operation, &ServiceParameters::default()).encode().into();
            assert!(check(answers).is_err(), "{number}");
        }
    }

    #[test]
    fn a_write_that_no_client_sent_is_detected() {
        let mut answers = correct_history();
        let first_write = answers.iter().rposition(|answer| answer.responses().unwrap().iter().any(is_write)).unwrap();
        answers.remove(first_write); // executed, but missing from the history
        assert!(check(answers).is_err());
    }

    #[test]
    fn a_violation_of_real_time_order_is_detected() {
        let mut answers = correct_history();
        let late = answers.iter_mut().find(|answer| answer.timestamp == Timestamp(0)).unwrap();
        late.sent += Duration::from_secs(1);
        late.accepted += Duration::from_secs(1);
        assert!(check(answers).unwrap_err().contains("sent after"));
    }

    #[test]
    fn sequence_numbers_that_contradict_the_revisions_are_detected() {
        let mut answers = correct_history();
        answers.last_mut().unwrap().sequence = SequenceNumber(50);
        assert!(check(answers).unwrap_err().contains("the model gives"));
    }
}
