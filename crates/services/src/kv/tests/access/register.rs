//! Tests the register, and what the store does when a client is revoked (R37).

use super::{client, edit, edits, proposal};
use crate::kv::tests::version_2::{Fixture, delete};
use crate::kv::*;
use pbft_crypto::Digest;
use pbft_message::{AccessEvent, ClientId, Epoch, PolicyChange, codec};
use pbft_protocol::service::{AccessControl, Clock, PreauthorisedClients, Quota, Service};

const OPERATOR: u8 = 9;

fn put(key: &str, value: &str) -> Action {
    Action::Put(Put::new(key, value))
}

fn append_only() -> PolicyEdit {
    PolicyEdit::AppendOnly(Guard { keys: Interval::prefix("j"), accounts: vec!["a".into(), "b".into()], threshold: 2 })
}

fn approval(write: &JointWrite) -> Command {
    Command::Approve { id: write.id, digest: write.digest }
}

fn joint_record(entry: &RegisterEntry) -> &JointRecord {
    let ApprovedAction::JointWrite(record) = &entry.action else { panic!("not a joint write") };
    record
}

fn keys(entry: &RegisterEntry) -> Vec<&[u8]> {
    joint_record(entry).keys.iter().map(|changed| &*changed.key).collect()
}

impl Fixture {
    fn with_append_only_range() -> Self {
        let mut fixture = Self::with_accounts();
        fixture.edit(&[append_only(), edit("a", AccountEdit::Compaction(true))]).unwrap();
        fixture
    }

    fn notify(&mut self, event: AccessEvent) {
        self.store.handle_access_event(&self.context, event, &mut PreauthorisedClients).unwrap();
    }

    /// Account a proposes the actions, and account b approves.
    fn jointly(&mut self, success: Vec<Action>) -> Result<JointWrite, StoreError> {
        let transaction = vec![Transaction { success, ..Transaction::default() }];
        let write = self.by(1).joint(Command::Propose { transaction, ttl: 10, sent: 0 })?;
        self.by(2).joint(approval(&write))
    }

    fn register_pages(&mut self, scope: RegisterScope) -> Vec<RegisterPage> {
        let mut query = RegisterQuery::new(scope);
        let mut pages = Vec::new();
        loop {
            self.store.advance_clock(self.context.time, 1_000_000);
            let ResponseBody::Register(page) = self.run(Command::Register(query.clone())).unwrap().body else { panic!("no page") };
            let next = page.next;
            pages.push(page);
            let Some(next) = next else { return pages };
            query.from = next;
        }
    }

    fn register(&mut self, scope: RegisterScope) -> Vec<RegisterEntry> {
        let mut whole = RegisterPage::default();
        self.register_pages(scope).into_iter().for_each(|page| whole.extend(page));
        whole.entries
    }
}

#[test]
fn r37_a_joint_write_is_recorded_with_what_it_replaced_and_outlasts_the_history() {
    let mut fixture = Fixture::with_append_only_range();
    fixture.by(2).put("j1", "paid");
    fixture.context.time = 7;
    let write = fixture.jointly(vec![delete(KeyRange::key("j1")), put("j2", "refunded")]).unwrap();
    fixture.by(1).put("a", "");
    fixture.run(Command::Compact { revision: 4 }).unwrap();

    let [entry] = &fixture.restored().register(RegisterScope::All)[..] else { panic!("not one entry") };
    let record = joint_record(entry);
    assert_eq!((entry.number, entry.time, entry.revision), (1, 7, 3));
    assert_eq!((record.digest, &record.author, record.succeeded), (write.digest, &write.author, true));
    assert_eq!(record.approving_keys, [client(1), client(2)]);
    let version = |revision, value: &[u8]| RecordedVersion {
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        sha256: Digest::plain_sha256(value),
    };
    let [deleted, created] = &record.keys[..] else { panic!("not two keys") };
    assert_eq!((deleted.replaced, deleted.written, deleted.replaced_time), (Some(version(2, b"paid")), None, Some(1)));
    assert_eq!(deleted.replaced_author.as_ref().unwrap().client, client(2));
    assert_eq!((created.replaced, created.written), (None, Some(version(3, b"refunded"))));
}

#[test]
fn r37_a_jointly_deleted_key_returns_only_by_a_joint_write() {
    let mut fixture = Fixture::with_append_only_range();
    fixture.put("j1", "paid");
    fixture.jointly(vec![delete(KeyRange::prefix("j"))]).unwrap();
    fixture.by(1).put("a", "");
    fixture.run(Command::Compact { revision: 4 }).unwrap();

    let mut fixture = fixture.restored();
    assert_eq!(fixture.run(Put::new("j1", "unpaid")), Err(Denial::Guarded.into()));
    let released_put = crate::kv::tests::run(&mut fixture.store, &Operation::put("j1", "unpaid"));
    assert_eq!(released_put, KvResult::Error(KvError::denied(Denial::Guarded)));
    assert_eq!(fixture.put("j10", "another key"), 5);
    assert_eq!(fixture.jointly(vec![put("j1", "paid again")]).unwrap().state, JointState::Ran { succeeded: true });
}

#[test]
fn r37_a_reader_sees_only_the_keys_that_it_may_read() {
    let mut fixture = Fixture::with_accounts();
    let reader = [AccountEdit::Create, super::key(4), AccountEdit::Grant(Right::Read, Interval::prefix("j2"))];
    fixture.edit(&reader.map(|one| edit("c", one))).unwrap();
    fixture.jointly(vec![put("j1", "")]).unwrap();
    fixture.jointly(vec![put("j1", ""), put("j2", "")]).unwrap();

    let seen = fixture.by(4).register(RegisterScope::All);
    assert_eq!(Vec::from_iter(seen.iter().map(|entry| (entry.number, keys(entry)))), [(2, vec![&b"j2"[..]])]);
    let of_key = || RegisterScope::Key(b"j1"[..].into());
    assert_eq!(fixture.run(Command::Register(RegisterQuery::new(of_key()))), Err(Denial::Account.into()));
    assert_eq!(Vec::from_iter(fixture.by(2).register(of_key()).iter().map(keys)), [[b"j1"], [b"j1"]]);
}

#[test]
fn r37_a_large_entry_is_listed_in_pages() {
    let mut fixture = Fixture::with_append_only_range();
    let names = Vec::from_iter((0..300).map(|number| format!("j{number:03}")));
    names.iter().for_each(|name| _ = fixture.put(name, ""));
    fixture.jointly(vec![delete(KeyRange::prefix("j"))]).unwrap();
    fixture.jointly(vec![put("j000", "")]).unwrap();

    fixture.context.max_result_bytes = 10_000;
    assert!(fixture.register_pages(RegisterScope::All).len() > 2);
    let entries = fixture.register(RegisterScope::All);
    assert_eq!(Vec::from_iter(entries.iter().map(keys)), [Vec::from_iter(names.iter().map(String::as_bytes)), vec![b"j000"]]);
}

#[test]
fn r37_an_entry_counts_against_the_quota_of_the_proposer() {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[edit("a", AccountEdit::Quota(4096))]).unwrap();
    let mut recorded = 0;
    let refusal = loop {
        match fixture.jointly(vec![put("j", "")]) {
            Ok(_) => recorded += 1,
            Err(refusal) => break refusal,
        }
    };
    assert_eq!(refusal, StoreError::NoSpace { quota: 4096 });
    assert_eq!((fixture.restored().register(RegisterScope::All).len() as u64, fixture.store.revision()), (recorded, recorded + 1));
    assert!((3..10).contains(&recorded), "{recorded}");
    assert_eq!(fixture.by(2).put("b", "the approver pays nothing"), recorded + 2);
}

#[test]
fn r37_a_change_of_the_policy_is_recorded_even_in_a_full_store() {
    let mut fixture = Fixture::with_accounts();
    fixture.store.set_quota(1);
    let edits = vec![edit("b", AccountEdit::RevokeAll)];
    let change = PolicyChange {
        cluster: Digest::ZERO,
        epoch: Epoch(0),
        configuration: Digest::ZERO,
        revision: 1,
        edits: codec::encode(&edits),
    };
    let approvers: Vec<ClientId> = vec![client(7), client(8)];
    fixture.by(OPERATOR).notify(AccessEvent::PolicyChange { change: change.clone(), approvers: approvers.clone() });

    let entries = fixture.restored().by(2).register(RegisterScope::Cluster);
    let [RegisterEntry { action: ApprovedAction::Policy(record), .. }] = &entries[..] else { panic!("{entries:?}") };
    assert_eq!((record.digest, record.revision, record.submitter), (change.digest(), 2, client(OPERATOR)));
    assert_eq!((&record.approvers, &record.edits), (&approvers, &edits));
}

#[test]
fn r37_a_revoked_key_loses_its_proposals_and_its_approvals() {
    let mut fixture = Fixture::with_accounts();
    let third = [
        AccountEdit::Create,
        super::key(4),
        AccountEdit::Grant(Right::Read, Interval::prefix("j")),
        AccountEdit::Grant(Right::Write, Interval::prefix("j")),
    ];
    fixture.edit(&[third.map(|one| edit("c", one)).to_vec(), vec![super::guard("j", &["a", "b", "c"], 3)]].concat()).unwrap();
    let approved = fixture.by(1).joint(proposal(b"approved with a stolen key")).unwrap();
    fixture.by(2).joint(approval(&approved)).unwrap();
    let proposed = fixture.by(2).joint(proposal(b"proposed with a stolen key")).unwrap();

    fixture.notify(AccessEvent::Revocation(vec![client(2)]));
    let mut fixture = fixture.restored();
    assert_eq!(fixture.by(4).joint(approval(&proposed)), Err(JointError::NotFound.into()));
    let pending = fixture.joint(approval(&approved)).unwrap();
    assert_eq!((pending.author.approvers, fixture.store.revision()), (vec!["a".to_owned(), "c".to_owned()], 1));
}

#[test]
fn r37_a_key_that_the_policy_revokes_loses_its_proposals_too() {
    let mut fixture = Fixture::with_accounts();
    let [kept, _] = [1, 3].map(|number| fixture.by(number).joint(proposal(b"")).unwrap().id);
    fixture.by(OPERATOR).edit(&[edit("a", AccountEdit::RevokeKey(client(3)))]).unwrap();
    assert_eq!(fixture.restored().by(2).run(Command::JointWrites).unwrap().body, ResponseBody::JointWrites(vec![kept]));
}

#[test]
fn r37_a_joint_deletion_has_the_size_and_the_limit_that_the_manual_states() {
    let deletion = |count: usize| {
        let mut fixture = Fixture::with_append_only_range();
        for thousand in 0..count / 1000 {
            let puts = (0..1000).map(|number| put(&format!("j{thousand:012}{number:03}"), "")).collect();
            fixture.store.advance_clock(fixture.context.time, fixture.context.time + 1_000_000);
            fixture.context.time += 1_000_000;
            fixture.run(crate::kv::tests::version_2::transaction(puts)).unwrap();
        }
        fixture.context.time += 1_000_000;
        let deleted = fixture.jointly(vec![delete(KeyRange::prefix("j"))]);
        deleted.map(|_| fixture.store.usage().unwrap().bytes / count as u64)
    };
    assert_eq!(deletion(12_000), Ok(329));
    assert!(matches!(deletion(16_000), Err(StoreError::TooLarge { .. })));
}

#[test]
fn r37_version_4_has_no_register() {
    let mut fixture = Fixture::of_version(4);
    fixture.edit(&[edits(), vec![append_only()]].concat()).unwrap();
    fixture.put("j1", "paid");
    fixture.jointly(vec![delete(KeyRange::key("j1"))]).unwrap();
    assert_eq!(fixture.run(Command::Register(RegisterQuery::new(RegisterScope::All))), Err(StoreError::Unsupported));

    fixture.store.set_version(5);
    assert_eq!(fixture.register(RegisterScope::All), []);
    assert_eq!(fixture.put("j1", "its deletion was not recorded"), 4);
}
