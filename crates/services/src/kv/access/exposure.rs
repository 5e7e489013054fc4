//! Finds the accounts whose rights endanger everyone's data.

use super::key_set::KeySet;
use super::policy::{Account, DEFAULT_ACCOUNT, Policy};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A right that is wider than organisations who do not trust each other should give.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Exposure {
    /// The account may write every key.
    WritesAll,
    /// It may write all keys apart from some ranges.
    WritesMost,
    /// The default account, which every unlisted client is in, may write keys that another account uses.
    WritesOthers,
    /// The default account may read all keys, or all apart from some ranges.
    ReadsMost,
    /// The default account may discard the history.
    Compacts,
}

impl fmt::Display for Exposure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::WritesAll => "may write every key",
            Self::WritesMost => "may write every key outside some ranges",
            Self::WritesOthers => "may write keys that other accounts use",
            Self::ReadsMost => "may read all or nearly all keys",
            Self::Compacts => "may compact, which discards the history of all accounts",
        })
    }
}

impl Policy {
    /// The most serious way in which one of the policy's accounts endangers the others.
    pub fn exposure_of(&self, account: &Account) -> Option<Exposure> {
        if account.write.open_ends() == 2 {
            return Some(if account.write.intervals().len() == 1 { Exposure::WritesAll } else { Exposure::WritesMost });
        }
        if account.name != DEFAULT_ACCOUNT {
            return None;
        }
        let may_write = |keys: &KeySet| keys.intervals().iter().any(|keys| account.write.overlaps(keys));
        if account.write.open_ends() > 0 {
            Some(Exposure::WritesMost)
        } else if self.accounts.iter().skip(1).any(|other| may_write(&other.write)) {
            Some(Exposure::WritesOthers)
        } else if account.read.open_ends() > 0 {
            Some(Exposure::ReadsMost)
        } else {
            account.may_compact.then_some(Exposure::Compacts)
        }
    }
}
