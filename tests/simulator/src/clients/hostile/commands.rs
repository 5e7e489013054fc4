//! Random commands and logins of a client that knows the whole state, as a lying replica could tell it.

use crate::checks::store::Model;
use crate::checks::store::access::{Access, FOUNDERS_KEYS};
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{Blob, ClientId};
use pbft_services::kv::{
    Action, AuthCommand, Command, Condition, KeyRange, LeaseId, Login, Operand, Permission, Put, Range, RangeEnd, RegisterCursor,
    RegisterQuery, RegisterScope, Relation, RoleCommand, Transaction, UserCommand,
};

const USERS: [&str; 2] = ["root", "user"];
const ROLES: [&str; 2] = ["one", "two"];

/// Draws a login that may be missing, of an unknown user, or with the generation of another time or account.
pub fn draw_login(rng: &mut Rng, access: &Access, client: ClientId) -> Option<Login> {
    let user = if rng.percent(4) { "stranger" } else { rng.pick(&USERS) };
    let account = if rng.percent(8) { rng.index(access.accounts.len()) } else { access.member(client).0 };
    let generation = access.accounts[account].users.get(user).map(|user| user.generation).filter(|_| rng.percent(70));
    rng.percent(92).then(|| Login { user: user.to_owned(), generation })
}

/// Draws one command, or several that belong together.
pub fn draw(rng: &mut Rng, model: &Model, client: ClientId, clock: u64) -> Vec<Command> {
    let (proposal, digest) = draw_pending(rng, model);
    let (account, id) = (model.access.member(client).0, if rng.percent(12) { proposal } else { rng.between(1, 4) });
    vec![match rng.below(43) {
        0..10 => Command::Action(action(rng, id)),
        10..14 => Command::Transaction(transaction(rng, |rng| action(rng, id))),
        14 => Command::Compact { revision: (model.floor().compacted + rng.between(1, 5)).min(model.revision()) },
        15..18 => Command::Grant { id, ttl: rng.between(2, 3), sent: clock },
        18 => Command::Renew { id, sent: clock },
        19..21 => Command::Revoke { id },
        21 => Command::TimeToLive { id, keys: rng.percent(70) },
        22 => Command::Leases,
        23 if model.version() >= 4 => Command::TimedHistory { key: key(rng), through: u64::MAX },
        23..25 => Command::History { key: key(rng), through: u64::MAX },
        25..30 => Command::Propose { transaction: transaction(rng, joint_action), ttl: 3, sent: clock },
        30..33 if let withdrawals @ 1.. = model.withdrawals_of(account, proposal) => {
            Command::ApproveAgain { id: proposal, digest, withdrawals }
        }
        30..34 => Command::Approve { id: proposal, digest: if rng.percent(90) { digest } else { Digest::ZERO } },
        34 if rng.percent(30) => Command::JointWrites,
        34 => Command::JointWrite { id: proposal },
        35 if account > 0 && !model.access.accounts[account].needs_login => return enable_users(rng),
        36..39 if model.version() >= 5 => Command::Register(register_query(rng, model)),
        _ => Command::Auth(auth(rng)),
    }]
}

/// Draws a proposal or an approval.
pub fn draw_joint_command(rng: &mut Rng, model: &Model, clock: u64) -> Command {
    let (id, digest) = draw_pending(rng, model);
    if rng.percent(50) {
        return Command::Approve { id, digest };
    }
    Command::Propose { transaction: transaction(rng, joint_action), ttl: 3, sent: clock }
}

/// The id and digest of a pending joint write, if there is one.
fn draw_pending(rng: &mut Rng, model: &Model) -> (LeaseId, Digest) {
    let pending: Vec<(LeaseId, Digest)> = model.proposals.iter().map(|(id, proposal)| (*id, proposal.digest)).collect();
    rng.choose(&pending).copied().unwrap_or((1, Digest::ZERO))
}

fn register_query(rng: &mut Rng, model: &Model) -> RegisterQuery {
    let scope = match rng.below(4) {
        0 => RegisterScope::Cluster,
        1 => RegisterScope::Key(numbered(rng.between(3, 5))),
        _ => RegisterScope::All,
    };
    let number = rng.below(model.register_len() + 2);
    RegisterQuery { scope, from: RegisterCursor { number, position: 0 }, through: number + rng.below(12) }
}

fn numbered(number: u64) -> Blob {
    format!("k{number}").into_bytes().into()
}

fn key(rng: &mut Rng) -> Blob {
    if rng.percent(5) { rng.pick(&FOUNDERS_KEYS).as_bytes().into() } else { numbered(rng.below(8)) }
}

pub fn keys(rng: &mut Rng) -> KeyRange {
    let start = rng.below(8);
    let end = match rng.below(8) {
        0..3 => RangeEnd::Start,
        3 => RangeEnd::Prefix,
        4 => RangeEnd::Last,
        _ => RangeEnd::Before(numbered(rng.between(start + 1, (start + 3).min(9)))),
    };
    KeyRange { start: numbered(start), end }
}

fn action(rng: &mut Rng, lease: LeaseId) -> Action {
    let put = Put::new(key(rng), "v".repeat(rng.index(100)));
    match rng.below(7) {
        0 => Action::Range(Range::new(keys(rng))),
        1 => Action::Delete { keys: keys(rng), previous: rng.percent(40) },
        _ => Action::Put(Put { lease: rng.pick(&[Some(0), Some(lease), Some(lease), None]), previous: rng.percent(25), ..put }),
    }
}

fn joint_action(rng: &mut Rng) -> Action {
    let put = Put::new(numbered(rng.between(3, 5)), "j".repeat(rng.index(200)));
    match rng.below(10) {
        0 => Action::Delete { keys: keys(rng), previous: false },
        1 => Action::Delete { keys: KeyRange::key(&put.key), previous: false },
        _ => Action::Put(put),
    }
}

/// A transaction with a nested one, in which only one action runs.
fn transaction(rng: &mut Rng, action: impl Fn(&mut Rng) -> Action) -> Vec<Transaction> {
    let condition = Condition { keys: keys(rng), relation: Relation::Greater, operand: Operand::Version(0) };
    let conditions = rng.percent(50).then_some(condition).into_iter().collect();
    let outer = Transaction { conditions, success: vec![Action::Nested(1)], failure: vec![action(rng)] };
    vec![outer, Transaction { success: vec![action(rng)], ..Transaction::default() }]
}

fn permission(rng: &mut Rng) -> RoleCommand {
    let (start, (read, write)) = (rng.below(6), rng.pick(&[(true, true), (true, true), (true, false), (false, true)]));
    RoleCommand::Grant(Permission { key: numbered(start), range_end: numbered(start + rng.between(1, 4)), read, write })
}

fn auth(rng: &mut Rng) -> AuthCommand {
    let (user, role) = (rng.pick(&USERS).to_owned(), rng.pick(&ROLES).to_owned());
    match rng.below(20) {
        0 => AuthCommand::Disable,
        1 => AuthCommand::Credentials(user),
        2 => AuthCommand::User(user, UserCommand::Get),
        3 => AuthCommand::User(user, UserCommand::Delete),
        4..7 => AuthCommand::User(user, UserCommand::Add(Blob::default())),
        7..9 => AuthCommand::User(user, UserCommand::SetPassword(Blob::default())),
        9 => AuthCommand::User(user, UserCommand::Revoke(role)),
        10..13 => AuthCommand::User(user, UserCommand::Grant(role)),
        13 => AuthCommand::Role(role, RoleCommand::Delete),
        14..17 => AuthCommand::Role(role, RoleCommand::Add),
        _ => AuthCommand::Role(role, permission(rng)),
    }
}

fn enable_users(rng: &mut Rng) -> Vec<Command> {
    let grant = |user: &str, role: &str| AuthCommand::User(user.to_owned(), UserCommand::Grant(role.to_owned()));
    let mut commands = USERS.map(|user| AuthCommand::User(user.to_owned(), UserCommand::Add(Blob::default()))).to_vec();
    for role in ROLES {
        commands.extend([RoleCommand::Add, permission(rng)].map(|command| AuthCommand::Role(role.to_owned(), command)));
        commands.push(grant("user", role));
    }
    commands.into_iter().chain([grant("root", "root"), AuthCommand::Enable]).map(Command::Auth).collect()
}
