//! Answers a program's `get` and `range` from any kind of state.

use crate::lines::{MAX_TEXT_BYTES, Question, Range, ToProgram};
use pbft_chunkmap::Error;
use pbft_services::kv::{Interval, KeyValueStore};
use std::collections::BTreeMap;

/// A program's state: an ordered map of text.
pub(crate) trait Entries {
    fn value(&self, key: &str) -> Result<Option<String>, Error>;

    /// Offers the entries from `from` to just before `to`, until `take` refuses one.
    fn walk(&self, from: &str, to: Option<&str>, take: &mut dyn FnMut(String, String) -> bool) -> Result<(), Error>;

    /// Announces that the values of these keys will be read.
    fn prefetch(&self, _keys: &[String]) {}

    /// The answer to a question. It has at least one entry if there is any, and otherwise keeps to the limits.
    fn answer(&self, question: &Question, max_range_entries: usize) -> Result<ToProgram, Error> {
        match question {
            Question::Get(keys) => self.values(keys),
            Question::Range(range) => self.range(range, max_range_entries),
        }
    }

    fn values(&self, keys: &[String]) -> Result<ToProgram, Error> {
        self.prefetch(keys);
        let mut values = Vec::with_capacity(keys.len());
        let mut bytes = 0_usize;
        for key in keys {
            let value = self.value(key)?;
            bytes = bytes.saturating_add(value.as_ref().map_or(0, String::len));
            if bytes > MAX_TEXT_BYTES && !values.is_empty() {
                break;
            }
            values.push(value);
        }
        Ok(ToProgram::Values(values))
    }

    fn range(&self, range: &Range, max_entries: usize) -> Result<ToProgram, Error> {
        let limit = usize::try_from(range.limit).unwrap_or(usize::MAX).min(max_entries);
        let mut entries = Vec::new();
        let mut bytes = 0_usize;
        let mut more = false;
        self.walk(&range.from, range.to.as_deref(), &mut |key, value| {
            bytes = bytes.saturating_add(key.len()).saturating_add(value.len());
            more = (entries.len() >= limit || bytes > MAX_TEXT_BYTES) && !entries.is_empty();
            if !more {
                entries.push((key, value));
            }
            !more
        })?;
        Ok(ToProgram::Entries { entries, more })
    }

    /// All keys and values, in order. They must fit in memory.
    fn all(&self) -> Result<Vec<(String, String)>, Error> {
        let mut entries = Vec::new();
        self.walk("", None, &mut |key, value| {
            entries.push((key, value));
            true
        })?;
        Ok(entries)
    }
}

/// A store as it was at a revision that is still readable. The store itself records a failure of its disk.
pub(crate) struct StoreAt<'a> {
    pub store: &'a KeyValueStore,
    pub revision: u64,
}

impl Entries for StoreAt<'_> {
    fn value(&self, key: &str) -> Result<Option<String>, Error> {
        Ok(self.store.value_at(key.as_bytes(), self.revision).map(String::from_utf8_lossy_owned))
    }

    fn prefetch(&self, keys: &[String]) {
        self.store.prefetch_keys(keys.iter().map(String::as_bytes));
    }

    fn walk(&self, from: &str, to: Option<&str>, take: &mut dyn FnMut(String, String) -> bool) -> Result<(), Error> {
        let keys = Interval { start: from.as_bytes().into(), end: to.map(|to| to.as_bytes().into()) };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        self.store.walk_at(keys, self.revision, |key, value| take(text(key), text(value)));
        Ok(())
    }
}

impl Entries for BTreeMap<String, String> {
    fn value(&self, key: &str) -> Result<Option<String>, Error> {
        Ok(self.get(key).cloned())
    }

    fn walk(&self, from: &str, to: Option<&str>, take: &mut dyn FnMut(String, String) -> bool) -> Result<(), Error> {
        for (key, value) in Self::range(self, from.to_owned()..) {
            if to.is_some_and(|to| key.as_str() >= to) || !take(key.clone(), value.clone()) {
                break;
            }
        }
        Ok(())
    }
}
