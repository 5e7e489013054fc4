//! The options that name an account's clients and rights.

use crate::commands::client::read_entry;
use crate::commands::range_argument::parse_range;
use pbft_os::command::failure::Failure;
use pbft_services::kv::{AccountEdit, Interval, Right};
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
    /// The right to read and watch a range: PREFIX/, =KEY for one key, START..END without END, or .. for all keys. May be repeated.
    #[arg(long, value_name = "RANGE")]
    read: Vec<String>,
    /// The right to put and delete in a range. It does not include reading.
    #[arg(long, value_name = "RANGE")]
    write: Vec<String>,
    /// Both rights.
    #[arg(long, value_name = "RANGE")]
    read_write: Vec<String>,
    /// Take each RANGE as a prefix, even without a final slash.
    #[arg(long)]
    prefix: bool,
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
    pub fn grants(&self) -> Result<Vec<AccountEdit>, Failure> {
        let mut edits = self.ranges(AccountEdit::Grant)?;
        edits.extend(self.compact.then_some(AccountEdit::Compaction(true)));
        Ok(edits)
    }

    pub fn revocations(&self) -> Result<Vec<AccountEdit>, Failure> {
        let mut edits = self.ranges(AccountEdit::Revoke)?;
        edits.extend(self.compact.then_some(AccountEdit::Compaction(false)));
        Ok(edits)
    }

    fn ranges(&self, edit: fn(Right, Interval) -> AccountEdit) -> Result<Vec<AccountEdit>, Failure> {
        let mut edits = Vec::new();
        for (right, ranges) in [(Right::Read, &self.read), (Right::Write, &self.write)] {
            for range in self.read_write.iter().chain(ranges) {
                edits.push(edit(right, parse_range(range, self.prefix)?));
            }
        }
        Ok(edits)
    }
}
