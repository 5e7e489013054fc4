//! The sender of a command, and the checks of its rights on keys.

use super::key_set::{Interval, KeySet};
use super::policy::{Account, AccountId, Right};
use super::sealed::{SealedFormat, SealedRanges};
use super::users::Users;
use super::writer::Writer;
use crate::kv::bounds::FIRST_RESERVED_KEY;
use crate::kv::program::{Audience, Origin};
use crate::kv::work::{Task, Work};
use crate::kv::{
    Action, AuthCommand, Compare, Condition, Denial, Expected, Login, Operand, Operation, Put, ROOT, RangeEnd, RoleCommand, Step,
    Target, Transaction, UserCommand,
};
use pbft_message::{Blob, ClientId};
use std::collections::BTreeSet;

/// A client with its account and user. A check fails if it exceeds its `work`, so test the work before reporting a denial.
#[derive(Clone, Copy)]
pub(in crate::kv) struct Caller<'a> {
    pub client: ClientId,
    pub id: AccountId,
    pub account: &'a Account,
    pub users: &'a Users,
    /// Before [`log_in`](Self::log_in), the user to which the key is bound.
    pub user: Option<&'a str>,
    /// The user's roles, or `None` if the caller has all of the account's rights.
    pub(super) roles: Option<&'a BTreeSet<String>>,
    /// The keys that it may not write directly.
    pub guarded: &'a KeySet,
    /// The guarded keys that it may create. The store checks after the evaluation that they are new.
    pub(super) append_only: &'a KeySet,
    pub sealed: &'a SealedRanges,
    /// The newest format in which it may write sealed values.
    pub sealed_format: SealedFormat,
    /// Whether the store is a program's, whose reserved keys have readers of their own.
    pub has_reserved_keys: bool,
}

impl<'a> Caller<'a> {
    /// Narrows the account's rights to those of the key's user, or of the user that a gateway names.
    pub fn log_in(self, login: Option<&'a Login>) -> Result<Self, Denial> {
        // The operators bound the key, so the binding must hold before the account enables its users too.
        if !self.users.is_enabled && self.user.is_none() {
            return Ok(self);
        }
        let name = login.map(|login| login.user.as_str()).or(self.user).ok_or(Denial::NoLogin)?;
        let user = self.users.user(name);
        if login.and_then(|login| login.generation).is_some_and(|given| user.is_none_or(|user| user.generation != given)) {
            return Err(Denial::StaleLogin);
        }
        let roles = &user.filter(|_| self.user.is_none_or(|bound| bound == name)).ok_or(Denial::User)?.roles;
        Ok(Self { user: Some(name), roles: Some(roles).filter(|roles| !roles.contains(ROOT)), ..self })
    }

    /// Whether it has all of the account's rights.
    pub const fn is_root(&self) -> bool {
        self.roles.is_none()
    }

    pub const fn check_root(&self) -> Result<(), Denial> {
        if self.is_root() { Ok(()) } else { Err(Denial::User) }
    }

    pub fn writer(&self) -> Writer {
        Writer { account: self.id, client: self.client, user: self.user.map(str::to_owned), approvers: Vec::new() }
    }

    /// The keys that both the account and the user may read.
    pub fn readable(&self) -> KeySet {
        let of_user = || self.role_keys(Right::Read).flat_map(KeySet::intervals).cloned().collect();
        if self.is_root() { self.account.read.clone() } else { self.account.read.intersection(&of_user()) }
    }

    /// The number of intervals that the user's roles may read.
    pub fn readable_intervals(&self) -> usize {
        self.role_keys(Right::Read).map(|keys| keys.intervals().len()).sum()
    }

    /// Checks a right on one key, whether or not that is guarded.
    pub fn check_key(&self, right: Right, key: &[u8], work: &Work) -> Result<(), Denial> {
        if !self.has_reserved_keys {
            return self.check_plain_key(right, key, work);
        }
        let reader = Origin { account: self.id, client: self.client, user: self.user.filter(|_| !self.is_root()) };
        match Audience::of(key) {
            Audience::ReadersOf(key) => self.check_plain_key(right, key, work),
            Audience::ReadersOfAll(Some(caller)) if reader.owns(&caller) => Ok(()),
            Audience::ReadersOfAll(_) => self.check_interval(right, &Interval::prefix(""), work),
        }
    }

    fn check_plain_key(&self, right: Right, key: &[u8], work: &Work) -> Result<(), Denial> {
        self.account.keys_with(right).around(key).ok_or(Denial::Account)?;
        if self.is_root() { Ok(()) } else { self.granted_around(right, key, work).map(drop) }
    }

    /// Checks a right on one key, and returns a later key before which the right holds too, or `None` if it holds for all.
    pub fn end_of_right(&self, right: Right, key: &[u8], work: &Work) -> Result<Option<&'a Blob>, Denial> {
        let of_account = self.account.keys_with(right).around(key).ok_or(Denial::Account)?;
        let of_user = if self.is_root() { of_account } else { self.granted_around(right, key, work)? };
        Ok(of_account.end.iter().chain(&of_user.end).min())
    }

    /// Checks that the caller may write one key without approvals.
    pub fn check_write(&self, key: &[u8], work: &Work) -> Result<(), Denial> {
        self.check(Right::Write, key, &RangeEnd::Start, work)
    }

    /// Checks every branch, so that a refusal reveals nothing about the store's contents.
    pub fn check_transactions(&self, all: &[Transaction], work: &Work) -> Result<(), Denial> {
        all.iter().try_for_each(|one| {
            one.conditions.iter().try_for_each(|condition| self.check_condition(condition, work))?;
            one.actions().try_for_each(|action| self.check_action(action, work))
        })
    }

    fn check_condition(&self, Condition { keys, operand, .. }: &Condition, work: &Work) -> Result<(), Denial> {
        self.check(Right::Read, &keys.start, &keys.end, work)?;
        if matches!(operand, Operand::Value(_)) { self.sealed.check_comparison(|| keys.into()) } else { Ok(()) }
    }

    pub fn check_action(&self, action: &Action, work: &Work) -> Result<(), Denial> {
        let (start, end, returns_previous) = match action {
            Action::Range(range) => return self.check(Right::Read, &range.keys.start, &range.keys.end, work),
            Action::Put(put) => (&put.key, &RangeEnd::Start, put.previous),
            Action::Delete { keys, previous } => (&keys.start, &keys.end, *previous),
            Action::Nested(_) => return Ok(()),
        };
        // The end of a lease could not remove an appended key.
        if matches!(action, Action::Put(put) if put.lease == Some(0)) && self.append_only.contains(start) {
            self.check_key(Right::Write, start, work)?;
        } else {
            self.check(Right::Write, start, end, work)?;
        }
        if let Action::Put(Put { key, value: Some(value), .. }) = action {
            self.sealed.check_value(key, value, self.sealed_format)?;
        }
        if returns_previous { self.check(Right::Read, start, end, work) } else { Ok(()) }
    }

    pub fn check_operation(&self, operation: &Operation, work: &Work) -> Result<(), Denial> {
        let check_one = |right: Right, key: &[u8]| self.check(right, key, &RangeEnd::Start, work);
        let check_put = |key: &[u8], value: &[u8]| {
            if self.append_only.contains(key) {
                self.check_key(Right::Write, key, work)?;
            } else {
                check_one(Right::Write, key)?;
            }
            self.sealed.check_value(key, value, self.sealed_format)
        };
        let check_compare = |key: &[u8], is_of_value: bool| {
            check_one(Right::Read, key)?;
            if is_of_value { self.sealed.check_comparison(|| Interval::new(key, &RangeEnd::Start)) } else { Ok(()) }
        };
        let check_step = |step: &Step| match step {
            Step::Put { key, value } => check_put(key, value),
            Step::Delete { key } => check_one(Right::Write, key),
            Step::Get { key } => check_one(Right::Read, key),
            Step::Range { start, end, .. } => self.check(Right::Read, start, end, work),
        };
        match operation {
            Operation::Step(step) => check_step(step),
            Operation::CompareAndSwap { key, expected, value } => {
                check_compare(key, matches!(expected, Expected::Value(_)))?;
                check_put(key, value)
            }
            Operation::Transaction { compare, success, failure } => {
                compare
                    .iter()
                    .try_for_each(|Compare { key, target, .. }| check_compare(key, matches!(target, Target::Value(_))))?;
                success.iter().chain(failure).try_for_each(check_step)
            }
        }
    }

    /// A user may read itself and its roles. All else needs the role root.
    pub fn check_auth(&self, command: &AuthCommand) -> Result<(), Denial> {
        match command {
            AuthCommand::User(name, UserCommand::Get) if self.user == Some(name) => Ok(()),
            AuthCommand::Role(name, RoleCommand::Get) if self.roles.is_some_and(|roles| roles.contains(name)) => Ok(()),
            _ => self.check_root(),
        }
    }

    fn check(&self, right: Right, start: &[u8], end: &RangeEnd, work: &Work) -> Result<(), Denial> {
        // Most commands name one key, which needs no interval to be built.
        let is_guarded = if *end == RangeEnd::Start && !start.is_empty() {
            self.check_key(right, start, work)?;
            self.guarded.around(start).is_some()
        } else {
            let is_reserved = self.has_reserved_keys && start >= FIRST_RESERVED_KEY;
            let keys = if is_reserved { Interval::prefix("") } else { Interval::new(start, end) };
            self.check_interval(right, &keys, work)?;
            self.guarded.overlaps(&keys)
        };
        if is_guarded && right == Right::Write { Err(Denial::Guarded) } else { Ok(()) }
    }

    fn check_interval(&self, right: Right, keys: &Interval, work: &Work) -> Result<(), Denial> {
        if !self.account.keys_with(right).covers(keys) {
            return Err(Denial::Account);
        }
        // Several roles may cover the interval together.
        let mut unchecked = (!self.is_root()).then_some(&keys.start);
        while let Some(key) = unchecked {
            unchecked = self.granted_around(right, key, work)?.end.as_ref().filter(|end| !keys.ends_by(end));
        }
        Ok(())
    }

    /// An interval of one of the user's roles that holds `key`.
    fn granted_around(&self, right: Right, key: &[u8], work: &Work) -> Result<&'a Interval, Denial> {
        let mut affordable = self.role_keys(right).take_while(|_| work.afford(Task::SearchRole(key.len())));
        affordable.find_map(|keys| keys.around(key)).ok_or(Denial::User)
    }

    fn role_keys(&self, right: Right) -> impl Iterator<Item = &'a KeySet> {
        self.roles.into_iter().flatten().filter_map(move |role| self.users.keys_of(role, right))
    }
}
