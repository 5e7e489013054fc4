//! Finds who gains or loses which right over whose keys, by comparing the policies before and after a change.
//!
//! It ignores the edits, because many different ones have the same effect. Keys belong to the accounts that may write them.

use super::signers::{Consent, Signers};
use pbft_message::ClientId;
use pbft_services::kv::{Account, AccountKey, DEFAULT_ACCOUNT, Guard, Interval, KeySet, Policy, Right, SealedRange};
use pbft_text::size;

/// A longer list of ranges is cut short.
const MAX_LISTED_RANGES: usize = 4;
const RIGHTS: [Right; 2] = [Right::Read, Right::Write];

/// An effect that is at the cost of some accounts, or of everyone.
pub struct Effect<'a> {
    text: String,
    /// The accounts that should agree. If there are none, the effect is a warning whoever signs.
    affected: Vec<&'a Account>,
}

impl Effect<'_> {
    /// Whether the organisations of all affected accounts have signed.
    pub fn is_agreed(&self, signers: &Signers) -> bool {
        !self.affected.is_empty() && self.affected.iter().all(|account| signers.consent_of(account) == Consent::Signed)
    }

    /// Stops expecting the signatures of these organisations.
    pub fn excuse(&mut self, organisations: &[String], signers: &Signers) {
        let is_excused = |account: &Account| signers.owner_of(account).is_some_and(|owner| organisations.contains(&owner));
        self.affected.retain(|account| !is_excused(account) || signers.consent_of(account) == Consent::Signed);
    }

    /// The effect, and who of those affected has signed.
    pub fn describe(&self, signers: &Signers) -> String {
        let mut text = self.text.clone();
        for (consent, label) in [
            (Consent::NotSigned, "not signed by"),
            (Consent::Unknown, "check that this is agreed with"),
            (Consent::Signed, "signed by"),
        ] {
            let accounts: Vec<&Account> =
                self.affected.iter().copied().filter(|account| signers.consent_of(account) == consent).collect();
            if !accounts.is_empty() {
                text.push_str(&format!("; {label} {}", list_names(&accounts)));
            }
        }
        text
    }
}

/// Compares two policies.
pub fn effects_between<'a>(before: &'a Policy, after: &'a Policy, signers: &Signers) -> Vec<Effect<'a>> {
    let mut comparison = Comparison { before, after, signers, effects: Vec::new() };
    for account in &after.accounts {
        comparison.compare_gains(account);
        comparison.compare_losses(account);
        account.keys.iter().for_each(|key| comparison.compare_client(account, key));
    }
    before.guards.iter().for_each(|guard| comparison.compare_old_guard(guard));
    after.guards.iter().for_each(|guard| comparison.compare_new_guard(guard));
    before.sealed.all().iter().for_each(|range| comparison.compare_old_seal(range));
    after.sealed.all().iter().filter(|range| !before.sealed.all().contains(range)).for_each(|range| comparison.add_new_seal(range));
    comparison.effects
}

struct Comparison<'a, 'b> {
    before: &'a Policy,
    after: &'a Policy,
    signers: &'b Signers,
    effects: Vec<Effect<'a>>,
}

impl<'a> Comparison<'a, '_> {
    fn add(&mut self, text: String, affected: Vec<&'a Account>) {
        self.effects.push(Effect { text, affected });
    }

    /// The accounts that match before or after the change. One change can both give an account its keys and expose them.
    fn accounts_at_any_time(&self, matches: impl Fn(&Account) -> bool) -> Vec<&'a Account> {
        let later = self.after.accounts.iter().filter(|account| account.name != DEFAULT_ACCOUNT);
        let matching = later.filter(|account| matches(account) || self.before.account(&account.name).is_some_and(&matches));
        // An account belongs to whoever holds its keys at present.
        matching.map(|account| self.before.account(&account.name).unwrap_or(account)).collect()
    }

    /// The earlier accounts that match. The default account belongs to no organisation.
    fn earlier_accounts(&self, matches: impl Fn(&Account) -> bool) -> Vec<&'a Account> {
        self.before.accounts.iter().filter(|account| account.name != DEFAULT_ACCOUNT && matches(account)).collect()
    }

    fn compare_gains(&mut self, account: &Account) {
        let name = &account.name;
        let earlier = self.before.account(name);
        for right in RIGHTS {
            let held = earlier.map(|earlier| earlier.keys_with(right).clone()).unwrap_or_default();
            let gained = account.keys_with(right).without(&held);
            if gained.intervals().is_empty() {
                continue;
            }
            // A new writer also affects those who rely on what they read.
            let is_exposed = |other: &Account| {
                shares_keys(&other.write, &gained) || (right == Right::Write && shares_keys(&other.read, &gained))
            };
            let affected = self.accounts_at_any_time(|other| other.name != *name && is_exposed(other));
            let verb = if right == Right::Read { "read" } else { "overwrite and delete" };
            let keys = list_ranges(&gained);
            if name == DEFAULT_ACCOUNT {
                self.add(format!("every client that no account lists can then {} {keys}", right.verb()), Vec::new());
            } else if *account.keys_with(right) == KeySet::all() {
                self.add(format!("{name:?} can then {verb} the keys of all other accounts"), affected);
            } else if !affected.is_empty() {
                self.add(format!("{name:?} can then {verb} {keys}, which include keys of {}", list_names(&affected)), affected);
            }
        }
        if account.may_compact && earlier.is_none_or(|earlier| !earlier.may_compact) {
            self.add(
                format!("{name:?} can then erase the record of who wrote what, and end the other accounts' watches"),
                Vec::new(),
            );
        }
    }

    fn compare_losses(&mut self, account: &Account) {
        let Some(earlier) = self.before.account(&account.name).filter(|earlier| earlier.name != DEFAULT_ACCOUNT) else { return };
        let mut losses = Vec::new();
        for right in RIGHTS {
            let lost = earlier.keys_with(right).without(account.keys_with(right));
            if !lost.intervals().is_empty() {
                losses.push(format!("the right to {} {}", right.verb(), list_ranges(&lost)));
            }
        }
        if earlier.may_compact && !account.may_compact {
            losses.push("the right to compact".to_owned());
        }
        let share = |left: u64| if left == 0 { "all" } else { "part" };
        if account.quota_bytes < earlier.quota_bytes {
            losses.push(format!("{} of its quota of {}", share(account.quota_bytes), size::display(earlier.quota_bytes)));
        }
        if account.max_leases < earlier.max_leases {
            losses.push(format!("{} of its allowance of {} leases", share(account.max_leases), earlier.max_leases));
        }
        let gone = earlier.keys.iter().filter(|key| find_key(account, key.client).is_none());
        losses.extend(gone.map(|key| format!("client {}", key.client)));
        if losses.is_empty() {
            return;
        }
        let remark = if account.keys.is_empty() && !earlier.keys.is_empty() { ", and then has no client" } else { "" };
        self.add(format!("{:?} loses {}{remark}", account.name, losses.join(", and ")), vec![earlier]);
    }

    fn compare_client(&mut self, account: &'a Account, key: &AccountKey) {
        let client = key.client;
        let earlier_account = self.before.account(&account.name);
        let earlier_key = self.before.accounts.iter().find_map(|other| find_key(other, client));
        match (earlier_key.and_then(|earlier| earlier.user.as_ref()), &key.user) {
            (old, Some(user)) if old != Some(user) => {
                let text = format!(
                    "client {client} then acts as {user:?} without a password, and so would every caller of a gateway with its key"
                );
                self.add(text, Vec::new());
            }
            (Some(old), None) => {
                self.add(
                    format!("client {client} is bound to the user {old:?} at present, and can then act as any user"),
                    Vec::new(),
                );
            }
            _ => {}
        }
        if account.name == DEFAULT_ACCOUNT || earlier_account.is_some_and(|earlier| find_key(earlier, client).is_some()) {
            return;
        }
        // A new account belongs to nobody yet, unless it has an organisation's name.
        let Some(owned) = earlier_account.or(self.signers.names.has_organisation(&account.name).then_some(account)) else { return };
        let holder = self.signers.names.of_key(client.0);
        if holder.is_some() && holder == self.signers.owner_of(owned) {
            return;
        }
        let whose = holder.map_or_else(|| "which is on no card".to_owned(), |holder| format!("which belongs to {holder}"));
        self.add(format!("client {client}, {whose}, can then act as {:?}", account.name), vec![owned]);
    }

    /// Finds the keys that a guard protects less well afterwards.
    fn compare_old_guard(&mut self, old: &Guard) {
        let Guard { keys, accounts, threshold } = old;
        let own = single(keys);
        let affected = self.earlier_accounts(|account| accounts.contains(&account.name));
        let unguarded = own.without(&self.after.guards.iter().map(|guard| guard.keys.clone()).collect());
        if !unguarded.intervals().is_empty() {
            let text = format!("without a guard, any account that may write {} can do so alone", list_ranges(&unguarded));
            self.add(text, affected.clone());
        }
        let is_weaker = |new: &Guard| {
            let admits_more = self.after.is_append_only(new) && !self.before.is_append_only(old);
            admits_more || new.threshold < *threshold || new.accounts.iter().any(|name| !accounts.contains(name))
        };
        let Some(new) = self.after.guards.iter().find(|new| own.overlaps(&new.keys) && is_weaker(new)) else { return };
        let has_same_rule = new.keys == *keys && new.threshold == *threshold && new.accounts.len() == accounts.len();
        let text = if has_same_rule && self.after.is_append_only(new) == self.before.is_append_only(old) {
            format!("the guard on {keys} then needs {threshold} of {:?}, instead of {threshold} of {accounts:?}", new.accounts)
        } else {
            format!("this weakens the guard on {keys}, which at present needs {threshold} of {accounts:?}")
        };
        self.add(text, affected);
    }

    /// Finds the accounts that a guard newly restricts, and a guard that protects nothing.
    fn compare_new_guard(&mut self, new: &Guard) {
        let is_unchanged = |old: &Guard| old == new && self.before.is_append_only(old) == self.after.is_append_only(new);
        if self.before.guards.iter().any(is_unchanged) {
            return;
        }
        let Guard { keys, accounts, threshold } = new;
        let writers = self.accounts_at_any_time(|account| account.write.overlaps(keys));
        if !writers.is_empty() {
            let text = format!("{} can then change {keys} only if {threshold} of {accounts:?} approve", list_names(&writers));
            self.add(text, writers);
        }
        if !self.after.accounts.iter().any(|account| account.write.overlaps(keys)) {
            self.add(format!("no account may write {keys}, so the guard protects nothing yet: check its spelling"), Vec::new());
        }
        self.check_spelling("guard's", keys);
    }

    /// Finds the keys whose new values are no longer encrypted.
    fn compare_old_seal(&mut self, old: &SealedRange) {
        let exposed = single(&old.keys).without(&self.after.sealed.all().iter().map(|range| range.keys.clone()).collect());
        if !exposed.intervals().is_empty() {
            self.add(format!("whoever runs a replica can then read the new values of {}", list_ranges(&exposed)), Vec::new());
        }
    }

    /// Finds the accounts that need a secret to go on.
    fn add_new_seal(&mut self, SealedRange { keys, secret, .. }: &SealedRange) {
        let users = self.accounts_at_any_time(|account| account.read.overlaps(keys) || account.write.overlaps(keys));
        let subject = if users.is_empty() { "clients".to_owned() } else { list_names(&users) };
        self.add(format!("{subject} can then use the values of {keys} only with the secret {secret}"), users);
        let mut seals = self.after.sealed.all().iter().chain(self.before.sealed.all());
        if let Some(other) = seals.find(|other| other.secret == *secret && other.keys != *keys) {
            self.add(format!("the same secret seals {}, so whoever holds it can read both ranges", other.keys), Vec::new());
        }
        if !self.after.accounts.iter().any(|account| account.write.overlaps(keys)) {
            self.add(format!("no account may write {keys}, so the seal protects nothing yet: check its spelling"), Vec::new());
        }
        self.check_spelling("sealed", keys);
    }

    fn check_spelling(&mut self, kind: &str, keys: &Interval) {
        if let Some(bound) =
            keys.end.iter().chain([&keys.start]).filter_map(|bound| str::from_utf8(bound).ok()).rfind(|bound| !bound.is_ascii())
        {
            let text = format!(
                "the {kind} range has characters that are not ASCII, and may only look like another: \"{}\"",
                bound.escape_default()
            );
            self.add(text, Vec::new());
        }
    }
}

fn single(keys: &Interval) -> KeySet {
    KeySet::from_iter([keys.clone()])
}

fn shares_keys(one: &KeySet, other: &KeySet) -> bool {
    other.intervals().iter().any(|keys| one.overlaps(keys))
}

fn find_key(account: &Account, client: ClientId) -> Option<&AccountKey> {
    account.keys.iter().find(|key| key.client == client)
}

fn list_names(accounts: &[&Account]) -> String {
    let names: Vec<&str> = accounts.iter().map(|account| account.name.as_str()).collect();
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

fn list_ranges(keys: &KeySet) -> String {
    let listed: Vec<String> = keys.intervals().iter().take(MAX_LISTED_RANGES).map(Interval::to_string).collect();
    match keys.intervals().len().saturating_sub(MAX_LISTED_RANGES) {
        0 => listed.join(" and "),
        more => format!("{} and {more} more ranges", listed.join(", ")),
    }
}

#[cfg(test)]
mod tests;
