//! The model of the register: what it holds, what that counts towards the quotas, and who may see it (R37).

use super::access::{Sender, key_bit};
use super::registered::{Approvals, Effect, Joint, Registered};
use super::{Model, Version};
use pbft_crypto::Digest;
use pbft_message::{Change, ClientId, PolicyChange, codec};
use pbft_services::kv::{Entry, RegisterQuery, RegisterScope};
use std::rc::Rc;

/// The bytes that the quota counts for each kind of row, apart from the fields of variable length.
const JOINT_WRITE_BYTES: usize = 118;
const CHANGED_KEY_BYTES: usize = 132;
const VERSION_BYTES: usize = 56;
const DELETION_MARK_BYTES: usize = 65;
const POLICY_BYTES: usize = 222;
const CONFIGURATION_BYTES: usize = 150;
const KEY_BYTES: usize = 32;

impl Model {
    pub const fn register_len(&self) -> u64 {
        self.register.len() as u64
    }

    /// The bytes that the register counts towards the store's quota.
    pub(super) fn register_bytes(&self) -> u64 {
        self.access.accounts.iter().map(|account| account.register_bytes).sum()
    }

    pub fn register_policy_change(&mut self, change: &PolicyChange, approvers: &[ClientId], submitter: ClientId) {
        self.register_cluster_change(change.digest(), approvers, submitter, POLICY_BYTES + change.edits.len());
    }

    pub fn register_configuration_change(&mut self, change: &Change, approvers: &[ClientId], submitter: ClientId) {
        self.register_cluster_change(change.digest(), approvers, submitter, CONFIGURATION_BYTES + codec::encoded_size(change));
    }

    fn register_cluster_change(&mut self, digest: Digest, approvers: &[ClientId], sender: ClientId, bytes: usize) {
        Rc::make_mut(&mut self.access).accounts[0].register_bytes += (bytes + approvers.len() * KEY_BYTES) as u64;
        let (number, time, revision) = (self.register_len() + 1, self.time, self.revision());
        self.register.push(Registered { number, time, revision, digest, approvers: approvers.to_vec(), sender, joint: None });
    }

    /// The bytes that a draft adds to the register. Only an approved one adds any.
    pub(super) fn register_growth(&self, draft: &Version) -> u64 {
        let Some(approvals) = self.approvals.as_ref().filter(|_| self.version() >= 5) else { return 0 };
        let author = draft.author.as_ref().expect("a joint write has a proposer");
        let mut bytes = JOINT_WRITE_BYTES + codec::encoded_size(author) + approvals.keys.len() * KEY_BYTES;
        for event in draft.keys.events() {
            let replaced = event.previous.as_ref().map(|entry| &self.versions[entry.mod_revision as usize]);
            bytes += CHANGED_KEY_BYTES + event.key.len() + event.previous.iter().chain(&event.entry).count() * VERSION_BYTES;
            bytes += codec::encoded_size(&replaced.and_then(|version| version.author.as_ref()));
            bytes += codec::encoded_size(&replaced.and_then(|version| version.time));
            if event.entry.is_none() && key_bit(&event.key) & self.access.append_only & !self.jointly_deleted != 0 {
                bytes += DELETION_MARK_BYTES;
            }
        }
        bytes as u64
    }

    /// Records a draft that is about to be committed, if it is an approved one.
    pub(super) fn register_draft(&mut self, draft: &Version, succeeded: bool) {
        let Some(Approvals { digest, keys: approvers }) = self.approvals.clone().filter(|_| self.version() >= 5) else { return };
        let Sender { account, author, .. } = self.sender.clone().expect("a joint write has a proposer");
        let growth = self.register_growth(draft);
        Rc::make_mut(&mut self.access).accounts[account].register_bytes += growth;
        let version = |entry: &Option<Entry>| entry.as_ref().map(|entry| (entry.mod_revision, Digest::plain_sha256(&entry.value)));
        let mut keys = Vec::new();
        for event in draft.keys.events() {
            let replaced_author =
                event.previous.as_ref().and_then(|entry| self.versions[entry.mod_revision as usize].author.clone());
            keys.push(Effect {
                key: event.key.clone(),
                replaced: version(&event.previous),
                written: version(&event.entry),
                replaced_author,
            });
            if event.entry.is_none() {
                self.jointly_deleted |= key_bit(&event.key) & self.access.append_only;
            }
        }
        let (number, time, revision) = (self.register_len() + 1, self.time, draft.keys.revision());
        let sender = author.client;
        self.register.push(Registered {
            number,
            time,
            revision,
            digest,
            approvers,
            sender,
            joint: Some(Joint { author, succeeded, keys }),
        });
    }

    /// The entries that a query must list. Without a `reader`, only changes of the policy and the configuration are visible.
    pub fn registered(&self, reader: Option<&Sender>, query: &RegisterQuery) -> Vec<Registered> {
        let visible = |mut entry: Registered| {
            let Some(joint) = &mut entry.joint else { return (!matches!(query.scope, RegisterScope::Key(_))).then_some(entry) };
            let reader = reader?;
            let account = &reader.author.account;
            let took_part = reader.is_root && (joint.author.account == *account || joint.author.approvers.contains(account));
            joint.keys.retain(|effect| key_bit(&effect.key) & reader.keys.read != 0);
            let is_listed = match &query.scope {
                RegisterScope::All => took_part || !joint.keys.is_empty(),
                RegisterScope::Key(key) => {
                    joint.keys.retain(|effect| effect.key == *key);
                    !joint.keys.is_empty()
                }
                _ => false,
            };
            is_listed.then_some(entry)
        };
        let asked = self.register.iter().filter(|entry| (query.from.number..=query.through).contains(&entry.number));
        asked.cloned().filter_map(visible).collect()
    }
}
