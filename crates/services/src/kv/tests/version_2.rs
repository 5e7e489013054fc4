//! A store with the commands of version 2 for tests, and shorthands for them.

use super::{chunks, context};
use crate::kv::*;
use pbft_message::{SequenceNumber, ServiceParameters, codec};
use pbft_protocol::service::{Context, Queries, Quota, Service};

pub const SECOND: u64 = 1_000_000;

pub struct Fixture {
    pub store: KeyValueStore,
    pub context: Context,
}

pub fn parameters() -> ServiceParameters {
    ServiceParameters { buckets: 8, ..ServiceParameters::default() }
}

pub fn delete(keys: KeyRange) -> Action {
    Action::Delete { keys, previous: false }
}

pub fn transaction(success: Vec<Action>) -> Command {
    Command::Transaction(vec![Transaction { success, ..Transaction::default() }])
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl Fixture {
    /// A store of the newest version.
    pub fn new() -> Self {
        Self::of_version(NEWEST_STORE_VERSION)
    }

    pub fn of_version(version: u32) -> Self {
        let mut store = KeyValueStore::new(&parameters());
        store.set_version(version);
        Self { store, context: context(4 << 20) }
    }

    /// Runs a command in a batch of its own.
    pub fn run(&mut self, command: impl Into<Command>) -> Result<Response, StoreError> {
        self.context.sequence = SequenceNumber(self.context.sequence.0 + 1);
        let result = self.store.execute(&self.context, &command.into().encode());
        assert!(result.len() <= self.context.max_result_bytes);
        Response::decode(&result)
    }

    pub fn actions(&mut self, command: impl Into<Command>) -> Vec<ActionResult> {
        let ResponseBody::Actions(results) = self.run(command).unwrap().body else { panic!("not actions") };
        results
    }

    pub fn put(&mut self, key: &str, value: &str) -> u64 {
        self.run(Put::new(key, value)).unwrap().revision
    }

    pub fn range(&mut self, range: Range) -> RangeResult {
        let Some(ActionResult::Range(result)) = self.actions(range).pop() else { panic!("not a range") };
        result
    }

    /// All entries at a revision, as `key=value`.
    pub fn at(&mut self, revision: u64) -> Vec<String> {
        let entries = self.range(Range { revision, ..Range::new(KeyRange::prefix("")) }).entries;
        entries.iter().map(|entry| format!("{}={}", text(&entry.key), text(&entry.value))).collect()
    }

    pub fn page(&self, cursor: Cursor) -> Option<EventPage> {
        self.store.query(self.context.client, &Query::Events(cursor).encode(), &mut 0).map(|answer| codec::decode(&answer).unwrap())
    }

    /// All revisions from `revision` on, or the oldest available one.
    pub fn revisions(&self, revision: u64) -> Result<Vec<Revision>, u64> {
        let (mut assembler, mut all) = (RevisionAssembler::new(revision), Vec::new());
        loop {
            match self.page(assembler.cursor()) {
                Some(EventPage::Events(events)) => all.extend(assembler.extend(events)),
                Some(EventPage::Compacted { oldest }) => return Err(oldest),
                None => return Ok(all),
            }
        }
    }

    /// A copy, made through the chunks.
    pub fn restored(&self) -> Self {
        let mut store = KeyValueStore::new(&parameters());
        store.restore(chunks(&*self.store.snapshot())).unwrap();
        store.set_quota(self.store.usage().unwrap().quota);
        assert_eq!([self.store.check_invariants(), store.check_invariants()], [Ok(()), Ok(())]);
        Self { store, context: self.context }
    }
}
