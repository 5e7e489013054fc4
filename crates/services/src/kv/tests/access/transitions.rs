//! Tests that logins, guards and leases follow a change of the policy (R28).

use super::*;

/// A cluster that has had only this client.
struct OneClient(ClientId);

impl Clients for OneClient {
    fn is_known(&self, client: ClientId) -> bool {
        client == self.0
    }

    fn update(&mut self, _operations: Vec<MembershipOperation>) -> Result<(), MembershipError> {
        Ok(())
    }
}

fn enable_logins(fixture: &mut Fixture) {
    let root = |command| AuthCommand::User(ROOT.to_owned(), command);
    for command in [root(UserCommand::Add(b"hash"[..].into())), root(UserCommand::Grant(ROOT.to_owned())), AuthCommand::Enable] {
        fixture.run(Command::Auth(command)).unwrap();
    }
}

fn credentials(fixture: &mut Fixture) -> ResponseBody {
    fixture.run(Command::Auth(AuthCommand::Credentials(ROOT.to_owned()))).unwrap().body
}

fn renew(fixture: &mut Fixture, id: LeaseId) -> Result<(), StoreError> {
    fixture.run(Command::Renew { id, sent: 0 }).map(drop)
}

#[test]
fn r28_a_gateway_takes_its_passwords_into_a_new_account_and_a_new_client_gets_none() {
    let mut fixture = Fixture::new();
    enable_logins(&mut fixture);
    fixture.store.change_policy(&fixture.context, &codec::encode(&edits()), &mut OneClient(client(1))).unwrap();
    let mut fixture = fixture.restored();
    assert_eq!(fixture.by(1).run(Put::new("a", "")), Err(Denial::NoLogin.into()));
    let with_generation = |generation| ResponseBody::Auth(AuthResult::Credentials { hash: b"hash"[..].into(), generation });
    assert_eq!([9, 1].map(|number| credentials(fixture.by(number))), [0x100, 0x301].map(with_generation));
    assert_eq!(fixture.by(2).run(Put::new("b", "")).unwrap().revision, 2);
}

#[test]
fn r28_a_gateway_with_passwords_joins_an_account_in_use_only_once_that_has_passwords() {
    let mut fixture = Fixture::with_accounts();
    enable_logins(fixture.by(1));
    assert_eq!(fixture.edit(&[edit("b", key(3))]), Err(PolicyRefusal::Edits));
    assert_eq!(fixture.by(9).edit(&[edit("default", key(3))]), Err(PolicyRefusal::Edits));
    enable_logins(fixture.by(2));
    assert_eq!(fixture.edit(&[edit("b", key(3))]), Ok(()));
}

#[test]
fn r29_an_account_that_loses_a_guarded_range_neither_sees_nor_approves_its_writes() {
    for loss in [AccountEdit::RevokeAll, AccountEdit::Revoke(Right::Read, Interval::prefix("j"))] {
        let mut fixture = Fixture::with_accounts();
        let JointWrite { id, digest, .. } = fixture.joint(proposal(b"secret")).unwrap();
        fixture.edit(&[edit("b", loss)]).unwrap();
        assert_eq!(fixture.by(2).run(Command::JointWrites).unwrap().body, ResponseBody::JointWrites(vec![]));
        for command in [Command::JointWrite { id }, Command::Approve { id, digest }] {
            assert_eq!(fixture.run(command), Err(Denial::Account.into()));
        }
    }
}

#[test]
fn r29_the_approval_of_a_notary_counts_until_it_is_expelled() {
    for (later, state) in
        [(AccountEdit::Quota(1), JointState::Ran { succeeded: true }), (AccountEdit::RevokeAll, JointState::Pending { ttl: 10 })]
    {
        let mut fixture = Fixture::with_accounts();
        fixture.edit(&[edit("c", AccountEdit::Create), edit("c", key(4)), guard("j", &["a", "b", "c"], 3)]).unwrap();
        let JointWrite { id, digest, .. } = fixture.joint(proposal(b"")).unwrap();
        fixture.by(4).joint(Command::Approve { id, digest }).unwrap();
        fixture.edit(&[edit("c", later)]).unwrap();
        assert_eq!(fixture.by(2).joint(Command::Approve { id, digest }).unwrap().state, state);
    }
}

#[test]
fn r28_a_lease_cannot_be_renewed_once_its_account_may_not_write_its_keys() {
    for version in [3, 4] {
        let mut fixture = Fixture::of_version(version);
        fixture.edit(&edits()).unwrap();
        for id in [1, 2] {
            fixture.run(Command::Grant { id, ttl: 60, sent: 0 }).unwrap();
            fixture.run(Put { lease: Some(id), ..Put::new(format!("a{id}"), "") }).unwrap();
        }
        fixture.edit(&[edit("a", AccountEdit::Revoke(Right::Write, Interval::prefix("a1")))]).unwrap();
        assert_eq!(renew(&mut fixture, 1).is_ok(), version == 3);
        fixture.store.set_version(4);
        let mut copy = fixture.restored();
        assert_eq!(chunks(&*copy.store.snapshot()), chunks(&*fixture.store.snapshot()));
        assert_eq!([1, 2].map(|id| renew(&mut copy, id)), [Err(Denial::Account.into()), Ok(())]);
        copy.edit(&[edit("a", AccountEdit::RevokeAll)]).unwrap();
        assert_eq!(renew(&mut copy, 2), Err(Denial::Account.into()));
    }
}

#[test]
fn r28_the_default_account_is_exposed_until_its_last_wide_right_is_gone() {
    let mut policy = Policy::open().edited(&edits()[1..], 1 << 30, 1 << 20).unwrap();
    let revoke = |right, prefix| AccountEdit::Revoke(right, Interval::prefix(prefix));
    let grant = |prefix| AccountEdit::Grant(Right::Write, Interval::prefix(prefix));
    for (change, exposure) in [
        (revoke(Right::Read, "a"), Some(Exposure::WritesAll)),
        (revoke(Right::Write, "a"), Some(Exposure::WritesMost)),
        (revoke(Right::Write, ""), Some(Exposure::ReadsMost)),
        (revoke(Right::Read, ""), Some(Exposure::Compacts)),
        (AccountEdit::Compaction(false), None),
        (grant("scratch"), None),
        (grant("b"), Some(Exposure::WritesOthers)),
    ] {
        policy = policy.edited(&[edit("default", change)], 1 << 30, 1 << 20).unwrap();
        assert_eq!(Vec::from_iter(policy.accounts.iter().map(|account| policy.exposure_of(account))), [exposure, None, None]);
    }
}

#[test]
fn r28_a_new_account_takes_the_users_of_only_one_other() {
    let mut fixture = Fixture::with_accounts();
    enable_logins(fixture.by(1));
    enable_logins(fixture.by(2));
    let joined_by = |other| [AccountEdit::Create, key(1), key(other)].map(|one| edit("c", one));
    assert_eq!(fixture.edit(&joined_by(2)), Err(PolicyRefusal::Edits));
    assert_eq!(fixture.by(9).edit(&joined_by(3)), Ok(()));
}

#[test]
fn r29_an_account_that_could_only_write_leaves_its_guards_with_its_last_right() {
    let mut fixture = Fixture::with_accounts();
    let grant = edit("c", AccountEdit::Grant(Right::Write, Interval::prefix("j")));
    fixture.edit(&[edit("c", AccountEdit::Create), edit("c", key(4)), grant, guard("j", &["a", "b", "c"], 2)]).unwrap();
    let JointWrite { id, digest, .. } = fixture.joint(proposal(b"")).unwrap();
    fixture.edit(&[edit("c", AccountEdit::Revoke(Right::Write, Interval::prefix("j")))]).unwrap();
    assert_eq!(fixture.by(4).run(Command::Approve { id, digest }), Err(Denial::Account.into()));
}
