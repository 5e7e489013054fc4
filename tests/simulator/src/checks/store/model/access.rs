//! The model of accounts, users and guards (R28).
//!
//! It has no intervals. Simulated clients use only a few bounds, so a set of keys is one bit for each stretch between two of them.

use crate::genesis::ACCOUNTS;
use pbft_message::{Blob, ClientEntry, ClientId};
use pbft_services::kv::{
    AccountEdit, Action, AuthCommand, Author, Guard, Interval, KeyRange, Login, Operation, Permission, PolicyEdit, Right,
    RoleCommand, Step, Transaction, UserCommand,
};
use std::collections::{BTreeMap, BTreeSet};

/// The first key of each range that founders get.
pub const FOUNDERS_KEYS: [&str; 4] = ["a/", "b/", "c/", "shared/"];

/// The keys whose bits stand for all: the lowest, `k0` to `k9`, the key that follows each of those, and the founders' keys.
fn bits(contains: impl Fn(&[u8]) -> bool) -> u32 {
    let mut bits = 0;
    for digit in b'0'..=b'9' {
        bits = bits << 1 | u32::from(contains(&[b'k', digit]));
        bits = bits << 1 | u32::from(contains(&[b'k', digit, 0]));
    }
    for key in FOUNDERS_KEYS {
        bits = bits << 1 | u32::from(contains(key.as_bytes()));
    }
    bits << 1 | u32::from(contains(&[0]))
}

pub fn interval_bits(keys: &Interval) -> u32 {
    bits(|key| *keys.start <= *key && keys.end.as_ref().is_none_or(|end| *key < **end))
}

pub fn key_bit(key: &[u8]) -> u32 {
    bits(|other| other == key)
}

/// Keys to read and keys to write.
#[derive(Clone, Copy, Default)]
pub struct Keys {
    pub read: u32,
    pub write: u32,
    /// The written keys of a command that it may do more to than to put them without a lease.
    pub beyond_appends: u32,
}

impl Keys {
    const ALL: Self = Self { read: u32::MAX, write: u32::MAX, beyond_appends: 0 };

    fn of(keys: &KeyRange, reads: bool, writes: bool) -> Self {
        let keys = bits(|key| keys.contains(key));
        let write = if writes { keys } else { 0 };
        Self { read: if reads { keys } else { 0 }, write, beyond_appends: write }
    }

    fn of_plain_put(key: &[u8], reads: bool) -> Self {
        Self { beyond_appends: 0, ..Self::of(&KeyRange::key(key), reads, true) }
    }

    fn union(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().fold(Self::default(), |sum, keys| Self {
            read: sum.read | keys.read,
            write: sum.write | keys.write,
            beyond_appends: sum.beyond_appends | keys.beyond_appends,
        })
    }

    pub fn of_action(action: &Action) -> Self {
        match action {
            Action::Range(range) => Self::of(&range.keys, true, false),
            Action::Put(put) if put.lease == Some(0) => Self::of_plain_put(&put.key, put.previous),
            Action::Put(put) => Self::of(&KeyRange::key(&put.key), put.previous, true),
            Action::Delete { keys, previous } => Self::of(keys, *previous, true),
            _ => Self::default(),
        }
    }

    pub fn of_transactions(all: &[Transaction]) -> Self {
        let compared = all.iter().flat_map(|one| &one.conditions).map(|condition| Self::of(&condition.keys, true, false));
        Self::union(actions(all).map(Self::of_action).chain(compared))
    }

    pub fn of_operation(operation: &Operation) -> Self {
        let of_step = |step: &Step| match step.clone() {
            Step::Get { key } => Self::of(&KeyRange::key(key), true, false),
            Step::Put { key, .. } => Self::of_plain_put(&key, false),
            Step::Delete { key } => Self::of(&KeyRange::key(key), false, true),
            Step::Range { start, end, .. } => Self::of(&KeyRange { start, end }, true, false),
        };
        match operation {
            Operation::Step(step) => of_step(step),
            Operation::CompareAndSwap { key, .. } => Self::of_plain_put(key, true),
            Operation::Transaction { compare, success, failure } => {
                let compared = compare.iter().map(|compare| Self::of(&KeyRange::key(&compare.key), true, false));
                Self::union(success.iter().chain(failure).map(of_step).chain(compared))
            }
        }
    }

    pub const fn includes(self, other: Self) -> bool {
        other.read & !self.read == 0 && other.write & !self.write == 0
    }

    pub const fn with(&mut self, right: Right) -> &mut u32 {
        match right {
            Right::Read => &mut self.read,
            Right::Write => &mut self.write,
        }
    }
}

pub fn actions(all: &[Transaction]) -> impl Iterator<Item = &Action> {
    all.iter().flat_map(|one| one.success.iter().chain(&one.failure))
}

#[derive(Clone)]
pub struct Access {
    pub revision: u64,
    pub accounts: Vec<Account>,
    /// The account of each listed client, and the user to which it is bound.
    members: BTreeMap<ClientId, (usize, Option<String>)>,
    pub guards: Vec<Guard>,
    /// The guarded keys that may be created without approvals.
    pub append_only: u32,
}

#[derive(Clone, Default)]
pub struct Account {
    pub name: String,
    pub keys: Keys,
    pub may_compact: bool,
    pub quota: u64,
    pub leases: u64,
    /// The part of the register that counts against its quota.
    pub register_bytes: u64,
    pub needs_login: bool,
    /// The number of changes to its users and roles.
    pub changes: u64,
    pub users: BTreeMap<String, User>,
    roles: BTreeMap<String, BTreeMap<[Blob; 2], Keys>>,
}

#[derive(Clone)]
pub struct User {
    pub generation: u64,
    pub roles: BTreeSet<String>,
}

/// A client whose login has been accepted.
#[derive(Clone)]
pub struct Sender {
    pub account: usize,
    pub author: Author,
    pub is_root: bool,
    pub keys: Keys,
}

impl Access {
    pub fn new() -> Self {
        let default = Account { name: "default".to_owned(), keys: Keys::ALL, may_compact: true, ..Account::default() };
        Self { revision: 0, accounts: vec![default], members: BTreeMap::new(), guards: Vec::new(), append_only: 0 }
    }

    /// The first policy of a cluster whose first clients found it. Each gets one of four shares.
    pub fn of_founders(clients: &[ClientEntry], quota: u64) -> Self {
        let default = Account { name: "default".to_owned(), ..Account::default() };
        // The founders are a change of the closed policy, which is revision 1.
        let mut access = Self { revision: 2, accounts: vec![default], ..Self::new() };
        for (name, client) in ACCOUNTS.into_iter().zip(clients) {
            let own = key_bit(format!("{name}/").as_bytes()) | key_bit(b"shared/");
            let keys = Keys { read: own, write: own, beyond_appends: 0 };
            access.members.insert(client.signing_key, (access.accounts.len(), None));
            access.accounts.push(Account { name: name.to_owned(), keys, quota: quota / 4, leases: 62_500, ..Account::default() });
        }
        access
    }

    /// Whether the policy lets `signer` suspend `client`.
    pub fn may_suspend(&self, signer: ClientId, client: ClientId) -> bool {
        let (account, user) = self.member(signer);
        signer == client || (account > 0 && user.is_none() && account == self.member(client).0)
    }

    /// A client's account, and the user to which it is bound.
    pub fn member(&self, client: ClientId) -> (usize, Option<String>) {
        self.members.get(&client).cloned().unwrap_or_default()
    }

    pub fn guarded(&self) -> u32 {
        self.guards.iter().map(|guard| interval_bits(&guard.keys)).sum()
    }

    /// The sender, or `None` if its account requires a login that it lacks.
    pub fn sender(&self, client: ClientId, login: Option<&Login>) -> Option<Sender> {
        let (index, bound) = self.member(client);
        let account = &self.accounts[index];
        let author = Author { account: account.name.clone(), client, user: bound.clone(), approvers: Vec::new() };
        let mut sender = Sender { account: index, author, is_root: true, keys: account.keys };
        if account.needs_login || bound.is_some() {
            let name = bound.or(login.map(|login| login.user.clone()))?;
            let User { generation, roles } = account.users.get(&name)?;
            if login.is_some_and(|login| login.user != name || login.generation.unwrap_or(*generation) != *generation) {
                return None;
            }
            (sender.author.user, sender.is_root) = (Some(name), roles.contains("root"));
            let of_roles = Keys::union(roles.iter().filter_map(|role| account.roles.get(role)).flat_map(BTreeMap::values).copied());
            if !sender.is_root {
                sender.keys.read &= of_roles.read;
                sender.keys.write &= of_roles.write;
            }
        }
        Some(sender)
    }

    /// Whether the sender may read and write these keys without any approval.
    pub fn allows(&self, sender: &Sender, keys: Keys) -> bool {
        sender.keys.includes(keys) && (keys.beyond_appends | (keys.write & !self.append_only)) & self.guarded() == 0
    }

    /// The rights after valid edits, or `None` if the store must refuse them because a client would no longer need a login.
    pub fn edited(&self, edits: &[PolicyEdit], version: u32) -> Option<Self> {
        let mut next = Self { revision: self.revision + 1, ..self.clone() };
        edits.iter().for_each(|edit| next.edit(edit.clone()));
        if version < 4 {
            return Some(next).filter(|next| next.append_only == 0);
        }
        for (old, new) in self.accounts.iter().zip(&next.accounts) {
            for guard in &mut next.guards {
                let keys = interval_bits(&guard.keys);
                let loses_guard = old.keys.read & keys != 0 && new.keys.read & keys == 0;
                let loses_all = old.keys.read | old.keys.write != 0 && new.keys.read | new.keys.write == 0;
                guard.accounts.retain(|name| *name != old.name || !(loses_guard || loses_all));
            }
        }
        let mut sources = BTreeMap::new();
        for (client, (to, user)) in &next.members {
            let (from, earlier_user) = self.member(*client);
            let old = &self.accounts[from];
            let new = &mut next.accounts[*to];
            if user.is_some() || earlier_user.is_some() || !old.needs_login {
                continue;
            }
            if sources.get(to).is_some_and(|source| *source != from) {
                return None;
            }
            if new.needs_login {
                continue;
            }
            sources.insert(to, from);
            if new.changes > 0 || self.members.values().any(|(account, _)| account == to) {
                return None;
            }
            let Account { changes, mut users, roles, .. } = old.clone();
            users.values_mut().for_each(|user| user.generation = changes * 256 + *to as u64);
            *new = Account { needs_login: true, changes, users, roles, ..new.clone() };
        }
        Some(next)
    }

    fn edit(&mut self, edit: PolicyEdit) {
        match edit {
            PolicyEdit::Account(name, AccountEdit::Create) => self.accounts.push(Account { name, ..Account::default() }),
            PolicyEdit::Account(name, edit) => {
                let (index, account) = self.accounts.iter_mut().enumerate().find(|(_, account)| account.name == name).unwrap();
                match edit {
                    AccountEdit::AddKey { keys, user } => _ = self.members.insert(keys.signing_key, (index, user)),
                    AccountEdit::Grant(right, keys) => *account.keys.with(right) |= interval_bits(&keys),
                    AccountEdit::Revoke(right, keys) => *account.keys.with(right) &= !interval_bits(&keys),
                    AccountEdit::RevokeAll => (account.keys, account.may_compact) = (Keys::default(), false),
                    AccountEdit::Compaction(is_allowed) => account.may_compact = is_allowed,
                    AccountEdit::Quota(bytes) => account.quota = bytes,
                    AccountEdit::Leases(count) => account.leases = count,
                    other => unreachable!("no operator signs {other:?}"),
                }
            }
            PolicyEdit::Guard(guard) => self.guards.push(guard),
            PolicyEdit::AppendOnly(guard) => {
                self.append_only |= interval_bits(&guard.keys);
                self.guards.push(guard);
            }
            PolicyEdit::Unguard(keys) => {
                self.append_only &= !interval_bits(&keys);
                self.guards.retain(|guard| guard.keys != keys);
            }
            other => unreachable!("no operator signs {other:?}"),
        }
    }

    /// Applies a change of an account's users that the store has accepted.
    pub fn change_users(&mut self, index: usize, command: AuthCommand) {
        let Account { needs_login, changes, users, roles, .. } = &mut self.accounts[index];
        *changes += 1;
        let generation = *changes * 256 + index as u64;
        match command {
            AuthCommand::Enable => *needs_login = true,
            AuthCommand::Disable => {
                *needs_login = false;
                users.values_mut().for_each(|user| user.generation = generation);
            }
            AuthCommand::User(name, UserCommand::Add(_)) => _ = users.insert(name, User { generation, roles: BTreeSet::new() }),
            AuthCommand::User(name, UserCommand::Delete) => _ = users.remove(&name),
            AuthCommand::User(name, UserCommand::SetPassword(_)) => users.get_mut(&name).unwrap().generation = generation,
            AuthCommand::User(name, UserCommand::Grant(role)) => _ = users.get_mut(&name).unwrap().roles.insert(role),
            AuthCommand::User(name, UserCommand::Revoke(role)) => _ = users.get_mut(&name).unwrap().roles.remove(&role),
            AuthCommand::Role(name, RoleCommand::Add) => _ = roles.insert(name, BTreeMap::new()),
            AuthCommand::Role(name, RoleCommand::Delete) => {
                roles.remove(&name);
                users.values_mut().for_each(|user| user.roles.retain(|role| *role != name));
            }
            AuthCommand::Role(name, RoleCommand::Grant(Permission { key, range_end, read, write })) => {
                let keys = interval_bits(&Interval { start: key.clone(), end: Some(range_end.clone()) });
                let keys = Keys { read: keys * u32::from(read), write: keys * u32::from(write), beyond_appends: 0 };
                roles.get_mut(&name).unwrap().insert([key, range_end], keys);
            }
            other => unreachable!("no client sends {other:?}"),
        }
    }
}
