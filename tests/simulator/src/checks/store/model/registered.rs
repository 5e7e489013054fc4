//! The entries of the register, as the model keeps them (R37).

use pbft_crypto::Digest;
use pbft_message::{Blob, ClientId};
use pbft_services::kv::{ApprovedAction, Author, ChangedKey, RecordedVersion, RegisterEntry};

/// An entry, in a form in which those of the store and the model can be compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    pub(super) number: u64,
    pub(super) time: u64,
    pub(super) revision: u64,
    /// The digest that was approved, and the keys that did so.
    pub(super) digest: Digest,
    pub(super) approvers: Vec<ClientId>,
    /// The key that proposed a joint write or submitted a change.
    pub(super) sender: ClientId,
    pub(super) joint: Option<Joint>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Joint {
    pub(super) author: Author,
    pub(super) succeeded: bool,
    pub(super) keys: Vec<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Effect {
    pub(super) key: Blob,
    /// The revision of each version, and the digest of its value.
    pub(super) replaced: Option<(u64, Digest)>,
    pub(super) written: Option<(u64, Digest)>,
    pub(super) replaced_author: Option<Author>,
}

/// The approvals under which a transaction runs.
#[derive(Clone)]
pub struct Approvals {
    pub digest: Digest,
    pub keys: Vec<ClientId>,
}

impl Registered {
    pub fn of(entry: &RegisterEntry) -> Self {
        let (digest, approvers, sender) = match &entry.action {
            ApprovedAction::JointWrite(write) => (write.digest, &write.approving_keys, write.author.client),
            ApprovedAction::Policy(policy) => (policy.digest, &policy.approvers, policy.submitter),
            ApprovedAction::Configuration(change) => (change.change.digest(), &change.approvers, change.submitter),
            other => unreachable!("the register has no {other:?}"),
        };
        let version = |version: Option<RecordedVersion>| version.map(|version| (version.mod_revision, version.sha256));
        let effect = |changed: &ChangedKey| Effect {
            key: changed.key.clone(),
            replaced: version(changed.replaced),
            written: version(changed.written),
            replaced_author: changed.replaced_author.clone(),
        };
        let joint = match &entry.action {
            ApprovedAction::JointWrite(write) => {
                let keys = write.keys.iter().map(effect).collect();
                Some(Joint { author: write.author.clone(), succeeded: write.succeeded, keys })
            }
            _ => None,
        };
        Self {
            number: entry.number,
            time: entry.time,
            revision: entry.revision,
            digest,
            approvers: approvers.clone(),
            sender,
            joint,
        }
    }
}
