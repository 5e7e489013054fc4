//! A policy, and random commands on what store version 3 adds: users, roles, authors and joint writes.

use super::data::{key, keys, value};
use super::recorder::entry;
use crate::kv::tests::version_2::delete;
use crate::kv::*;
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;

pub fn edit(account: &str, edit: AccountEdit) -> PolicyEdit {
    PolicyEdit::Account(account.to_owned(), edit)
}

fn guard(prefix: &str, threshold: u32) -> PolicyEdit {
    PolicyEdit::Guard(Guard { keys: Interval::prefix(prefix), accounts: ["a", "b", "c"].map(str::to_owned).into(), threshold })
}

/// Clients 0 to 2 have the accounts a to c, client 3 is bound to a user of a, and client 4 has no account. `d` is guarded.
pub fn policy() -> Vec<PolicyEdit> {
    let mut edits = Vec::new();
    for (number, name, prefix) in [(0, "a", ""), (1, "b", ""), (2, "c", "d")] {
        let steps = [
            AccountEdit::Create,
            AccountEdit::AddKey { keys: entry(number), user: None },
            AccountEdit::Quota(if name == "b" { 100_000 } else { 2 << 20 }),
            AccountEdit::Leases(if name == "b" { 2 } else { 100 }),
            AccountEdit::Compaction(name == "a"),
            AccountEdit::Grant(Right::Read, Interval::prefix(prefix)),
            AccountEdit::Grant(Right::Write, Interval::prefix(prefix)),
        ];
        edits.extend(steps.map(|step| edit(name, step)));
    }
    edits.push(edit("a", AccountEdit::AddKey { keys: entry(3), user: Some("user".to_owned()) }));
    edits.push(guard("d", 2));
    edits
}

pub fn policy_edit(rng: &mut Rng) -> PolicyEdit {
    let account = rng.pick(&["b", "c", "default"]);
    let right = rng.pick(&[Right::Read, Right::Write]);
    let prefix = rng.pick(&["a", "b", "d"]);
    match rng.below(10) {
        0..4 => edit(account, AccountEdit::Grant(right, Interval::prefix(prefix))),
        4..6 => edit(account, AccountEdit::Revoke(right, Interval::prefix(prefix))),
        6 => edit(account, AccountEdit::Quota(rng.pick(&[50_000, 1 << 20, 1 << 30]))),
        7 => PolicyEdit::Unguard(Interval::prefix("b")),
        _ => guard(rng.pick(&["b", "d"]), rng.pick(&[1, 2, 3])),
    }
}

pub fn login(rng: &mut Rng) -> Option<Login> {
    let user = rng.pick(&[ROOT, ROOT, ROOT, "user"]).to_owned();
    let generation = rng.percent(5).then_some(1);
    rng.percent(90).then_some(Login { user, generation })
}

pub fn proposal(action: Action, sent: u64) -> Command {
    Command::Propose { transaction: vec![Transaction { success: vec![action], ..Transaction::default() }], ttl: 15, sent }
}

/// `pending` is the joint write that was seen last.
pub fn command(rng: &mut Rng, pending: Option<&JointWrite>, time: u64) -> Command {
    let id = pending.map_or(1, |write| write.id);
    let digest = pending.filter(|_| rng.percent(90)).map_or(Digest::ZERO, |write| write.digest);
    match rng.below(40) {
        0..20 => Command::Auth(auth(rng)),
        20 => proposal(Action::Put(Put::new("d", value(rng))), time),
        21 => proposal(delete(keys(rng)), time),
        22 => proposal(Action::Range(Range::new(keys(rng))), time),
        23..27 => Command::Approve { id, digest },
        27 => Command::JointWrite { id },
        28 => Command::JointWrites,
        29 => Command::Revoke { id },
        30 => Command::Renew { id: rng.pick(&[id, 1, 2]), sent: time },
        31 => Command::Grant { id: 0, ttl: rng.pick(&[0, 5, 90]), sent: time },
        32 => Command::LeasesByExpiry,
        33 => Command::Policy,
        34 => Command::Rights,
        35 => Command::TimeToLive { id: rng.pick(&[id, 1, 2]), keys: false },
        _ => Command::History { key: key(rng).into(), through: rng.pick(&[u64::MAX, 300]) },
    }
}

fn auth(rng: &mut Rng) -> AuthCommand {
    let user = rng.pick(&[ROOT, ROOT, ROOT, "user", "user", ""]).to_owned();
    let role = rng.pick(&[ROOT, ROOT, "role", "role", "role", ""]).to_owned();
    let key = rng.pick(&["a", "b"]).as_bytes().into();
    let range_end = rng.pick(&["", "\0", "b"]).as_bytes().into();
    match rng.below(26) {
        0..2 => AuthCommand::Enable,
        2 => AuthCommand::Disable,
        3 => AuthCommand::Status,
        4 => AuthCommand::Users,
        5 => AuthCommand::Roles,
        6 => AuthCommand::Credentials(user),
        7..10 => AuthCommand::User(user, UserCommand::Add(key)),
        10 => AuthCommand::User(user, UserCommand::Get),
        11 => AuthCommand::User(user, UserCommand::Delete),
        12 => AuthCommand::User(user, UserCommand::SetPassword(key)),
        13..17 => AuthCommand::User(user, UserCommand::Grant(role)),
        17 => AuthCommand::User(user, UserCommand::Revoke(role)),
        18..20 => AuthCommand::Role(role, RoleCommand::Add),
        20 => AuthCommand::Role(role, RoleCommand::Get),
        21 => AuthCommand::Role(role, RoleCommand::Delete),
        22 => AuthCommand::Role(role, RoleCommand::Revoke { key, range_end }),
        _ => AuthCommand::Role(
            role,
            RoleCommand::Grant(Permission { key, range_end, read: rng.percent(80), write: rng.percent(60) }),
        ),
    }
}
