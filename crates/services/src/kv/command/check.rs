//! The checks of a command that do not depend on the store's contents.

use super::{
    Action, Command, ImportPage, KeyRange, MAX_IMPORTED_REVISION, Operand, RegisterQuery, RegisterScope, StoreError, Transaction,
};
use crate::kv::limits::Limits;
use crate::kv::refusal::Refusal;
use crate::kv::{Entry, RangeEnd};
use std::collections::BTreeSet;

/// The maximum number of conditions and actions in a transaction, with those nested in it.
const MAX_TRANSACTION_PARTS: usize = 1 << 15;

impl Command {
    pub(in crate::kv) fn check(&self, limits: &Limits) -> Result<(), StoreError> {
        match self {
            Self::Action(action) => check_action(action, limits),
            Self::Transaction(all) | Self::Propose { transaction: all, .. } => check_transactions(all, limits),
            Self::History { key, .. } | Self::TimedHistory { key, .. } => check_key(key, limits),
            Self::Register(RegisterQuery { scope: RegisterScope::Key(key), .. }) => check_key(key, limits),
            Self::Import(page) => check_import(page, limits),
            Self::Reseal(reseal) => check_action(&reseal.as_put(), limits),
            Self::Purge(purge) => check_keys(&purge.keys, limits),
            Self::PurgedHistory { key, .. } => check_key(key, limits),
            _ => Ok(()),
        }
    }
}

fn check_import(page: &ImportPage, limits: &Limits) -> Result<(), StoreError> {
    Refusal::ImportKeys.check(page.keys().count(), MAX_TRANSACTION_PARTS)?;
    page.keys().try_for_each(|key| check_key(key, limits))?;
    page.entries.iter().try_for_each(|entry| check_value(&entry.value, limits))?;
    let is_possible = |entry: &Entry| {
        (1..=entry.mod_revision).contains(&entry.create_revision) && (1..=MAX_IMPORTED_REVISION).contains(&entry.version)
    };
    let is_valid = page.highest_revision() <= MAX_IMPORTED_REVISION && page.entries.iter().all(is_possible);
    if is_valid { Ok(()) } else { Err(StoreError::InvalidRevision) }
}

fn check_transactions(all: &[Transaction], limits: &Limits) -> Result<(), StoreError> {
    let parts = all.iter().map(|one| one.conditions.len().saturating_add(one.actions().count())).sum();
    Refusal::TransactionParts.check(parts, MAX_TRANSACTION_PARTS)?;
    let mut used = BTreeSet::new();
    for (index, transaction) in all.iter().enumerate() {
        for condition in &transaction.conditions {
            check_keys(&condition.keys, limits)?;
            if let Operand::Value(value) = &condition.operand {
                check_value(value, limits)?;
            }
        }
        for action in transaction.actions() {
            match action {
                Action::Nested(nested)
                    if (index.saturating_add(1)..all.len()).contains(&(*nested as usize)) && used.insert(nested) => {}
                action => check_action(action, limits)?,
            }
        }
    }
    if used.len().saturating_add(1) == all.len() { Ok(()) } else { Err(StoreError::Malformed) }
}

fn check_action(action: &Action, limits: &Limits) -> Result<(), StoreError> {
    match action {
        Action::Range(range) => check_keys(&range.keys, limits),
        Action::Delete { keys, .. } => check_keys(keys, limits),
        Action::Put(put) => {
            check_key(&put.key, limits)?;
            put.value.iter().try_for_each(|value| check_value(value, limits))
        }
        Action::Nested(_) => Err(StoreError::Malformed),
    }
}

/// A bound may be one byte longer than a key, so that a range can start or end just after the longest key.
fn check_keys(keys: &KeyRange, limits: &Limits) -> Result<(), StoreError> {
    let end = match &keys.end {
        RangeEnd::Start if keys.start.is_empty() => return Err(StoreError::EmptyKey),
        RangeEnd::Before(end) => end.len(),
        _ => 0,
    };
    check_key_size(keys.start.len().max(end).saturating_sub(1), limits)
}

fn check_key(key: &[u8], limits: &Limits) -> Result<(), StoreError> {
    if key.is_empty() { Err(StoreError::EmptyKey) } else { check_key_size(key.len(), limits) }
}

fn check_key_size(bytes: usize, limits: &Limits) -> Result<(), StoreError> {
    Ok(Refusal::KeyLength.check(bytes, limits.key_bytes)?)
}

fn check_value(value: &[u8], limits: &Limits) -> Result<(), StoreError> {
    Ok(Refusal::ValueLength.check(value.len(), limits.command_value_bytes)?)
}
