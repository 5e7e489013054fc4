//! The query and the results of the register, the store's permanent record of what was approved (R37).

use super::Author;
use crate::kv::PolicyEdit;
use pbft_crypto::Digest;
use pbft_message::{Blob, Change, ClientId};
use serde::{Deserialize, Serialize};

/// Asks for a page of the register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterQuery {
    /// The kind of entries.
    pub scope: RegisterScope,
    /// The place at which the page starts.
    pub from: RegisterCursor,
    /// The number of the last entry to list.
    pub through: u64,
}

/// A kind of entries in the register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RegisterScope {
    /// All entries that the sender may see.
    All,
    /// The changes of the policy and the configuration. Every client and operator may read them.
    Cluster,
    /// The joint writes that changed this key, without their other keys.
    Key(Blob),
}

/// A place in the register. The default is its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterCursor {
    /// The number of an entry.
    pub number: u64,
    /// The position among the keys that this entry changed, from 0.
    pub position: u32,
}

/// A part of the register.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegisterPage {
    /// The entries, oldest first. If the keys of the last do not fit, the next page repeats that entry with further keys.
    pub entries: Vec<RegisterEntry>,
    /// The start of the next page, if there is one.
    pub next: Option<RegisterCursor>,
    /// The number of the register's newest entry, whether or not the sender may see it.
    pub newest: u64,
}

/// One approved action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegisterEntry {
    /// Its number. The first entry has 1.
    pub number: u64,
    /// The agreed time, in microseconds since 1970.
    pub time: u64,
    /// The store's revision after the action.
    pub revision: u64,
    /// The action.
    pub action: ApprovedAction,
}

/// An action that needed approvals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ApprovedAction {
    /// A joint write has run.
    JointWrite(JointRecord),
    /// The policy has changed.
    Policy(PolicyRecord),
    /// The members, parameters, versions or quota have changed.
    Configuration(ConfigurationRecord),
}

/// A joint write that has run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JointRecord {
    /// The digest that its approvers named.
    pub digest: Digest,
    /// The proposer, and the accounts that approved.
    pub author: Author,
    /// The key that approved for each of those accounts.
    pub approving_keys: Vec<ClientId>,
    /// Whether its conditions held.
    pub succeeded: bool,
    /// The keys that it changed, as far as the reader may read them.
    pub keys: Vec<ChangedKey>,
}

/// The effect of a joint write on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangedKey {
    /// The key.
    pub key: Blob,
    /// The version that it replaced or deleted, or `None` if it created the key.
    pub replaced: Option<RecordedVersion>,
    /// The version that it wrote, or `None` for a deletion.
    pub written: Option<RecordedVersion>,
    /// The writer of the replaced version, if that is known.
    pub replaced_author: Option<Author>,
    /// The agreed time of the replaced version, if that is known.
    pub replaced_time: Option<u64>,
}

/// A version of a key, with a digest in place of its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordedVersion {
    /// The revision that created the key.
    pub create_revision: u64,
    /// The revision that wrote this version.
    pub mod_revision: u64,
    /// The number of puts since the key was created.
    pub version: u64,
    /// The plain SHA-256 of the value.
    pub sha256: Digest,
}

/// A change of the policy that took effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PolicyRecord {
    /// The digest that the operators signed, which is the proposal's id.
    pub digest: Digest,
    /// The policy's new revision.
    pub revision: u64,
    /// The client or operator that submitted it.
    pub submitter: ClientId,
    /// The operators that signed it.
    pub approvers: Vec<ClientId>,
    /// The digest of the policy that it replaced.
    pub replaced: Digest,
    /// The edits. They are left out if they would take more than half of a result.
    pub edits: Vec<PolicyEdit>,
}

/// A change of the configuration that was executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfigurationRecord {
    /// The change. It names its cluster, which may be a predecessor, and the digest of the configuration that it replaced.
    pub change: Change,
    /// The client or operator that submitted it.
    pub submitter: ClientId,
    /// The operators that signed it.
    pub approvers: Vec<ClientId>,
}

impl RegisterQuery {
    /// Asks for the first page of all entries of a kind.
    pub fn new(scope: RegisterScope) -> Self {
        Self { scope, from: RegisterCursor::default(), through: u64::MAX }
    }
}

impl RegisterPage {
    /// Appends the page that follows this one.
    pub fn extend(&mut self, following: Self) {
        self.next = following.next;
        self.newest = following.newest;
        for entry in following.entries {
            let repeated = self.entries.last_mut().filter(|last| last.number == entry.number);
            match (repeated.map(|last| &mut last.action), &entry.action) {
                (Some(ApprovedAction::JointWrite(known)), ApprovedAction::JointWrite(more)) => {
                    known.keys.extend_from_slice(&more.keys);
                }
                _ => self.entries.push(entry),
            }
        }
    }
}
