//! Lists the entries of the register that a caller may see.

use super::rows::RowKey;
use crate::kv::access::{Caller, Right};
use crate::kv::state::State;
use crate::kv::work::{Task, Work};
use crate::kv::{
    ApprovedAction, ChangedKey, JointRecord, RegisterCursor, RegisterEntry, RegisterPage, RegisterQuery, RegisterScope, StoreError,
};
use pbft_message::codec;
use serde::Serialize;

/// A page ends after this much work, which reads about a thousand rows.
const PAGE_WORK: u64 = 250_000;

/// Builds one page.
struct Reader<'a> {
    state: &'a State,
    caller: Caller<'a>,
    scope: &'a RegisterScope,
    work: &'a Work,
    /// The bytes that still fit.
    remaining: usize,
}

/// The part of an entry that goes into a page.
struct Part {
    /// `None` if the caller may see nothing of this part, or nothing fits.
    entry: Option<RegisterEntry>,
    /// The position at which the next page continues, if this one is full.
    resume_at: Option<u32>,
}

impl State {
    /// A page of the register of at most `remaining` bytes.
    pub(in crate::kv) fn register_page(
        &self,
        caller: Caller<'_>,
        query: &RegisterQuery,
        work: &Work,
        remaining: usize,
    ) -> Result<RegisterPage, StoreError> {
        let mut reader = Reader { state: self, caller, scope: &query.scope, work, remaining };
        let mut page = RegisterPage { newest: self.register_entries, ..RegisterPage::default() };
        let mut from = query.from.number.max(1);
        while let Some(number) = reader.next_number(from)?.filter(|number| *number <= query.through) {
            let position = if number == query.from.number { query.from.position } else { 0 };
            let part = reader.read(RegisterCursor { number, position })?;
            page.entries.extend(part.entry);
            from = number.saturating_add(1);
            if let Some(resume_at) = part.resume_at {
                page.next = Some(RegisterCursor { number, position: resume_at });
                break;
            }
        }
        if page.next == Some(query.from) { Err(StoreError::ResultTooLarge) } else { Ok(page) }
    }
}

impl Reader<'_> {
    /// The first entry in the scope from a number on.
    fn next_number(&self, from: u64) -> Result<Option<u64>, StoreError> {
        if from > self.state.register_entries {
            return Ok(None);
        }
        let index = |number| match self.scope {
            RegisterScope::Key(key) => RowKey::KeyIndex { key, number },
            _ => RowKey::ClusterIndex(number),
        };
        match self.scope {
            RegisterScope::All => Ok(Some(from)),
            _ => self.state.first_indexed(index(from), index(u64::MAX), self.work),
        }
    }

    fn read(&mut self, at: RegisterCursor) -> Result<Part, StoreError> {
        let unread = Part { entry: None, resume_at: Some(at.position) };
        if self.work.done() >= PAGE_WORK {
            return Ok(unread);
        }
        let mut entry: RegisterEntry = self.state.row(RowKey::Entry(at.number), self.work)?.ok_or(StoreError::Malformed)?;
        if !self.take_space(&entry)? {
            return Ok(unread);
        }
        let ApprovedAction::JointWrite(record) = &mut entry.action else { return Ok(Part { entry: Some(entry), resume_at: None }) };
        let resume_at = self.read_keys(at, &mut record.keys)?;
        let is_visible = !record.keys.is_empty() || self.took_part_in(record);
        Ok(Part { entry: is_visible.then_some(entry), resume_at })
    }

    /// Collects the readable keys of a joint write. Returns the position of the first one that is left for the next page.
    fn read_keys(&mut self, at: RegisterCursor, keys: &mut Vec<ChangedKey>) -> Result<Option<u32>, StoreError> {
        let number = at.number;
        let positions = match self.scope {
            RegisterScope::Key(key) => {
                let position: u32 = self.state.row(RowKey::KeyIndex { key, number }, self.work)?.ok_or(StoreError::Malformed)?;
                position..=position
            }
            _ => at.position..=u32::MAX,
        };
        for position in positions.clone() {
            if position > *positions.start() && self.work.done() >= PAGE_WORK {
                return Ok(Some(position));
            }
            let Some(changed) = self.state.row::<ChangedKey>(RowKey::ChangedKey { number, position }, self.work)? else { break };
            let is_readable = self.caller.check_key(Right::Read, &changed.key, self.work).is_ok();
            self.work.check()?;
            if !is_readable {
                continue;
            }
            if !self.take_space(&changed)? {
                return Ok(Some(position));
            }
            keys.push(changed);
        }
        Ok(None)
    }

    /// Whether the caller has all rights of the account that proposed a joint write, or of one that approved it.
    fn took_part_in(&self, record: &JointRecord) -> bool {
        let account = &self.caller.account.name;
        self.caller.is_root() && (record.author.account == *account || record.author.approvers.contains(account))
    }

    /// Reserves space for an item, and returns whether it fits.
    fn take_space(&mut self, item: &impl Serialize) -> Result<bool, StoreError> {
        let bytes = codec::encoded_size(item);
        let fits = bytes < self.remaining;
        if fits {
            self.remaining = self.remaining.saturating_sub(bytes);
            self.work.pay(Task::Return(bytes))?;
        }
        Ok(fits)
    }
}
