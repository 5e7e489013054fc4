//! Property tests: the store agrees with the model, and a restored store behaves like the original.

use super::{chunks, context, store};
use crate::kv::formats::store_1::result::{EMPTY_TRANSACTION_BYTES, STEP_BYTES, compare_and_swap_size};
use crate::kv::{
    ActionResult, Command, Compare, Encoding, Expected, KeyValueStore, KvError, KvResult, Model, Operation, RangeEnd, Relation,
    Response, ResponseBody, Step, StepResult, StoreError, Surroundings, Target,
};
use pbft_message::{Blob, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Context, Service};
use proptest::collection::vec;
use proptest::prelude::*;

/// Limits small enough that random operations reach each of them.
fn parameters() -> ServiceParameters {
    let name = "kv".to_owned();
    ServiceParameters {
        name,
        max_key_bytes: 3,
        max_value_bytes: 40,
        max_range_entries: 4,
        max_result_bytes: 350,
        ..Default::default()
    }
}

fn key() -> impl Strategy<Value = Blob> {
    // Few distinct keys, so that operations collide. Occasionally a key is empty or too long.
    prop_oneof![20 => "[abc]{1,2}", 1 => Just(String::new()), 1 => Just("long".to_owned())].prop_map(|key| key.into_bytes().into())
}

fn value() -> impl Strategy<Value = Blob> {
    prop_oneof![8 => 0..4_usize, 8 => 0..=40_usize, 1 => Just(41)].prop_map(|length| vec![b'x'; length].into())
}

fn revision() -> impl Strategy<Value = u64> {
    0..12_u64
}

fn range_end() -> impl Strategy<Value = RangeEnd> {
    prop_oneof![Just(RangeEnd::Start), Just(RangeEnd::Prefix), key().prop_map(RangeEnd::Before), Just(RangeEnd::Last)]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (key(), value()).prop_map(|(key, value)| Step::Put { key, value }),
        1 => key().prop_map(|key| Step::Get { key }),
        2 => key().prop_map(|key| Step::Delete { key }),
        3 => (key(), range_end(), 0..6_u64).prop_map(|(start, end, limit)| Step::Range { start, end, limit }),
    ]
}

fn expected() -> impl Strategy<Value = Expected> {
    prop_oneof![Just(Expected::Absent), value().prop_map(Expected::Value), revision().prop_map(Expected::ModRevision)]
}

fn compare() -> impl Strategy<Value = Compare> {
    let relation = prop_oneof![Just(Relation::Equal), Just(Relation::NotEqual), Just(Relation::Greater), Just(Relation::Less)];
    let target = prop_oneof![
        revision().prop_map(Target::Version),
        revision().prop_map(Target::CreateRevision),
        revision().prop_map(Target::ModRevision),
        value().prop_map(Target::Value),
    ];
    (key(), relation, target).prop_map(|(key, relation, target)| Compare { key, relation, target })
}

fn operation() -> impl Strategy<Value = Operation> {
    let transaction = (vec(compare(), 0..3), vec(step(), 0..6), vec(step(), 0..6));
    prop_oneof![
        5 => step().prop_map(Operation::Step),
        2 => (key(), expected(), value()).prop_map(|(key, expected, value)| Operation::CompareAndSwap { key, expected, value }),
        3 => transaction.prop_map(|(compare, success, failure)| Operation::Transaction { compare, success, failure }),
    ]
}

fn size(result: &KvResult) -> usize {
    match result {
        KvResult::Step(result) => STEP_BYTES + result.size(),
        KvResult::CompareAndSwap { current, .. } => compare_and_swap_size(current.as_ref()),
        KvResult::Transaction { results, .. } => EMPTY_TRANSACTION_BYTES + results.iter().map(StepResult::size).sum::<usize>(),
        KvResult::Error(_) => result.encode().len(),
    }
}

fn actions(response: Response) -> Vec<ActionResult> {
    let ResponseBody::Actions(results) = response.body else { panic!("{response:?}") };
    results
}

/// The receipt format documents the bytes of a put and a get, and a retry must repeat the bytes of any request.
#[test]
fn a_basic_operation_keeps_its_bytes_when_it_is_built_as_a_command() {
    let compare = vec![Compare::new("a", Relation::Equal, Target::Version(0))];
    for operation in [
        Operation::put("a", "1"),
        Operation::get("a"),
        Operation::delete("a"),
        Operation::range("a", RangeEnd::Prefix, 0),
        Operation::range("a", RangeEnd::Start, 0),
        Operation::range("a", RangeEnd::Start, 1),
        Operation::Transaction { compare, success: vec![Step::put("a", "1")], failure: vec![Step::get("a")] },
    ] {
        assert_eq!(Encoding::Operation.encode(&operation.clone().into()), operation.encode(), "{operation:?}");
    }
    for expected in [Expected::Absent, Expected::ModRevision(0), Expected::Value(b"0"[..].into())] {
        let swap = Operation::compare_and_swap("a", expected, "1");
        assert_eq!(Encoding::CompareAndSwap.encode(&swap.clone().into()), swap.encode(), "{swap:?}");
    }
    let refusal = store().execute(&context(1000), &Encoding::Operation.encode(&Command::Status));
    assert_eq!(Encoding::Operation.decode(&refusal), Err(StoreError::Unsupported));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn the_store_and_the_model_agree(operations in vec(operation(), 1..60)) {
        let mut store = KeyValueStore::new(&parameters());
        let mut model = Model::default();
        for (number, operation) in (1..).zip(operations) {
            let context = Context { sequence: SequenceNumber(number), ..context(parameters().max_result_bytes) };
            let result = store.execute(&context, &operation.encode());
            let result = KvResult::decode(&result).unwrap();
            prop_assert_eq!(size(&result), result.encode().len());
            prop_assert_eq!(&result, &model.apply_operation(&operation, &parameters()), "{:?}", operation);
            prop_assert_eq!(store.revision(), model.revision());
        }
    }

    #[test]
    fn any_bytes_get_an_answer(bytes in vec(any::<u8>(), 0..200)) {
        let result = store().execute(&context(1000), &bytes);
        prop_assert!(KvResult::decode(&result).is_ok());
    }
}

proptest! {
    // Few cases, because each compares whole states of 16,385 chunks several times.
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_restored_store_behaves_like_the_original(before in vec(operation(), 0..40), after in vec(operation(), 0..40)) {
        let maximum = parameters().max_result_bytes;
        let mut store = KeyValueStore::new(&parameters());
        before.iter().for_each(|operation| drop(store.apply(operation, maximum)));
        let frozen = store.snapshot();
        let state = chunks(&*frozen);
        let mut restored = KeyValueStore::new(&parameters());
        restored.apply(&Operation::put("old", "state"), maximum);
        restored.restore(state.clone()).unwrap();
        prop_assert!(restored.changed_chunks().is_empty());
        prop_assert!(chunks(&*restored.snapshot()) == state);

        store.changed_chunks();
        for operation in &after {
            prop_assert_eq!(store.apply(operation, maximum), restored.apply(operation, maximum));
        }
        let (left, right) = (chunks(&*store.snapshot()), chunks(&*restored.snapshot()));
        prop_assert!(left == right);
        let changed = store.changed_chunks();
        prop_assert!(changed.is_sorted());
        prop_assert_eq!(&changed, &restored.changed_chunks());
        for (index, (old, new)) in state.iter().zip(&left).enumerate() {
            prop_assert!(old == new || changed.contains(&(index as u32)), "chunk {} changed but was not reported", index);
        }
        prop_assert!(chunks(&*frozen) == state, "a snapshot changed");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_command_has_the_same_effect_in_both_encodings(operations in vec(operation(), 1..60)) {
        let mut store = KeyValueStore::new(&parameters());
        let mut model = Model::default();
        for (number, operation) in (1..).zip(operations) {
            let context = Context { sequence: SequenceNumber(number), ..context(parameters().max_result_bytes) };
            let encoding = if matches!(operation, Operation::CompareAndSwap { .. }) { Encoding::CompareAndSwap } else { Encoding::Operation };
            let command = Command::from(operation.clone());
            let result = store.execute(&context, &encoding.encode(&command));
            prop_assert!(KvResult::decode(&result) != Ok(KvResult::Error(KvError::Malformed)), "{:?}", operation);
            // The model of commands has no limits.
            let Ok(found) = encoding.decode(&result) else { continue };
            let expected = model.apply(&command, Surroundings::NONE).unwrap();
            prop_assert_eq!(found.revision, expected.revision);
            for (found, expected) in actions(found).into_iter().zip(actions(expected)) {
                match (found, expected) {
                    (ActionResult::Range(found), ActionResult::Range(expected)) if found.more => {
                        prop_assert!(expected.entries.starts_with(&found.entries) && expected.count > found.count);
                    }
                    (ActionResult::Put { revision, .. }, expected) => {
                        prop_assert_eq!(ActionResult::Put { revision, previous: None }, expected);
                    }
                    (ActionResult::Transaction { succeeded: found, .. }, ActionResult::Transaction { succeeded, .. }) => {
                        prop_assert_eq!(found, succeeded);
                    }
                    (found, expected) => prop_assert_eq!(found, expected),
                }
            }
        }
    }
}
