//! The options that name an account's clients and rights.

use crate::commands::client::read_entry;
use pbft_command::failure::Failure;
use pbft_services::kv::{AccountEdit, Interval, KeyRange, RangeEnd, Right};
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Keys {
    /// A client's card, or its public keys as printed by `pbft key show`. The client is authorised with exactly these
    /// keys, and leaves any other account. A read-only client stays read-only. May be repeated.
    #[arg(long, value_name = "FILE")]
    key: Vec<PathBuf>,
    /// Bind these clients to one of the account's etcd users. Otherwise they may act for any user, as a gateway must.
    #[arg(long, value_name = "NAME", requires = "key")]
    user: Option<String>,
}

#[derive(clap::Args)]
pub struct Rights {
    /// The right to read and watch a range: a prefix, =KEY for one key, START..END without END, or .. for all keys. May be repeated.
    #[arg(long, value_name = "RANGE", value_parser = parse_range)]
    read: Vec<Interval>,
    /// The right to put and delete in a range. It does not include reading.
    #[arg(long, value_name = "RANGE", value_parser = parse_range)]
    write: Vec<Interval>,
    /// Both rights.
    #[arg(long, value_name = "RANGE", value_parser = parse_range)]
    read_write: Vec<Interval>,
    /// The right to discard the history, which all accounts share.
    #[arg(long)]
    compact: bool,
}

impl Keys {
    pub fn edits(&self) -> Result<Vec<AccountEdit>, Failure> {
        self.key.iter().map(|file| Ok(AccountEdit::AddKey { keys: read_entry(file)?, user: self.user.clone() })).collect()
    }
}

impl Rights {
    pub fn grants(&self) -> impl Iterator<Item = AccountEdit> {
        self.ranges(AccountEdit::Grant).chain(self.compact.then_some(AccountEdit::Compaction(true)))
    }

    pub fn revocations(&self) -> impl Iterator<Item = AccountEdit> {
        self.ranges(AccountEdit::Revoke).chain(self.compact.then_some(AccountEdit::Compaction(false)))
    }

    fn ranges(&self, edit: fn(Right, Interval) -> AccountEdit) -> impl Iterator<Item = AccountEdit> {
        let rights = [(Right::Read, &self.read), (Right::Write, &self.write)].into_iter();
        rights.flat_map(move |(right, ranges)| self.read_write.iter().chain(ranges).map(move |keys| edit(right, keys.clone())))
    }
}

pub fn parse_range(text: &str) -> Result<Interval, &'static str> {
    let keys = match (text.strip_prefix('='), text.split_once("..")) {
        // An unset variable in a script must not grant everything.
        _ if text.is_empty() => return Err("it is empty: write a prefix, or .. for all keys"),
        (Some(key), _) => KeyRange::key(key),
        (None, Some((start, ""))) => KeyRange { end: RangeEnd::Last, ..KeyRange::key(start) },
        (None, Some((start, end))) => KeyRange { end: RangeEnd::before(end), ..KeyRange::key(start) },
        (None, None) if text.ends_with('*') => return Err("a range is a prefix, not a pattern: leave out the *"),
        // A guard or seal on "a/,b/" would protect neither range.
        (None, None) if text.contains(',') => {
            return Err("give each range separately. If the comma is part of the keys, write the range as START..END");
        }
        (None, None) => KeyRange::prefix(text),
    };
    Some(Interval::from(&keys)).filter(|keys| !keys.is_empty()).ok_or("it holds no key: its end must be above its start")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_a_prefix_a_key_or_two_ends_and_is_never_empty() {
        for (text, meaning) in [
            ("a/", r#"the keys that begin with "a/""#),
            ("=a..b", r#"the key "a..b""#),
            ("a..d", r#"the keys from "a" to before "d""#),
            ("a..", r#"the keys from "a" on"#),
            ("..", "all keys"),
            ("a,b..a,c", r#"the keys that begin with "a,b""#),
        ] {
            assert_eq!(parse_range(text).unwrap().to_string(), meaning);
        }
        assert_eq!(["", "=", "a..a", "b..a", "a/*", "a/,b/"].map(|text| parse_range(text).is_ok()), [false; 6]);
    }
}
