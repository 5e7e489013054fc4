//! A small program in this process, and ways to call a service that has not migrated.

use crate::lines::{CallResult, Calls, Done, FromProgram, Hello, Question, TimerChange, ToProgram, Writes};
use crate::worker::{ErrorLines, Event, Job, Launcher, Run, Worker};
use crate::{Environment, Program, ProgramError, ProgramService};
use pbft_chunkmap::Sizes;
use pbft_crypto::SecretKey;
use pbft_message::call::refusal_text;
use pbft_message::round::Failure;
use pbft_message::{
    Blobs, ClientId, Configuration, Genesis, Incident, ReplicaEntry, SequenceNumber, ServiceParameters, ServiceSettings,
};
use pbft_protocol::service::{Capabilities, Context, GroupedRequest, Rounds, Wake};
use pbft_services::kv::Timer;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const HELLO: &str = r#"{"hello":{"protocol":1,"service":"test","version":2}}"#;

/// Runs `set KEY VALUE`, `remove KEY`, `fill COUNT`, `huge`, `time`, `after SECONDS TIMER OPERATION` and `end TIMER`.
///
/// As a worker, it also runs `get KEY`, `sleep MILLISECONDS`, `crash`, `who`, `edits` and `last`. Otherwise it sends an operation that starts
/// with `{` as a line of its own, and gives the answer as the only result.
#[derive(Clone, Default)]
pub struct TestProgram {
    pub replica: u32,
    pub shares_writes: bool,
    pub does_not_start: bool,
    pub wants_upgrade: bool,
    /// The number of times that its file was edited. A worker starts again after each.
    pub edits: Arc<AtomicU32>,
    pub lines: Option<Sender<String>>,
    pub jobs: Arc<Mutex<Vec<Arc<Calls>>>>,
    pub records: Arc<Mutex<Vec<String>>>,
}

impl Launcher for TestProgram {
    fn start_worker(&self, service: &str, _wake: Wake) -> Box<dyn Worker> {
        assert_eq!(service, "test");
        Box::new(TestWorker { program: self.clone(), started_edits: None, next: None, job: None })
    }

    fn start_inline(&self, _environment: Environment) -> Result<Box<dyn Program>, ProgramError> {
        Ok(Box::new(InlineProgram { program: self.clone(), next: HELLO.to_owned() }))
    }

    fn keep_record(&self, _incident: &Incident, text: &str) {
        self.records.lock().unwrap().push(text.replace(&client().0.to_string(), "C"));
    }
}

impl TestProgram {
    fn start(&self, edits: u32) -> Event {
        let build = Some(format!("b{}", edits + 1));
        let hello = Hello { protocol: 1, service: "test".to_owned(), version: 2, build, upgrade: self.wants_upgrade };
        if self.does_not_start { Event::FailedToStart } else { Event::Started(hello) }
    }

    /// `values` has the value of each `get`.
    fn answer(&self, calls: &Calls, mut values: impl Iterator<Item = Option<String>>) -> Done {
        let ok = |text: String| Some(CallResult::Ok(text));
        let mut done = Done::default();
        for (position, call) in calls.calls.iter().enumerate() {
            let mut result = ok("ok".to_owned());
            let mut writes = Writes::new();
            match call.operation.split(' ').collect::<Vec<_>>()[..] {
                ["fill", count] => result = ok("x".repeat(count.parse().unwrap())),
                ["huge"] => done.too_large = true,
                ["get", _] => result = ok(values.next().flatten().unwrap_or_default()),
                ["who"] => result = ok(self.replica.to_string()),
                ["edits"] => result = ok(self.edits.load(Ordering::Relaxed).to_string()),
                ["last"] => result = ok((self.replica == 3).to_string()),
                ["sleep", _] => {}
                _ if calls.time.is_none() => result = None,
                ["time"] => result = ok(calls.time.unwrap().to_string()),
                ["set", key, value] => _ = writes.insert(key.to_owned(), Some(value.to_owned())),
                ["after", seconds, name, ref operation @ ..] => {
                    let time = calls.time.unwrap().saturating_add(seconds.parse::<u64>().unwrap().saturating_mul(1_000_000));
                    let timer = Some(Timer { time, operation: operation.join(" ") });
                    done.timers.push(TimerChange { call: position, name: name.to_owned(), timer });
                }
                ["end", name] => done.timers.push(TimerChange { call: position, name: name.to_owned(), timer: None }),
                ["remove", key] => _ = writes.insert(key.to_owned(), None),
                _ => result = Some(CallResult::Refused("unknown".to_owned())),
            }
            done.results.push(result);
            if calls.separate_writes && !self.shares_writes {
                done.separate_writes.push(writes);
            } else {
                done.writes.extend(writes);
            }
        }
        done
    }
}

struct InlineProgram {
    program: TestProgram,
    next: String,
}

impl Program for InlineProgram {
    fn send(&mut self, line: &str) -> Result<(), ProgramError> {
        if let Some(lines) = &self.program.lines {
            let _ = lines.send(line.replace(&client().0.to_string(), "C"));
        }
        self.next = match ToProgram::parse(line)? {
            ToProgram::Execute(calls) | ToProgram::Read(calls) => {
                match calls.calls.iter().find(|call| call.operation.starts_with('{')) {
                    Some(call) => call.operation.clone(),
                    None => FromProgram::Done(self.program.answer(&calls, std::iter::empty())).line(),
                }
            }
            _ => FromProgram::Done(Done { results: vec![Some(CallResult::Ok(line.to_owned()))], ..Done::default() }).line(),
        };
        Ok(())
    }

    fn receive(&mut self) -> Result<String, ProgramError> {
        Ok(std::mem::take(&mut self.next))
    }
}

/// Takes a millisecond for each job, and the time of each `sleep`.
struct TestWorker {
    program: TestProgram,
    started_edits: Option<u32>,
    next: Option<(Duration, Event)>,
    job: Option<(Job, Duration)>,
}

impl Worker for TestWorker {
    fn begin(&mut self, now: Duration, job: Job) {
        self.program.jobs.lock().unwrap().push(job.calls.clone());
        let keys = job.calls.calls.iter().filter_map(|call| Some(call.operation.strip_prefix("get ")?.to_owned()));
        self.next = Some((now, Event::Asks(Question::Get(keys.collect()))));
        self.job = Some((job, now));
    }

    fn answer(&mut self, answer: Option<ToProgram>) {
        let (job, began) = self.job.take().unwrap();
        let Some(ToProgram::Values(values)) = answer else {
            self.next = Some((began, Event::Dropped));
            return;
        };
        let operations = || job.calls.calls.iter().map(|call| call.operation.as_str());
        let sleeps = operations().filter_map(|operation| operation.strip_prefix("sleep ")?.parse::<u64>().ok());
        let time = Duration::from_millis(1 + sleeps.sum::<u64>());
        let result = if time > job.limit {
            Err((Failure::TooSlow, "it hangs".to_owned()))
        } else if operations().any(|operation| operation == "crash") {
            Err((Failure::Crashed, "it ended".to_owned()))
        } else {
            Ok(self.program.answer(&job.calls, values.into_iter()))
        };
        let time = time.min(job.limit);
        self.next = Some((began + time, Event::Finished(Run { result, time, output: ErrorLines::default() })));
    }

    fn poll(&mut self, now: Duration) -> Option<Event> {
        let edits = self.program.edits.load(Ordering::Relaxed);
        if self.started_edits.replace(edits) != Some(edits) {
            return Some(self.program.start(edits));
        }
        self.next.take_if(|(due, _)| *due <= now).map(|(_, event)| event)
    }

    fn poll_timeout(&self) -> Option<Duration> {
        self.started_edits.map_or(Some(Duration::ZERO), |_| self.next.as_ref().map(|(due, _)| *due))
    }
}

pub fn key(seed: u8) -> ClientId {
    ClientId(SecretKey::from_seed(&[seed; 32]).public())
}

pub fn client() -> ClientId {
    key(1)
}

/// The genesis of a test network with four replicas, tiny entries and small requests.
pub fn genesis(protocol: u16) -> Genesis {
    let service = ServiceParameters {
        name: "test".to_owned(),
        program: true,
        max_key_bytes: 4,
        max_value_bytes: 8,
        max_range_entries: 2,
        max_result_bytes: 64 << 10,
        ..Default::default()
    };
    let replica = |seed| ReplicaEntry { signing_key: key(seed).0, transport_key: key(seed + 10).0 };
    let mut genesis = Genesis::new("test", service, (100..104).map(replica).collect());
    genesis.test_network = true;
    genesis.parameters.max_request_bytes = 4096;
    genesis.set_protocol_version(protocol);
    genesis
}

pub fn configure(service: &mut ProgramService, protocol: u16, version: u32) {
    let mut genesis = genesis(protocol);
    genesis.set_service_settings(ServiceSettings { version, ..genesis.service_settings() });
    service.configure(&Arc::new(Configuration::of_genesis(Arc::new(genesis))));
}

/// A service that has not migrated, and the lines that its program receives.
pub fn service() -> (ProgramService, Receiver<String>) {
    let (sender, lines) = channel();
    let program = TestProgram { lines: Some(sender), ..TestProgram::default() };
    (ProgramService::with_sizes(&genesis(3), Arc::new(program), Sizes::TINY), lines)
}

/// Runs a group at sequence number 7 and time 5. Each request has 200 bytes for its results.
pub fn run_group(service: &mut ProgramService, requests: &[Blobs]) -> Vec<Vec<String>> {
    let context = Context { client: client(), time: 5, sequence: SequenceNumber(7), max_result_bytes: 200 };
    let group: Vec<_> = requests.iter().map(|operations| GroupedRequest { context, operations }).collect();
    service.as_groups_mut().unwrap().execute_group(&group).iter().map(|results| shown(results)).collect()
}

pub fn run<T: AsRef<[u8]>>(service: &mut ProgramService, operations: &[T]) -> Vec<String> {
    run_group(service, &[Blobs::new(operations)]).concat()
}

/// Results as text, with `!` before a refusal.
pub fn shown<T: AsRef<[u8]>>(results: &[T]) -> Vec<String> {
    let show = |result: &T| match refusal_text(result.as_ref()) {
        Some(reason) => format!("!{reason}"),
        None => String::from_utf8_lossy(result.as_ref()).into_owned(),
    };
    results.iter().map(show).collect()
}

pub fn chunks(service: &ProgramService) -> Vec<Vec<u8>> {
    let snapshot = pbft_protocol::service::Service::snapshot(service);
    (0..snapshot.chunk_count()).map(|index| snapshot.chunk(index)).collect()
}
