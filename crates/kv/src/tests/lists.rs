//! Tests how many fetches a reader keeps in flight (R34).

use super::busy::reply;
use super::script::{Answer, LONG, start_at, start_with_store};
use crate::scan_waves::ScanWaves;
use futures_util::future::join_all;
use pbft_message::{Blob, Blobs, ClientMessage, Domain, Epoch, FetchAnswer, ReadAnswer, ReplicaMessage, codec};
use pbft_services::kv::{
    Action, ActionResult, Command, Entry, FetchQuestion, Interval, KeyRange, Range, RangeResult, Response, ResponseBody, StoreError,
};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::timeout;

const DISTANCE: Duration = Duration::from_millis(10);
const REVISION: u64 = 9;

/// A store with the keys 1 to `keys`, each of which fills a page.
#[derive(Clone, Copy)]
struct Paged {
    keys: u8,
    value_bytes: usize,
}

impl Paged {
    fn page(self, range: &Range) -> RangeResult {
        let mut keys = (1..=self.keys).filter(|key| range.keys.contains(&[*key])).skip(range.offset as usize);
        let entry = |key: u8| {
            let value = vec![0; self.value_bytes].into();
            Entry { key: vec![key].into(), value, create_revision: 2, mod_revision: 2, version: 1, lease: 0 }
        };
        let entries = keys.next().filter(|_| !range.count_only).map(entry).into_iter().collect();
        let more = keys.next().is_some() && !range.count_only;
        RangeResult { revision: REVISION, entries, count: 0, more, is_partial: more }
    }

    fn page_for(self, operation: &[u8]) -> Option<RangeResult> {
        let Command::Action(Action::Range(range)) = Command::decode(operation)? else { return None };
        Some(self.page(&range))
    }

    /// Declines a read of several pages.
    fn read(self, operation: &[u8]) -> Option<Vec<u8>> {
        self.page_for(operation).filter(|page| !page.is_partial).map(|page| encoded(page, 0))
    }

    fn outline(self, range: &Range) -> Vec<u8> {
        let later = (1..=self.keys).filter(|key| range.keys.contains(&[*key])).skip(range.offset as usize + 1);
        codec::encode(&later.map(|key| Blob::from(vec![key])).zip(1_u64..).collect::<Vec<_>>())
    }

    fn answer(self, domain: Domain, message: &ClientMessage) -> Answer {
        let answer = match message {
            // On a busy machine, a read times out and is then ordered.
            ClientMessage::Request(request) => {
                let pages = request.operations.each().filter_map(|operation| self.page_for(operation));
                reply(request, domain, &Vec::from_iter(pages.map(|page| encoded(page, REVISION))))
            }
            ClientMessage::Read(read) => {
                let results: Vec<_> = read.operations.each().map_while(|operation| self.read(operation)).collect();
                let results = Blobs::new(&results);
                ReplicaMessage::Read(ReadAnswer { nonce: read.nonce, epoch: Epoch(0), revision: REVISION, results })
            }
            ClientMessage::Fetch(fetch) => {
                let page = match codec::decode(&fetch.question).ok()? {
                    FetchQuestion::Range(_, range) | FetchQuestion::Part(_, range) => codec::encode(&self.page(&range)),
                    FetchQuestion::Outline(_, range) => self.outline(&range),
                    _ => return None,
                };
                ReplicaMessage::Fetched { query: fetch.query, answer: FetchAnswer::Page(page.into()) }
            }
            _ => return None,
        };
        Some((Duration::ZERO, answer))
    }
}

fn encoded(page: RangeResult, revision: u64) -> Vec<u8> {
    let body = ResponseBody::Actions(vec![ActionResult::Range(page)]);
    codec::encode(&Ok::<_, StoreError>(Response { revision, body }))
}

#[tokio::test]
async fn r34_thirteen_pages_take_two_rounds_of_fetches() {
    let paged = Paged { keys: 13, value_bytes: 1 };
    let asked = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = asked.clone();
    let store = start_at(DISTANCE, LONG, move |_, domain, message| {
        let ClientMessage::Fetch(fetch) = &message else { return paged.answer(domain, &message) };
        let mut seen = seen.lock().unwrap();
        seen.insert(fetch.question.clone());
        // A round is answered only once all its questions have arrived. The client repeats those that came earlier.
        let needed = if matches!(codec::decode(&fetch.question), Ok(FetchQuestion::Part(..))) { 14 } else { 2 };
        paged.answer(domain, &message).filter(|_| seen.len() >= needed)
    });
    let store = store.await.as_stored();
    let found = timeout(LONG, store.range(Range::new(KeyRange::all()))).await.unwrap().unwrap();
    assert_eq!(Vec::from_iter(found.entries.iter().map(|entry| entry.key[0])), Vec::from_iter(1..=13));
    assert_eq!(asked.lock().unwrap().len(), 14);
}

#[tokio::test]
async fn on_long_links_waves_grow_beyond_a_page() {
    let paged = Paged { keys: 8, value_bytes: 50_000 };
    // A wave grows only if the last one took a small part of the timeout.
    let store = start_at(DISTANCE, 6 * LONG, move |_, domain, message| paged.answer(domain, &message)).await.as_stored();
    let mut waves = ScanWaves::new(store.client(), store.scan(Interval::prefix(b""), 0));
    let mut sizes = Vec::new();
    while let Some(wave) = waves.next(|_| true).await.unwrap() {
        sizes.push(wave.len());
    }
    assert_eq!(sizes, [2, 5, 1]);
}

#[tokio::test]
async fn r34_a_large_get_does_not_wait_for_the_fetches_of_lists() {
    let (asked, mut lists) = unbounded_channel();
    let store = start_with_store(6, move |_, domain, message| {
        let answer = match message {
            ClientMessage::Request(_) => return Paged { keys: 0, value_bytes: 0 }.answer(domain, &message),
            ClientMessage::Read(read) => {
                let deferred = Blobs::new(&Vec::from_iter(read.operations.each().map(|_| Vec::new())));
                ReplicaMessage::Read(ReadAnswer { nonce: read.nonce, epoch: Epoch(0), revision: REVISION, results: deferred })
            }
            ClientMessage::Fetch(fetch) if *fetch.question == *b"list" => {
                asked.send(()).ok()?;
                return None;
            }
            ClientMessage::Fetch(fetch) => {
                let page = Paged { keys: 1, value_bytes: 3 }.page(&Range::new(KeyRange::key([1])));
                let response = Response { revision: REVISION, body: ResponseBody::Actions(vec![ActionResult::Range(page)]) };
                ReplicaMessage::Fetched { query: fetch.query, answer: FetchAnswer::Page(codec::encode(&response).into()) }
            }
            _ => return None,
        };
        Some((Duration::ZERO, answer))
    });
    let store = store.await.as_stored();
    let unanswered = join_all((0..32).map(|_| store.client().fetch(b"list".to_vec())));
    let get = async {
        lists.recv().await;
        // The mock answers an ordered get with no entry, so try again until a get is fetched.
        loop {
            if let Some(entry) = store.get([1]).await.unwrap() {
                break entry;
            }
        }
    };
    tokio::select! {
        _ = unanswered => panic!("the lists have no answers"),
        entry = timeout(LONG, get) => assert_eq!(*entry.unwrap().value, [0; 3]),
    }
}
