//! Says what is left to do after an organisation has left or joined, because no change of the cluster can do it.

use super::policy_text::edits_of;
use crate::ceremony::Names;
use pbft_message::{Amendment, Chain, Change, ClientEntry, ClientId, ClientStatus, Configuration, PolicyChange};
use pbft_services::kv::{Account, AccountEdit, Interval, Policy, PolicyEdit, SealedRange, SecretId, Transition};
use pbft_text::size;

/// A smaller quota is only what rounding has left over.
const USEFUL_QUOTA_BYTES: u64 = 1 << 10;
/// The most clients that one warning names.
const MAX_NAMED: usize = 100;
/// The start of each warning about a secret that must change.
pub const EXPOSED_SECRET: &str = "the organisation that leaves may hold the secret";

/// The warning for a reader whose home has not adopted the card of an organisation that joins.
pub fn missing_card(change: &Change, names: &Names) -> Option<String> {
    let organisation = change.amendment.organisation()?;
    let mut keys = Vec::from_iter(organisation.joining_replica.iter().map(|replica| replica.keys.signing_key));
    keys.extend(organisation.add_operators.iter().chain(&organisation.add_clients).map(|entry| entry.signing_key.0));
    let edits = PolicyChange::within(change).and_then(|policy| edits_of(&policy).ok());
    for edit in edits.unwrap_or_default() {
        if let PolicyEdit::Account(_, AccountEdit::AddKey { keys: added, .. }) = edit {
            keys.push(added.signing_key.0);
        }
    }
    let warning = "this home has no card for the newcomer's keys, so it cannot tell whose they are: get the new cluster.toml \
                   from the proposer, and run pbft ceremony adopt cluster.toml DIR. Until then, the others refuse any cluster \
                   file that this home combines";
    keys.iter().any(|key| names.of_key(*key).is_none()).then(|| warning.to_owned())
}

/// The warnings for an expulsion from a cluster without accounts, which does not record who has added a client.
///
/// `table` is `None` if the clients could not be listed.
pub fn client_warnings(
    amendment: &Amendment,
    table: Option<&[(ClientId, ClientStatus)]>,
    chain: &Chain,
    names: &Names,
) -> Vec<String> {
    let Some(change) = amendment.organisation().filter(|change| change.expels_without_policy()) else { return Vec::new() };
    let Some(table) = table else {
        return vec!["the clients that stay could not be listed: run pbft client list with an operator's home".to_owned()];
    };
    let leavers: Vec<String> = change.remove_operators.iter().filter_map(|operator| names.of_key(operator.0)).collect();
    let claimed = amendment.claimed_keys();
    let (mut unowned, mut displaced, mut revoked) = (Vec::new(), Vec::new(), Vec::new());
    let first_keys = first_keys_if_one_operator_could_rekey(chain);
    let mut rekeyed = Vec::new();
    for &(client, status) in table {
        let is_joining = change.add_clients.iter().any(|entry| entry.signing_key == client);
        if is_joining && status == ClientStatus::Revoked {
            revoked.push(client);
        }
        let ClientStatus::Client { transport_key, .. } = status else { continue };
        if is_joining || change.revoke_clients.contains(&client) {
            continue;
        }
        if claimed.contains(&client.0) || claimed.contains(&transport_key) {
            displaced.push(client);
        } else if names.of_key(client.0).is_none_or(|owner| leavers.contains(&owner)) {
            unowned.push(client);
        } else if first_keys.iter().any(|first| first.signing_key == client && first.transport_key != transport_key) {
            rekeyed.push(client);
        }
    }
    let warnings = [
        naming(
            "these clients keep their access, and may belong to the organisation that leaves. Revoke each that nobody claims, \
             with --key in a new proposal or with pbft client revoke",
            &unowned,
        ),
        naming(
            "these clients have a new transport key, which one operator may have given them alone. Have each owner check that its \
             client still connects, and revoke or re-key any that does not",
            &rekeyed,
        ),
        naming("these clients hold a key of the newcomer, and lose their access", &displaced),
        naming("the newcomer's client has been revoked. If it stays so, give it new keys and run pbft client add", &revoked),
    ];
    warnings.into_iter().flatten().collect()
}

/// The keys with which the organisations' clients joined. The list is empty if every new transport key has needed approvals.
fn first_keys_if_one_operator_could_rekey(chain: &Chain) -> Vec<&ClientEntry> {
    if chain.head().history().all(Configuration::clients_need_approvals) {
        return Vec::new();
    }
    let admissions = chain.hand_offs().iter().filter_map(|hand_off| hand_off.change.change.amendment.organisation());
    let admitted = admissions.flat_map(|change| &change.add_clients);
    chain.head().genesis().clients.iter().chain(admitted).collect()
}

/// A warning that ends with these clients, if there are any.
fn naming(text: &str, clients: &[ClientId]) -> Option<String> {
    let mut named: Vec<String> = clients.iter().take(MAX_NAMED).map(ClientId::to_string).collect();
    if clients.len() > MAX_NAMED {
        named.push(format!("and {} more, which pbft client list shows", clients.len().saturating_sub(MAX_NAMED)));
    }
    (!named.is_empty()).then(|| format!("{text}: {}", named.join(", ")))
}

/// The warnings for the edits in a change of an organisation.
pub fn follow_ups(transition: &Transition<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    for SealedRange { keys, secret, .. } in exposed_seals(transition) {
        warnings.push(format!(
            "{EXPOSED_SECRET} {secret}, so the secret of {keys} must change. Afterwards, run \
             pbft secret create and pbft secret share, then pbft account seal and pbft secret reseal for that range"
        ));
    }
    for edit in transition.edits {
        let PolicyEdit::Account(name, AccountEdit::AddKey { .. }) = edit else { continue };
        let Some(account) = transition.after.account(name) else { continue };
        let is_prepared = transition.before.account(name).is_some_and(|before| !before.write.intervals().is_empty());
        if !is_prepared && !account.write.overlaps(&Interval::prefix(format!("{name}/"))) {
            warnings.push(format!(
                "{name:?} does not get the range {name}/, which may hold the data of others. To give it that range with its data, \
                 afterwards run pbft account grant {name} --read-write {name}/ --post"
            ));
        }
        if account.quota_bytes < USEFUL_QUOTA_BYTES || account.max_leases == 0 {
            warnings.push(format!(
                "{name:?} gets only {} and {} leases: make room for it with pbft account quota",
                size::display(account.quota_bytes),
                account.max_leases
            ));
        }
    }
    warnings
}

/// The secrets that accounts may have held when they lost all rights. `changes` are the edits since `policy`, oldest first.
pub fn exposed_secrets(mut policy: Policy, changes: &[Vec<PolicyEdit>]) -> Vec<SecretId> {
    let mut secrets = Vec::new();
    for edits in changes {
        let before = policy.clone();
        for edit in edits {
            // An edit can fail here, because the register lacks the changes from before store version 5.
            policy = policy.edited(std::slice::from_ref(edit), u64::MAX, usize::MAX).unwrap_or(policy);
        }
        for edit in edits {
            if let PolicyEdit::Account(name, AccountEdit::RevokeAll) = edit
                && policy.account(name).is_some_and(|account| account.read.intervals().is_empty())
            {
                let transition = Transition { before: &before, after: &policy, edits: std::slice::from_ref(edit) };
                secrets.extend(exposed_seals(&transition).iter().map(|range| range.secret));
            }
        }
    }
    secrets
}

/// The sealed ranges that a leaving account could use or was the contact of, and all others that have one of their secrets.
fn exposed_seals<'a>(transition: &Transition<'a>) -> Vec<&'a SealedRange> {
    let mut leaving: Vec<&Account> = Vec::new();
    for edit in transition.edits {
        if let PolicyEdit::Account(name, AccountEdit::RevokeAll | AccountEdit::RevokeKey(_)) = edit {
            leaving.extend(transition.before.account(name));
        }
    }
    let mut secrets = Vec::new();
    for SealedRange { keys, secret, contact } in transition.before.sealed.all() {
        if leaving.iter().any(|account| account.read.overlaps(keys) || account.write.overlaps(keys) || account.name == *contact) {
            secrets.push(*secret);
        }
    }
    transition.after.sealed.all().iter().filter(|range| secrets.contains(&range.secret)).collect()
}
