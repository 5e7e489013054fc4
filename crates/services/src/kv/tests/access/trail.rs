//! Tests append-only ranges and the times of changes (R29).

use super::{edit, edits, proposal};
use crate::kv::tests::run;
use crate::kv::tests::version_2::{Fixture, SECOND, delete};
use crate::kv::*;
use pbft_message::PolicyRefusal;
use pbft_protocol::service::{AccessControl, Clock, Reads, Service};

fn append_only() -> PolicyEdit {
    PolicyEdit::AppendOnly(Guard { keys: Interval::prefix("j"), accounts: vec!["a".into(), "b".into()], threshold: 2 })
}

fn timed(key: &str) -> Command {
    Command::TimedHistory { key: key.as_bytes().into(), through: u64::MAX }
}

fn stamps(fixture: &mut Fixture, key: &str) -> Vec<(Option<String>, Option<u64>)> {
    let ResponseBody::TimedHistory(history) = fixture.run(timed(key)).unwrap().body else { panic!("not a history") };
    history.versions().map(|(version, time)| (version.author.clone().map(|author| author.account), time)).collect()
}

#[test]
fn r29_any_writer_adds_a_key_and_only_a_joint_write_changes_it() {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[append_only(), edit("a", AccountEdit::Compaction(true))]).unwrap();
    let mut fixture = fixture.restored();
    let is_absent = Condition { keys: KeyRange::key("j"), relation: Relation::Equal, operand: Operand::Version(0) };
    let create = Transaction { conditions: vec![is_absent], success: vec![Action::Put(Put::new("j", "1"))], failure: vec![] };
    for client in [2, 1] {
        assert_eq!(fixture.by(client).run(Command::Transaction(vec![create.clone()])).unwrap().revision, 2);
    }
    fixture.run(Command::Grant { id: 1, ttl: 9, sent: 0 }).unwrap();
    let leased = Put { lease: Some(1), ..Put::new("j2", "") };
    for command in [Put::new("j", "2").into(), leased.into(), Command::Action(delete(KeyRange::key("j")))] {
        assert_eq!(fixture.run(command), Err(Denial::Guarded.into()));
    }
    assert_eq!(run(&mut fixture.store, &Operation::put("j", "2")), KvResult::Error(KvError::denied(Denial::Guarded)));
    assert_eq!(run(&mut fixture.store, &Operation::put("j2", "")), KvResult::Step(StepResult::Put { revision: 3, previous: None }));

    fixture.context.time = 7;
    fixture.run(Command::Compact { revision: 3 }).unwrap();
    fixture.store.skip_revisions(100);
    let JointWrite { id, digest, .. } = fixture.joint(proposal(b"2")).unwrap();
    fixture.by(2).joint(Command::Approve { id, digest }).unwrap();
    assert_eq!(stamps(&mut fixture.restored(), "j"), [(Some("a".into()), Some(7)), (Some("b".into()), Some(1))]);
}

#[test]
fn r29_times_and_append_only_ranges_begin_with_version_4() {
    let mut fixture = Fixture::of_version(3);
    fixture.edit(&edits()).unwrap();
    fixture.put("a", "");
    for command in [timed("a"), Command::AppendOnly, Command::Zones] {
        assert!(!fixture.store.is_read(&command.encode()) && !fixture.store.is_status_operation(&command.encode()));
        assert_eq!(fixture.run(command), Err(StoreError::Unsupported));
    }
    assert_eq!(fixture.by(9).edit(&[append_only()]), Err(PolicyRefusal::Edits));

    fixture.store.set_version(4);
    fixture.by(1).run(Command::Grant { id: 1, ttl: 2, sent: 0 }).unwrap();
    fixture.run(Put { lease: Some(1), ..Put::new("a", vec![0; 400_000]) }).unwrap();
    fixture.store.advance_clock(3 * SECOND, 3 * SECOND);
    assert_eq!(
        stamps(&mut fixture.restored(), "a"),
        [(None, Some(3 * SECOND)), (Some("a".into()), Some(1)), (Some("a".into()), None)]
    );
}
