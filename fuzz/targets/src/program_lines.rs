//! Fuzzes the lines of a service program: one that parses must survive a round trip. Whatever the program sends, the adapter must
//! write only valid lines, give each call one result that fits, keep the state within its limits, and let no read change it.

use crate::allocation::within;
use pbft_chunkmap::Sizes;
use pbft_crypto::SecretKey;
use pbft_message::call::read_only;
use pbft_message::{Blobs, ClientId, Genesis, Incident, SequenceNumber, ServiceParameters};
use pbft_program::lines::{FromProgram, ToProgram};
use pbft_program::worker::{Launcher, Worker};
use pbft_program::{Environment, Program, ProgramError, ProgramService};
use pbft_protocol::service::{Capabilities, Context, GroupedRequest, OnDisk, Quota, Wake};
use std::sync::Arc;
use std::vec::IntoIter;

/// Far below the real limits, so that short inputs reach them.
const MAX_KEY_BYTES: usize = 8;
const MAX_VALUE_BYTES: usize = 32;
const MAX_RESULT_BYTES: usize = 200;
const QUOTA_BYTES: u64 = 600;
const HELLO: &str = r#"{"hello":{"protocol":1,"service":"fuzz","version":1}}"#;

/// A program that sends its lines whatever it is asked, and then ends.
#[derive(Clone)]
struct Recital(IntoIter<String>);

/// A cluster that has not migrated exchanges the same lines as a worker does, but needs no thread.
impl Launcher for Recital {
    fn start_worker(&self, _service: &str, _wake: Wake) -> Box<dyn Worker> {
        unreachable!("no runner is started")
    }

    fn start_inline(&self, _environment: Environment) -> Result<Box<dyn Program>, ProgramError> {
        Ok(Box::new(self.clone()))
    }

    fn keep_record(&self, _incident: &Incident, _text: &str) {}
}

impl Program for Recital {
    fn send(&mut self, line: &str) -> Result<(), ProgramError> {
        assert!(!line.contains('\n') && ToProgram::parse(line).is_ok(), "the adapter sends {line:?}");
        Ok(())
    }

    fn receive(&mut self) -> Result<String, ProgramError> {
        self.0.next().ok_or_else(|| ProgramError::Ended("no more lines".to_owned()))
    }
}

/// The input is the program's output. A valid hello precedes it, unless it starts with one of its own.
pub fn run(data: &[u8]) {
    let mut lines: Vec<String> = String::from_utf8_lossy(data).split('\n').map(str::to_owned).collect();
    lines.iter().for_each(|line| check_round_trip(line));
    if !lines[0].contains("hello") {
        lines.insert(0, HELLO.to_owned());
    }
    let parameters = ServiceParameters {
        name: "fuzz".to_owned(),
        program: true,
        max_key_bytes: MAX_KEY_BYTES,
        max_value_bytes: MAX_VALUE_BYTES,
        max_result_bytes: MAX_RESULT_BYTES,
        ..ServiceParameters::default()
    };
    let rounds = lines.len() as u64;
    let mut genesis = Genesis::new("fuzz", parameters, Vec::new());
    genesis.set_protocol_version(3);
    let mut service = ProgramService::with_sizes(&genesis, Arc::new(Recital(lines.into_iter())), Sizes::TINY);
    service.set_quota(QUOTA_BYTES);
    converse(&mut service, rounds);
}

fn check_round_trip(line: &str) {
    if let Ok(message) = within((64 << 10) + 128 * line.len(), || FromProgram::parse(line)) {
        assert_eq!(FromProgram::parse(&message.line()).unwrap(), message);
    }
}

/// Sends two ordered calls and then a read, until the program has failed.
fn converse(service: &mut ProgramService, rounds: u64) {
    let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
    let operations = Blobs::new(&[b"one", b"two"]);
    for round in 1..=rounds {
        let context = Context { client, time: round, sequence: SequenceNumber(round), max_result_bytes: MAX_RESULT_BYTES };
        let results = service.as_groups_mut().unwrap().execute_group(&[GroupedRequest { context, operations: &operations }]);
        if service.storage_failure().is_some() {
            return;
        }
        assert_eq!(results.iter().map(Vec::len).collect::<Vec<_>>(), [2]);
        assert!(results[0].concat().len() <= MAX_RESULT_BYTES);
        let entries = service.entries().unwrap();
        assert!(entries.iter().all(|(key, value)| (1..=MAX_KEY_BYTES).contains(&key.len()) && value.len() <= MAX_VALUE_BYTES));
        assert!(service.usage().unwrap().bytes <= QUOTA_BYTES);

        let readout = service.as_reads().unwrap().read(client, &Blobs::new(&[read_only(b"three")]), MAX_RESULT_BYTES);
        assert!(readout.results.len() <= 1 && readout.results.iter().all(|result| result.len() <= MAX_RESULT_BYTES));
        assert_eq!(service.entries().unwrap(), entries, "a read has changed the state");
    }
    assert!(service.storage_failure().is_some(), "the program has ended, but the adapter continues");
}

/// Conversations with every kind of line, and with each limit passed.
pub fn seeds() -> Vec<Vec<u8>> {
    let done = |writes: &str| format!(r#"{{"done":{{"results":[{{"ok":"é"}},{{"refused":"no"}}],"writes":{{{writes}}}}}}}"#);
    let alone = |result: &str, writes: &str| format!(r#"{{"done":{{"results":[{result}],"writes":{{{writes}}}}}}}"#);
    let entries = |count: u32| (0..count).map(|key| format!(r#""k{key}":"{key:030}""#)).collect::<Vec<_>>().join(",");
    let ok = r#"{"ok":"1"}"#;
    let get = r#"{"get":["k0","","absent","longer than a key"],"later":1}"#.to_owned();
    let range = r#"{"range":{"from":"k","to":"l","limit":2}}"#.to_owned();
    let too_large = r#"{"done":{"too_large":true}}"#.to_owned();
    let long_result = format!(r#"{{"ok":"{}"}}"#, "x".repeat(MAX_RESULT_BYTES + 1));
    let conversations = [
        vec![
            HELLO.to_owned(),
            done(&entries(3)),
            get.clone(),
            range.clone(),
            alone(ok, ""),
            done(r#""k0":null"#),
            alone("null", ""),
        ],
        vec![too_large.clone(), too_large, get, alone(ok, r#""a":"\ud83d\ude42""#), range, alone(ok, r#""a":"read""#)],
        vec![done(&entries(20)), alone(ok, r#""":"v""#), alone(ok, r#""longer than a key":"v""#), alone(&long_result, "")],
        vec![done(&format!(r#""k":"{:033}""#, 0)), alone(&long_result, ""), alone(ok, &entries(1)), "rubbish".to_owned()],
    ];
    conversations.iter().map(|lines| lines.join("\n").into_bytes()).collect()
}
