//! Tests what the store checks in a sealed range (R38).

use super::{client, edit, edits, proposal};
use crate::kv::tests::import::{entry, page};
use crate::kv::tests::run;
use crate::kv::tests::version_2::{Fixture, delete};
use crate::kv::*;
use pbft_message::{Blobs, PolicyRefusal};
use pbft_protocol::service::Reads;

const REFUSED: Result<Response, StoreError> = Err(StoreError::Denied(Denial::Sealed));

fn range(prefix: &str, secret: u8) -> SealedRange {
    SealedRange { keys: Interval::prefix(prefix), secret: SecretId([secret; 16]), contact: "a".to_owned() }
}

fn seal(prefix: &str, secret: u8) -> PolicyEdit {
    PolicyEdit::Seal(range(prefix, secret))
}

/// The shortest value that has the form of a sealed one.
fn sealed(secret: u8) -> Vec<u8> {
    sealed_in(SealedFormat::V1, secret)
}

fn sealed_in(format: SealedFormat, secret: u8) -> Vec<u8> {
    let mut value = format.marker().to_vec();
    value.resize(SEALING_OVERHEAD, secret);
    value
}

fn compare(keys: KeyRange, operand: Operand) -> Command {
    let conditions = vec![Condition { keys, relation: Relation::Equal, operand }];
    Command::Transaction(vec![Transaction { conditions, ..Transaction::default() }])
}

#[test]
fn r38_only_an_empty_value_or_one_with_the_current_secret_is_written() {
    let mut fixture = Fixture::with_accounts();
    fixture.by(1).put("a/s/old", "plain");
    fixture.edit(&[seal("a/s/", 1)]).unwrap();
    let mut fixture = fixture.restored();
    let in_failure_branch = Transaction { failure: vec![Action::Put(Put::new("a/s/key", "plain"))], ..Transaction::default() };
    assert_eq!(fixture.run(Command::Transaction(vec![in_failure_branch])), REFUSED);
    for value in [b"plain".to_vec(), sealed(2), sealed(1)[..SEALING_OVERHEAD - 1].to_vec()] {
        assert_eq!(fixture.run(Put::new("a/s/key", &value)), REFUSED);
        let in_branch = Operation::Transaction { compare: vec![], success: vec![], failure: vec![Step::put("a/s/key", &value)] };
        for operation in
            [Operation::put("a/s/key", &value), Operation::compare_and_swap("a/s/key", Expected::Absent, &value), in_branch]
        {
            assert_eq!(run(&mut fixture.store, &operation), KvResult::Error(KvError::denied(Denial::Sealed)));
        }
    }
    let keep_value = Put { value: None, ..Put::new("a/s/old", "") };
    let allowed =
        [Put::new("a/s/key", sealed(1)), Put::new("a/s/lock", ""), keep_value, Put::new("a/s", "x"), Put::new("a/s0", "x")];
    for (revision, put) in (3..).zip(allowed) {
        assert_eq!(fixture.run(put).unwrap().revision, revision);
    }
    assert_eq!(fixture.run(Command::Action(delete(KeyRange::prefix("a/s/")))).unwrap().revision, 8);

    fixture.edit(&[seal("a/s/", 2)]).unwrap();
    assert_eq!(fixture.run(Put::new("a/s/key", sealed(1))), REFUSED);
    assert_eq!(fixture.run(Put::new("a/s/key", sealed(2))).unwrap().revision, 9);
    fixture.edit(&[PolicyEdit::Unseal(Interval::prefix("a/s/"))]).unwrap();
    assert_eq!(fixture.run(Put::new("a/s/key", "plain")).unwrap().revision, 10);
}

#[test]
fn r38_a_sealed_value_cannot_be_compared_but_its_revision_can() {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[seal("a/s/", 1)]).unwrap();
    let value = || Operand::Value(b"x"[..].into());
    for keys in [KeyRange::key("a/s/key"), KeyRange::prefix("a/")] {
        assert_eq!(fixture.by(1).run(compare(keys.clone(), value())), REFUSED);
        assert_eq!(fixture.run(compare(keys, Operand::ModRevision(0))).unwrap().revision, 1);
    }
    let before = KeyRange { end: RangeEnd::before("a/s/"), ..KeyRange::key("a") };
    assert_eq!(fixture.run(compare(before, value())).unwrap().revision, 1);
    let swap = Operation::compare_and_swap("a/s/key", Expected::Value(sealed(1).into()), sealed(1));
    let compare = vec![Compare::new("a/s/key", Relation::Equal, Target::Value(sealed(1).into()))];
    for operation in [swap, Operation::Transaction { compare, success: vec![], failure: vec![] }] {
        assert_eq!(run(&mut fixture.store, &operation), KvResult::Error(KvError::denied(Denial::Sealed)));
    }
}

#[test]
fn r38_a_joint_write_or_an_import_brings_no_plain_value_into_a_sealed_range() {
    let mut fixture = Fixture::with_accounts();
    let JointWrite { id, digest, .. } = fixture.by(1).joint(proposal(b"plain")).unwrap();
    fixture.edit(&[seal("j", 1), seal("a", 1), edit("a", AccountEdit::Compaction(true))]).unwrap();
    assert_eq!(fixture.run(proposal(b"plain")), REFUSED);
    assert_eq!(fixture.by(2).run(Command::Approve { id, digest }), REFUSED);

    let import = |value: Vec<u8>| page(vec![Entry { value: value.into(), ..entry("a", 2, 2) }]);
    assert_eq!(fixture.by(1).run(import(b"plain".to_vec())), REFUSED);
    assert_eq!(fixture.run(import(sealed(7))).unwrap().revision, 2);

    let JointWrite { id, digest, .. } = fixture.joint(proposal(&sealed(1))).unwrap();
    assert_eq!(fixture.by(2).joint(Command::Approve { id, digest }).unwrap().state, JointState::Ran { succeeded: true });
}

#[test]
fn r38_format_2_is_accepted_from_version_6_on_and_format_1_always() {
    use SealedFormat::{V1, V2};
    for (version, format, is_accepted) in [(5, V1, true), (5, V2, false), (6, V1, true), (6, V2, true)] {
        let mut fixture = Fixture::of_version(version);
        fixture.edit(&edits()).unwrap();
        fixture.edit(&[seal("j", 1), seal("a", 1), edit("a", AccountEdit::Compaction(true))]).unwrap();
        let value = sealed_in(format, 1);
        let import = page(vec![Entry { value: sealed_in(format, 7).into(), ..entry("a", 2, 2) }]);
        for command in [import, Put::new("a/key", &value).into(), proposal(&value)] {
            let refusal = fixture.by(1).run(command.clone()).err();
            assert_eq!(refusal, (!is_accepted).then_some(Denial::Sealed.into()), "version {version}: {command:?}");
        }
        let result = run(&mut fixture.store, &Operation::put("a/key", &value));
        assert_eq!(result == KvResult::Error(KvError::denied(Denial::Sealed)), !is_accepted);
        assert_eq!(fixture.run(Put::new("a/key", sealed_in(format, 2))), REFUSED);
    }
}

#[test]
fn r38_every_client_reads_the_ranges_in_order_and_without_ordering() {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[seal("c", 1), seal("a", 2), seal("b", 3), seal("c", 4)]).unwrap();
    let ordered = fixture.by(9).run(Command::SealedRanges).unwrap().body;
    let ResponseBody::SealedRanges(ranges) = &ordered else { panic!("not the ranges") };
    assert_eq!(ranges.all(), [range("a", 2), range("b", 3), range("c", 4)]);
    let readout = fixture.store.read(client(9), &Blobs::new(&[Command::SealedRanges.encode()]), 1 << 20);
    assert_eq!(Response::decode(&readout.results[0]).unwrap().body, ordered);
}

#[test]
fn r38_invalid_seals_are_refused_and_none_is_accepted_before_version_5() {
    let policy = Policy::open().edited(&[seal("ab", 1)], 1 << 30, 1 << 20).unwrap();
    for (edits, reason) in [
        (vec![seal("a", 1)], "overlaps the sealed range"),
        (vec![seal("abc", 1)], "overlaps the sealed range"),
        (vec![PolicyEdit::Seal(SealedRange { contact: "a\n".to_owned(), ..range("b", 1) })], "not a valid contact"),
        (vec![PolicyEdit::Unseal(Interval::prefix("a"))], "no sealed range"),
        ((0..256).map(|number| seal(&format!("{number:03}"), 1)).collect(), "at most 256"),
        (vec![seal(&"x".repeat(40_000), 1)], "at most 256"),
    ] {
        let error = policy.edited(&edits, 1 << 30, 1 << 20).unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
    let mut fixture = Fixture::of_version(4);
    assert_eq!(fixture.edit(&[seal("a", 1)]), Err(PolicyRefusal::Edits));
    assert_eq!(fixture.run(Command::SealedRanges), Err(StoreError::Unsupported));
}
