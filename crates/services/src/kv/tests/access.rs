//! Tests the limits and formats of access control. The simulator compares its decisions with a model.

mod purge;
mod register;
mod reseal;
mod sealed;
mod trail;
mod transitions;
mod zones;

use super::chunks;
use super::import::{entry, page};
use super::version_2::{Fixture, SECOND, delete, transaction};
use crate::kv::*;
use pbft_crypto::SecretKey;
use pbft_message::{Blobs, ClientEntry, ClientId, MembershipError, MembershipOperation, PolicyRefusal, codec};
use pbft_protocol::service::{AccessControl, Clients, Clock, PreauthorisedClients, Queries, Quota, Reads, Service};

fn client(number: u8) -> ClientId {
    ClientId(SecretKey::from_seed(&[number; 32]).public())
}

fn edit(name: &str, edit: AccountEdit) -> PolicyEdit {
    PolicyEdit::Account(name.to_owned(), edit)
}

fn key(number: u8) -> AccountEdit {
    AccountEdit::AddKey { keys: ClientEntry { signing_key: client(number), transport_key: client(number + 100).0 }, user: None }
}

fn guard(prefix: &str, accounts: &[&str], threshold: u32) -> PolicyEdit {
    PolicyEdit::Guard(Guard {
        keys: Interval::prefix(prefix),
        accounts: accounts.iter().map(|name| (*name).to_owned()).collect(),
        threshold,
    })
}

/// Clients 1 and 3 are account a, and client 2 is account b. Each has its name as a prefix, and both have the guarded `j`.
fn edits() -> Vec<PolicyEdit> {
    let mut edits = vec![edit("default", AccountEdit::RevokeAll)];
    for (name, number) in [("a", 1), ("b", 2)] {
        edits.extend(
            [AccountEdit::Create, key(number), AccountEdit::Quota(64 << 20), AccountEdit::Leases(100)].map(|one| edit(name, one)),
        );
        for prefix in [name, "j"] {
            edits.extend([Right::Read, Right::Write].map(|right| edit(name, AccountEdit::Grant(right, Interval::prefix(prefix)))));
        }
    }
    [edits, vec![edit("a", key(3)), guard("j", &["a", "b"], 2)]].concat()
}

fn proposal(value: &[u8]) -> Command {
    let transaction = vec![Transaction { success: vec![Action::Put(Put::new("j", value))], ..Transaction::default() }];
    Command::Propose { transaction, ttl: 10, sent: 0 }
}

impl Fixture {
    fn with_accounts() -> Self {
        let mut fixture = Self::new();
        fixture.edit(&edits()).unwrap();
        fixture
    }

    fn edit(&mut self, edits: &[PolicyEdit]) -> Result<(), PolicyRefusal> {
        self.store.change_policy(&self.context, &codec::encode(&edits), &mut PreauthorisedClients)
    }

    fn by(&mut self, number: u8) -> &mut Self {
        self.context.client = client(number);
        self
    }

    fn joint(&mut self, command: Command) -> Result<JointWrite, StoreError> {
        let ResponseBody::JointWrite(write) = self.run(command)?.body else { panic!("not a joint write") };
        Ok(*write)
    }

    fn history(&mut self, key: &str, through: u64) -> KeyHistory {
        let command = Command::History { key: key.as_bytes().into(), through };
        let ResponseBody::History(page) = self.run(command).unwrap().body else { panic!("not a history") };
        page
    }
}

#[test]
fn r28_invalid_edits_are_refused_with_their_reason() {
    let policy = Policy::open().edited(&edits(), 1 << 30, 1 << 20).unwrap();
    let backwards = Interval { start: b"z"[..].into(), end: Some(b"y"[..].into()) };
    for (edits, reason) in [
        (vec![], "is empty"),
        (vec![edit("A", AccountEdit::Create)], "exists already"),
        (vec![edit("c\n", AccountEdit::Create)], "not a valid name"),
        (vec![edit("c", AccountEdit::RevokeAll)], "no account"),
        (vec![edit("a", AccountEdit::Grant(Right::Read, backwards))], "the range is empty"),
        (vec![edit("a", AccountEdit::Grant(Right::Read, Interval::prefix("ab")))], "overlaps"),
        (vec![edit("a", AccountEdit::Revoke(Right::Read, Interval::prefix("b")))], "has no right"),
        (vec![edit("a", AccountEdit::RevokeKey(client(2)))], "belongs to the account b"),
        (vec![edit("a", AccountEdit::Quota(u64::MAX))], "quotas add up"),
        (vec![edit("a", AccountEdit::Leases(249_901))], "leases add up"),
        (vec![edit("default", AccountEdit::Quota(1))], "no limits of its own"),
        (vec![edit("a", AccountEdit::Grant(Right::Read, Interval::prefix("x".repeat(300_000))))], "would exceed"),
        (vec![guard("jj", &["a"], 1)], "overlaps the guard"),
        (vec![guard("j", &["a", "b"], 3)], "choose 1 to 2"),
        (vec![guard("j", &["a", "b"], 0)], "choose 1 to 2"),
        (vec![guard("j", &["a", "a"], 2)], "each once"),
        (vec![guard("j", &["default"], 1)], "cannot approve"),
        (vec![PolicyEdit::Unguard(Interval::prefix("jj"))], "no guard"),
        ((4..67).map(|number| edit("a", key(number))).collect(), "at most 64 clients"),
        ((0..253).map(|number| edit(&number.to_string(), AccountEdit::Create)).collect(), "at most 255 accounts"),
    ] {
        let error = policy.edited(&edits, 1 << 30, 1 << 20).unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
    assert!(policy.edited(&[edit("a", AccountEdit::RevokeAll)], 1024, 1 << 20).is_ok(), "a lowered quota prevents no revocation");
}

/// A cluster that refuses every change of its clients.
struct RefusingClients;

impl Clients for RefusingClients {
    fn is_known(&self, _client: ClientId) -> bool {
        true
    }

    fn update(&mut self, _operations: Vec<MembershipOperation>) -> Result<(), MembershipError> {
        Err(MembershipError::Malformed)
    }
}

#[test]
fn r28_a_refused_change_has_no_effect_and_delays_only_the_account_that_sent_it() {
    let (mut fixture, edits) = (Fixture::with_accounts(), [edit("b", AccountEdit::RevokeAll)]);
    let refused = fixture.store.change_policy(&fixture.context, &codec::encode(&edits.to_vec()), &mut RefusingClients);
    assert_eq!((refused, fixture.store.policy().unwrap().revision), (Err(MembershipError::Malformed.into()), 1));
    assert_eq!([fixture.by(3).edit(&edits), fixture.by(2).edit(&edits)], [Err(PolicyRefusal::Busy), Ok(())]);
}

#[test]
fn r28_the_clients_of_an_account_share_one_debt() {
    let mut fixture = Fixture::with_accounts();
    let puts = |prefix: &str, count| {
        transaction((0..count).map(|number| Action::Put(Put::new(format!("{prefix}{number}"), ""))).collect())
    };
    fixture.run(puts("a", 5000)).unwrap();
    assert_eq!(fixture.by(3).run(puts("a", 5)), Err(StoreError::Busy));
    assert_eq!(fixture.by(2).run(puts("b", 5)).unwrap().revision, 3);
}

#[test]
fn r28_the_debt_of_the_default_account_does_not_keep_the_operators_out() {
    let mut fixture = Fixture::with_accounts();
    let grant = |number| edit("default", AccountEdit::Grant(Right::Write, Interval::prefix(format!("d{number}/"))));
    fixture.edit(&(0..200).map(grant).collect::<Vec<_>>()).unwrap();
    let puts = || transaction((0..5000).map(|number| Action::Put(Put::new(format!("d0/{number}"), ""))).collect());
    fixture.by(8).run(puts()).unwrap();
    assert_eq!(fixture.by(9).run(puts()), Err(StoreError::Busy));
    assert_eq!(fixture.run(Command::Policy).map(drop), Ok(()));
    assert_eq!(fixture.edit(&[edit("default", AccountEdit::RevokeAll)]), Ok(()));
}

#[test]
fn r28_a_bound_key_has_only_the_roles_of_its_user_before_users_are_enabled() {
    let mut fixture = Fixture::with_accounts();
    let keys = ClientEntry { signing_key: client(4), transport_key: client(104).0 };
    fixture.edit(&[edit("a", AccountEdit::AddKey { keys, user: Some("u".to_owned()) })]).unwrap();
    let user = |command| Command::Auth(AuthCommand::User("u".to_owned(), command));
    fixture.run(user(UserCommand::Add(Vec::new().into()))).unwrap();
    let JointWrite { id, digest, .. } = fixture.by(2).joint(proposal(b"")).unwrap();
    for command in [Put::new("a", "").into(), user(UserCommand::Grant(ROOT.to_owned())), Command::Approve { id, digest }] {
        assert_eq!(fixture.by(4).run(command), Err(Denial::User.into()));
    }
    fixture.by(1).run(user(UserCommand::Grant(ROOT.to_owned()))).unwrap();
    assert_eq!(fixture.by(4).run(Put::new("a", "")).unwrap().revision, 2);
}

#[test]
fn r28_the_expiry_of_large_leases_delays_no_other_account() {
    let mut fixture = Fixture::with_accounts();
    for (number, id) in [(1, 1), (1, 2), (2, 3)] {
        fixture.by(number).run(Command::Grant { id, ttl: 2, sent: id }).unwrap();
    }
    let put = |number| Action::Put(Put { lease: Some(1), ..Put::new(format!("a{number}"), "") });
    fixture.by(1).run(transaction((0..9000).map(put).collect())).unwrap();
    fixture.store.advance_clock(2 * SECOND + 5, 1);
    let leases = [1, 2].map(|number| fixture.by(number).run(Command::Leases).unwrap().body);
    assert_eq!(leases, [vec![2], vec![]].map(ResponseBody::Leases));
}

#[test]
fn r28_the_default_account_gets_only_the_space_that_the_others_leave() {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[edit("default", AccountEdit::Grant(Right::Write, Interval::prefix("d")))]).unwrap();
    fixture.store.set_quota((128 << 20) + 200);
    assert_eq!(fixture.by(9).run(Put::new("d", [0; 71])), Err(StoreError::NoSpace { quota: 200 }));
    assert_eq!(fixture.run(Put::new("d", [0; 70])).unwrap().revision, 2);
}

#[test]
fn r28_released_programs_can_decode_a_denial() {
    let mut fixture = Fixture::with_accounts();
    let limit = "permission denied: this client's account has no such right; see `pbft account show`. The number of such requests";
    let sent = fixture.store.execute(&fixture.context, &Command::from(Put::new("b", "")).encode());
    assert_eq!(sent, codec::encode(&Err::<Response, _>(StoreError::TooLarge { limit: limit.to_owned(), maximum: 0 })));
    assert_eq!(Response::decode(&sent), Err(Denial::Account.into()));
    let sent = fixture.store.execute(&fixture.context, &Operation::get("b").encode());
    assert_eq!(sent, KvResult::Error(KvError::TooLarge { limit: limit.to_owned(), maximum: 0 }).encode());
}

#[test]
fn r28_version_2_treats_the_new_commands_as_its_release_does() {
    let (mut fixture, login) = (Fixture::of_version(2), Login { user: ROOT.to_owned(), generation: None });
    for bytes in
        [Command::Rights.encode(), proposal(b"").encode(), Invocation { login: Some(login), command: Command::Status }.encode()]
    {
        assert_eq!(fixture.store.execute(&fixture.context, &bytes), KvResult::Error(KvError::Malformed).encode());
        assert!(!fixture.store.is_read(&bytes));
    }
    assert_eq!(fixture.store.policy(), None);
}

#[test]
fn r28_authors_survive_paging_a_restore_and_a_compaction() {
    let mut fixture = Fixture::of_version(2);
    fixture.put("a", "old");
    fixture.store.set_version(3);
    fixture.edit(&edits()).unwrap();
    [1, 3, 1, 3].into_iter().for_each(|number| _ = fixture.by(number).put("a", &"v".repeat(300_000)));
    fixture.by(1).actions(Command::Action(delete(KeyRange::key("a"))));
    let mut copy = fixture.restored();
    assert_eq!(chunks(&*copy.store.snapshot()), chunks(&*fixture.store.snapshot()));
    let summary = |page: KeyHistory| {
        let signer =
            |version: &KeyVersion| (0..4).find(|number| version.author.iter().any(|author| author.client == client(*number)));
        (page.versions.iter().map(|version| (version.revision, signer(version))).collect::<Vec<_>>(), page.more)
    };
    copy.context.max_result_bytes = 700_000;
    assert_eq!(summary(copy.history("a", u64::MAX)), (vec![(7, Some(1)), (6, Some(3)), (5, Some(1))], true));
    assert_eq!(summary(copy.history("a", 4)), (vec![(4, Some(3)), (3, Some(1)), (2, None)], false));
    copy.edit(&[edit("a", AccountEdit::Compaction(true))]).unwrap();
    copy.run(Command::Compact { revision: 6 }).unwrap();
    assert_eq!(summary(copy.history("a", u64::MAX)), (vec![(7, Some(1)), (6, Some(3))], false));
}

#[test]
fn r28_users_and_roles_are_bounded() {
    let mut fixture = Fixture::with_accounts();
    let mut maximum = |command| match fixture.run(Command::Auth(command)) {
        Err(StoreError::TooLarge { maximum, .. }) => Some(maximum),
        other => other.map(|_| None).unwrap(),
    };
    let add = |name: &str, bytes| AuthCommand::User(name.to_owned(), UserCommand::Add(vec![0; bytes].into()));
    assert_eq!([add(&"u".repeat(65), 0), add("u", 256 << 10), add("u", 0)].map(&mut maximum), [Some(64), Some(256 << 10), None]);
    for number in 0..33 {
        assert_eq!(maximum(AuthCommand::Role(number.to_string(), RoleCommand::Add)), None);
        assert_eq!(
            maximum(AuthCommand::User("u".to_owned(), UserCommand::Grant(number.to_string()))),
            (number == 32).then_some(32)
        );
    }
}

#[test]
fn r29_an_approval_fits_one_proposal_which_runs_once_or_expires() {
    let mut fixture = Fixture::with_accounts();
    let [first, second] = [(); 2].map(|()| fixture.joint(proposal(b"1")).unwrap());
    let approval = |write: &JointWrite| Command::Approve { id: write.id, digest: write.digest };
    let mut fixture = fixture.restored();
    assert_eq!(fixture.by(3).joint(approval(&first)), Err(JointError::AlreadyApproved.into()));
    assert_eq!(fixture.by(2).joint(Command::Approve { id: second.id, digest: first.digest }), Err(JointError::OtherDigest.into()));
    assert_eq!(fixture.joint(approval(&first)).unwrap().state, JointState::Ran { succeeded: true });
    assert_eq!(fixture.joint(approval(&first)), Err(JointError::NotFound.into()));
    fixture.store.advance_clock(10 * SECOND + 5, 1);
    assert_eq!((fixture.joint(approval(&second)), fixture.store.revision()), (Err(JointError::NotFound.into()), 2));
    assert_eq!(fixture.run(Command::JointWrites).unwrap().body, ResponseBody::JointWrites(vec![]));
}

#[test]
fn r29_an_approval_that_the_primary_holds_back_does_not_undo_a_later_withdrawal() {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[edit("c", AccountEdit::Create), guard("j", &["a", "b", "c"], 3)]).unwrap();
    let JointWrite { id, digest, .. } = fixture.joint(proposal(b"1")).unwrap();
    let approvals = [Command::Approve { id, digest }, Command::ApproveAgain { id, digest, withdrawals: 1 }];
    for (count, approval) in (1..).zip(&approvals) {
        assert_eq!(fixture.by(2).joint(approval.clone()).unwrap().author.approvers, ["a", "b"]);
        fixture.run(Command::Revoke { id }).unwrap();
        fixture = fixture.restored();
        for held_back in &approvals[..count] {
            assert_eq!(fixture.by(2).joint(held_back.clone()), Err(JointError::Withdrawn(count as u64).into()));
        }
        assert_eq!(fixture.joint(Command::JointWrite { id }).unwrap().author.approvers, ["a"]);
    }
}

#[test]
fn r29_proposals_are_bounded_and_can_neither_read_nor_use_leases() {
    let mut fixture = Fixture::with_accounts();
    let put = Put::new("j", "");
    let puts = [Put { previous: true, ..put.clone() }, Put { lease: Some(1), ..put.clone() }, Put { value: None, ..put }];
    for action in puts.map(Action::Put).into_iter().chain([Action::Range(Range::new(KeyRange::key("j")))]) {
        let transaction = vec![Transaction { failure: vec![action], ..Transaction::default() }];
        assert_eq!(fixture.joint(Command::Propose { transaction, ttl: 5, sent: 0 }), Err(JointError::NotOnlyWrites.into()));
    }
    assert!(matches!(fixture.joint(proposal(&vec![0; 1 << 20])), Err(StoreError::TooLarge { maximum: 1_048_576, .. })));
    assert_eq!((0..70).filter(|_| fixture.joint(proposal(b"")).is_ok()).count(), 64);
    assert_eq!(fixture.by(2).joint(proposal(b"")).unwrap().state, JointState::Pending { ttl: 10 });
}

#[test]
fn r29_a_proposal_at_the_lease_limit_is_told_the_remedy() {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[edit("a", AccountEdit::Leases(1))]).unwrap();
    fixture.joint(proposal(b"")).unwrap();
    let expected = "the account has too many leases and pending joint writes: end one, or have the operators run \
                    `pbft account quota --leases`. Their number may be at most 1";
    assert_eq!(fixture.joint(proposal(b"")).unwrap_err().to_string(), expected);
}

#[test]
fn r30_an_import_needs_the_right_to_compact_and_stays_within_the_account() {
    let mut fixture = Fixture::with_accounts();
    fixture.by(2).run(Command::Grant { id: 1, ttl: 60, sent: 0 }).unwrap();
    assert_eq!(fixture.by(1).run(page([entry("a", 2, 9)])), Err(Denial::Account.into()));
    fixture.edit(&[edit("a", AccountEdit::Compaction(true))]).unwrap();
    let removal = Command::Import(ImportPage { removed: vec![b"b"[..].into()], ..ImportPage::default() });
    for (command, denial) in [
        (page([entry("b", 2, 9)]), Denial::Account),
        (removal, Denial::Account),
        (page([entry("j", 2, 9)]), Denial::Guarded),
        (page([Entry { lease: 1, ..entry("a", 2, 9) }]), Denial::Lease),
    ] {
        assert_eq!(fixture.run(command), Err(denial.into()));
    }
    let bound = ClientEntry { signing_key: client(4), transport_key: client(104).0 };
    fixture.edit(&[edit("a", AccountEdit::AddKey { keys: bound, user: Some("u".to_owned()) })]).unwrap();
    fixture.run(Command::Auth(AuthCommand::User("u".to_owned(), UserCommand::Add(Vec::new().into())))).unwrap();
    assert_eq!(fixture.by(4).run(page([])), Err(Denial::User.into()));
    assert_eq!(fixture.by(1).run(page([entry("a", 2, 9)])).unwrap().revision, 9);
    assert_eq!(fixture.history("a", u64::MAX).versions[0].author.as_ref().unwrap().client, client(1));
}

#[test]
fn r34_pins_and_fetches_need_the_right_to_read_the_whole_range() {
    use pbft_protocol::service::FetchStep;
    let mut fixture = Fixture::with_accounts();
    let revision = fixture.put("a", "1");
    for (start, end, policy, allowed) in
        [("a", "b", 1, [true; 3]), ("a", "c", 1, [false; 3]), ("b", "c", 1, [false; 3]), ("a", "b", 0, [true, true, false])]
    {
        let keys = KeyRange { end: RangeEnd::before(end), ..KeyRange::key(start) };
        let range = Range { revision, ..Range::new(keys.clone()) };
        let events = EventsQuestion {
            keys,
            from: Cursor { revision, index: 0 },
            end: 3,
            compacted: 0,
            rights: RightsVersion { policy, users: 0 },
        };
        let is_pinned = fixture.run(range.pin()).is_ok();
        let has_page =
            |question: FetchQuestion| matches!(fixture.store.fetch(client(1), &question.encode(), &mut None), FetchStep::Page(_));
        assert_eq!(has_page(FetchQuestion::Command(None, range.clone().into(), revision)), is_pinned);
        assert_eq!([is_pinned, has_page(FetchQuestion::Range(None, range)), has_page(FetchQuestion::Events(events))], allowed);
    }
}

#[test]
fn r28_a_watch_learns_nothing_of_the_selected_keys_that_it_may_not_read() {
    use super::watches::{answer, question};
    let mut fixture = Fixture::with_accounts();
    fixture.store.apply(&Operation::put("b", "secret"), 1000);
    fixture.put("a", "");
    let under = |policy| WatchQuestion { rights: RightsVersion { policy, users: 0 }, ..question("", 2) };
    assert_eq!([0, 1, 2].map(|policy| answer(&fixture, &under(policy))), ["Some(RightsChanged)", "a@3 to 4", "None"]);
}

#[test]
fn r28_an_unordered_report_shows_nothing_of_another_account() {
    let mut fixture = Fixture::with_accounts();
    fixture.by(1).run(Command::Grant { id: 7, ttl: 60, sent: 0 }).unwrap();
    let time_to_live = TimedRead { time: 0, invocation: &Command::TimeToLive { id: 7, keys: true }.encode() }.encode();
    assert!(matches!(fixture.by(3).read_unordered(&time_to_live), Some(Ok(_))));
    assert_eq!(fixture.by(2).read_unordered(&time_to_live), None);
    let leases = fixture.by(2).read_unordered(&Command::Leases.encode());
    assert_eq!(leases.unwrap().unwrap().body, ResponseBody::Leases(Vec::new()));
}

#[test]
fn r21_unordered_reports_pay_for_their_scans_and_searches() {
    let mut fixture = Fixture::with_accounts();
    let ResponseBody::Zones(zones) = fixture.by(1).run(Command::Zones).unwrap().body else { panic!("not zones") };
    let answered = |operation: &[u8]| fixture.store.read(client(1), &Blobs::new(&vec![operation; 4000]), 1 << 20).results.len();
    // A read may do 100,000 units of work. Each zone and each of the three accounts costs 8, and a search costs 96.
    assert_eq!(answered(&Command::Status.encode()), 100_000 / (8 * (zones.iter().count() + 3)));
    let time_to_live = TimedRead { time: 0, invocation: &Command::TimeToLive { id: 7, keys: true }.encode() }.encode();
    assert_eq!(answered(&time_to_live), 100_000 / 96);
}
