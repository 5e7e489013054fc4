//! The arguments that select a key or a range of keys, as etcdctl spells them.

use super::input::bytes;
use pbft_os::command::failure::Failure;
use pbft_services::kv::{KeyRange, RangeEnd};

/// A key or a range of keys.
#[derive(clap::Args)]
pub struct Keys {
    /// The key, the first key of a range, or a prefix.
    key: String,
    /// Select the keys from KEY up to, but not including, this one.
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    end: Option<String>,
    /// Select all keys that begin with KEY.
    #[arg(long, conflicts_with = "from_key")]
    prefix: bool,
    /// Select KEY and all keys after it.
    #[arg(long)]
    from_key: bool,
    /// Decode KEY and END from base64.
    #[arg(long)]
    key_base64: bool,
}

impl Keys {
    /// Whether a range was selected, and not one key.
    pub const fn is_range(&self) -> bool {
        self.end.is_some() || self.prefix || self.from_key
    }

    /// KEY, if it was given alone and as text.
    pub fn lone_text(&self) -> Option<&str> {
        (!self.is_range() && !self.key_base64).then_some(&self.key)
    }

    /// Whether KEY or END is empty, as an unset shell variable makes it.
    pub fn has_empty_bound(&self) -> bool {
        self.key.is_empty() || self.end.as_ref().is_some_and(String::is_empty)
    }

    pub fn range(&self) -> Result<KeyRange, Failure> {
        let start = bytes("KEY", &self.key, self.key_base64)?;
        let end = match &self.end {
            Some(end) if !end.is_empty() => RangeEnd::before(bytes("END", end, self.key_base64)?),
            _ if self.prefix && !start.is_empty() => RangeEnd::Prefix,
            _ if self.prefix || self.from_key => RangeEnd::Last,
            _ => RangeEnd::Start,
        };
        // No key is empty, so the lowest is a zero byte.
        let start = if start.is_empty() && end != RangeEnd::Start { vec![0] } else { start };
        Ok(KeyRange { start: start.into(), end })
    }
}
