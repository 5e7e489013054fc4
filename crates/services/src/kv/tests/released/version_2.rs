//! Store version 2 still gives the results and states of release 0.1.1, also where it refuses commands for their work.

use super::data::operation;
use crate::kv::tests::chunks;
use crate::kv::*;
use pbft_crypto::seeded::Rng;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{ClientId, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Clock, Context, Queries, Quota, Service};
use std::collections::BTreeSet;

/// The digest that this test computes when it is run in release 0.1.1.
const RELEASED: &str = "eb03573268f811d3a0c780d4e74afc0805a6b6227efa343561116a0293c9684f";

/// A read that costs 32,833 units for each sort, and almost no time.
fn sorts(count: usize) -> Command {
    let sort = Some(Sort { field: SortField::Value, descending: false });
    let range = Range { sort, offset: 1, ..Range::new(KeyRange::prefix("large")) };
    Command::Transaction(vec![Transaction { success: vec![Action::Range(range); count], ..Transaction::default() }])
}

#[test]
fn version_2_gives_the_results_and_states_of_its_release() {
    let mut rng = Rng::new(1);
    let mut store = KeyValueStore::new(&ServiceParameters { buckets: 8, ..ServiceParameters::default() });
    store.set_version(2);
    store.set_quota(6 << 20);
    let clients = [1, 2, 3].map(|seed| ClientId(SecretKey::from_seed(&[seed; 32]).public()));
    let (mut digest, mut errors) = (Digest::ZERO, BTreeSet::new());
    for batch in 1..=150 {
        let time = batch * 1_000_000;
        // Most batches start by using up nearly all of the budget, so that any difference in the work changes a result.
        let spent = [(0, 1949), (1, rng.pick(&[0, 1940, 1948, 1949]))].map(|(client, count)| (client, sorts(count).encode()));
        let mut operations = Vec::new();
        if matches!(store.apply(&Operation::get("large"), 100), KvResult::Step(_)) {
            operations.push((2, Command::from(Put::new("large", vec![0; 1 << 20])).encode()));
        }
        operations.extend(spent.into_iter().filter(|_| batch % 4 != 0));
        operations.extend((0..30).map(|_| (rng.pick(&[0, 1, 2]), operation(&mut rng, store.revision(), time))));
        for (client, operation) in operations {
            let max_result_bytes = rng.pick(&[4 << 20, 4 << 20, 4 << 20, 150_000]);
            let context = Context { client: clients[client], time, sequence: SequenceNumber(batch), max_result_bytes };
            let result = store.execute(&context, &operation);
            errors.extend(Response::decode(&result).err().map(|error| error.name()));
            digest = Digest::of("results", &[digest.as_bytes(), &result]);
        }
        store.advance_clock(time, time);
        if batch % 15 == 0 {
            let events =
                store.query(clients[0], &Query::Events(Cursor { revision: store.revision() - 5, index: 0 }).encode(), &mut 0);
            digest = Digest::of("state", &[digest.as_bytes(), &chunks(&*store.snapshot()).concat(), &events.unwrap()]);
        }
    }
    assert!(["Busy", "Compacted", "DuplicateKey", "NoSuchKey", "TooLarge"].iter().all(|name| errors.contains(name)), "{errors:?}");
    assert_eq!(digest.to_string(), RELEASED);
}
