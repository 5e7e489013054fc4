//! A small program in this process, and ways to call a service.

use crate::lines::{CallResult, Calls, Done, FromProgram, ToProgram};
use crate::{Program, ProgramError, ProgramService};
use pbft_chunkmap::Sizes;
use pbft_crypto::SecretKey;
use pbft_message::call::refusal_text;
use pbft_message::{Blobs, ClientId, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Context, GroupedRequest, Groups};
use std::sync::mpsc::{Receiver, Sender, channel};

pub const HELLO: &str = r#"{"hello":{"protocol":1,"service":"test","version":2}}"#;

/// Runs `set KEY VALUE`, `remove KEY`, `fill COUNT` and `huge`. It sends an operation that starts with `{` as a line of its own,
/// and gives the answer as the only result.
struct TestProgram {
    next: String,
    received: Sender<String>,
}

impl Program for TestProgram {
    fn send(&mut self, line: &str) -> Result<(), ProgramError> {
        let _ = self.received.send(line.replace(&client().0.to_string(), "C"));
        self.next = match ToProgram::parse(line)? {
            ToProgram::Execute(calls) | ToProgram::Read(calls) => answer(&calls),
            _ => FromProgram::Done(Done { results: vec![Some(CallResult::Ok(line.to_owned()))], ..Done::default() }).line(),
        };
        Ok(())
    }

    fn receive(&mut self) -> Result<String, ProgramError> {
        Ok(std::mem::take(&mut self.next))
    }
}

fn answer(calls: &Calls) -> String {
    let mut done = Done::default();
    for call in &calls.calls {
        if call.operation.starts_with('{') {
            return call.operation.clone();
        }
        let mut result = Some(CallResult::Ok("ok".to_owned()));
        match call.operation.split(' ').collect::<Vec<_>>()[..] {
            ["fill", count] => result = Some(CallResult::Ok("x".repeat(count.parse().unwrap()))),
            ["huge"] => done.too_large = true,
            _ if calls.time.is_none() => result = None,
            ["set", key, value] => _ = done.writes.insert(key.to_owned(), Some(value.to_owned())),
            ["remove", key] => _ = done.writes.insert(key.to_owned(), None),
            _ => result = Some(CallResult::Refused("unknown".to_owned())),
        }
        done.results.push(result);
    }
    FromProgram::Done(done).line()
}

pub fn client() -> ClientId {
    ClientId(SecretKey::from_seed(&[1; 32]).public())
}

pub fn parameters() -> ServiceParameters {
    ServiceParameters { name: "test".to_owned(), max_key_bytes: 4, max_value_bytes: 8, max_range_entries: 2, ..Default::default() }
}

/// A service, and the lines that its program receives.
pub fn service() -> (ProgramService, Receiver<String>) {
    let (received, lines) = channel();
    let program = TestProgram { next: HELLO.to_owned(), received };
    (ProgramService::new(Box::new(program), &parameters(), Sizes::TINY).unwrap(), lines)
}

/// Runs a group at sequence number 7 and time 5. Each request has 200 bytes for its results.
pub fn run_group(service: &mut ProgramService, requests: &[Blobs]) -> Vec<Vec<String>> {
    let context = Context { client: client(), time: 5, sequence: SequenceNumber(7), max_result_bytes: 200 };
    let group: Vec<_> = requests.iter().map(|operations| GroupedRequest { context, operations }).collect();
    service.execute_group(&group).iter().map(|results| shown(results)).collect()
}

pub fn run<T: AsRef<[u8]>>(service: &mut ProgramService, operations: &[T]) -> Vec<String> {
    run_group(service, &[Blobs::new(operations)]).concat()
}

/// Results as text, with `!` before a refusal.
pub fn shown(results: &[Vec<u8>]) -> Vec<String> {
    let show = |result: &Vec<u8>| match refusal_text(result) {
        Some(reason) => format!("!{reason}"),
        None => String::from_utf8(result.clone()).unwrap(),
    };
    results.iter().map(show).collect()
}
