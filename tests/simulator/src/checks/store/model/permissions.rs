//! Says which commands a sender may run, what each account has used, and who wrote each version (R28).

use super::access::{Keys, Sender, actions, key_bit};
use super::{Model, OVERHEAD_BYTES, Version};
use pbft_message::Blob;
use pbft_services::kv::{
    Action, AuthCommand, Author, Command, Floor, KeyHistory, KeyRange, KeyVersion, LeaseId, Put, RegisterQuery, RegisterScope,
    StoreError, TimedHistory, UserCommand,
};

impl Model {
    pub fn allows(&self, sender: &Sender, command: &Command) -> bool {
        let account = &self.access.accounts[sender.account];
        let is_own = |id: LeaseId| self.leases.get(&id).is_none_or(|lease| lease.account == sender.account);
        let has_keys = |id: LeaseId, rights: u32| {
            !self.leases.contains_key(&id) || self.attached(id).iter().all(|key| key_bit(key) & !rights == 0)
        };
        let may_use =
            |id: LeaseId| is_own(id) && !self.proposals.contains_key(&id) && (sender.is_root || has_keys(id, sender.keys.write));
        let may_attach = |action: &Action| !matches!(action, Action::Put(Put { lease: Some(id), .. }) if !may_use(*id));
        match command {
            Command::Action(action) => self.access.allows(sender, Keys::of_action(action)) && may_attach(action),
            Command::Transaction(all) => self.access.allows(sender, Keys::of_transactions(all)) && actions(all).all(may_attach),
            Command::Compact { .. } => account.may_compact && sender.is_root,
            Command::Import(page) => {
                let write = page.removed.iter().fold(0, |bits, key| bits | key_bit(key));
                account.may_compact && sender.is_root && self.access.allows(sender, Keys { read: 0, write, beyond_appends: write })
            }
            Command::Grant { .. } => account.keys.write != 0,
            Command::Renew { id, .. } if self.version() >= 4 && self.leases.contains_key(id) => {
                may_use(*id) && account.keys.write != 0 && has_keys(*id, account.keys.write)
            }
            Command::Renew { id, .. } => may_use(*id),
            Command::Revoke { id } if self.withdraws_approval(sender.account, *id) => sender.is_root,
            Command::Revoke { id } => {
                let is_proposer = self.proposals.get(id).is_none_or(|proposal| proposal.proposer.author.user == sender.author.user);
                is_own(*id) && has_keys(*id, sender.keys.write) && (is_proposer || sender.is_root)
            }
            Command::TimeToLive { id, keys } => is_own(*id) && (!keys || has_keys(*id, sender.keys.read)),
            Command::Leases | Command::LeasesByExpiry => {
                sender.is_root || self.leases_of(sender.account).all(|id| has_keys(id, sender.keys.read))
            }
            Command::History { key, .. } | Command::TimedHistory { key, .. } => key_bit(key) & sender.keys.read != 0,
            Command::Register(RegisterQuery { scope: RegisterScope::Key(key), .. }) => key_bit(key) & sender.keys.read != 0,
            Command::Auth(AuthCommand::User(name, UserCommand::Get)) if sender.author.user.as_ref() == Some(name) => true,
            Command::Auth(_) | Command::Approve { .. } | Command::ApproveAgain { .. } => sender.is_root,
            _ => true,
        }
    }

    pub(super) fn leases_of(&self, account: usize) -> impl Iterator<Item = LeaseId> {
        self.leases.iter().filter(move |(_, lease)| lease.account == account).map(|(id, _)| *id)
    }

    /// Refuses a draft, or a new lease, that grows the sender's account beyond its limits. The default account never gets there.
    pub(super) fn check_account(&self, draft: &Version, new_leases: u64) -> Result<(), StoreError> {
        let Some(sender) = self.sender.as_ref().filter(|sender| sender.account > 0) else { return Ok(()) };
        let (account, leases) = (&self.access.accounts[sender.account], self.leases_of(sender.account).count() as u64);
        if new_leases > 0 && leases >= account.leases {
            let limit = "the account has too many leases and pending joint writes: end one, or have the operators run \
                         `pbft account quota --leases`. Their number";
            return Err(StoreError::TooLarge { limit: limit.to_owned(), maximum: account.leases });
        }
        let usage = |version: &Version| {
            let author = |revision: u64| self.versions.get(revision as usize).unwrap_or(draft).author.as_ref();
            let is_own = |author: &Author| author.account == account.name;
            let own = version.keys.entries().values().filter(|entry| author(entry.mod_revision).is_some_and(is_own));
            own.map(|entry| (entry.key.len() * 2 + entry.value.len()) as u64 + OVERHEAD_BYTES).sum::<u64>()
                + leases * OVERHEAD_BYTES
                + account.register_bytes
        };
        let before = usage(&self.versions[self.revision() as usize]);
        let after = usage(draft) + new_leases * OVERHEAD_BYTES + self.register_growth(draft);
        if after <= before.max(account.quota) { Ok(()) } else { Err(StoreError::NoSpace { quota: account.quota }) }
    }

    /// The changes of a key since the last compaction, and the version that the key had then.
    pub(super) fn history(&self, key: &Blob) -> KeyHistory {
        let Floor { compacted, oldest_event } = self.floor_of(&KeyRange::key(key));
        let oldest = self.versions[compacted as usize].keys.entries().get(key).map_or(oldest_event, |entry| entry.mod_revision);
        let change = |version: &Version| {
            let event = version.keys.events().iter().find(|event| event.key == *key)?;
            Some(KeyVersion { revision: event.revision, entry: event.entry.clone(), author: version.author.clone() })
        };
        let versions = self.versions[oldest as usize..].iter().rev().filter_map(change).collect();
        KeyHistory { versions, more: false, compacted }
    }

    pub(super) fn timed_history(&self, key: &Blob) -> TimedHistory {
        let mut timed = TimedHistory::from(self.history(key));
        timed.times = timed.page.versions.iter().map(|version| self.versions[version.revision as usize].time).collect();
        timed
    }
}
