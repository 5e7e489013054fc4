//! Checks what a change of the policy does to the protection that the policy does not show: passwords, and the clients' roles and keys (R28).

use super::context::Session;
use crate::changes::explain::policy_warnings::{UNKNOWN_LOGINS, is_strict};
use crate::diagnosis::observer::Observer;
use pbft_message::{ClientId, ClientRole, ClientStatus, Configuration};
use pbft_services::kv::{Account, AccountEdit, AccountId, AccountStatus, Move, PolicyEdit, Transition};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas' reports about logins. It is empty without a network.
#[derive(Default)]
pub struct Logins {
    /// The accounts that ask for passwords, according to f + 1 replicas.
    protected: BTreeSet<AccountId>,
    /// The accounts that have ever had users.
    with_users: BTreeSet<AccountId>,
    /// Whether a quorum has answered, so that these sets lack no account.
    is_complete: bool,
    /// All clients of the cluster. Only an operator can list them.
    clients: Option<BTreeMap<ClientId, ClientStatus>>,
}

impl Logins {
    pub async fn fetch(session: &Session) -> Self {
        let observer = Observer::of_client(session.client.clone(), Vec::new(), session.timeout);
        let claims = observer.accounts(session.timeout).await;
        let head = session.client.chain().head().clone();
        let accounts_with = |fact: fn(&AccountStatus) -> bool| {
            let support = |id: AccountId| claims.values().filter(|all| all.get(usize::from(id)).is_some_and(fact)).count();
            (0..=AccountId::MAX).filter(|id| support(*id) >= head.amended().weak_quorum()).collect()
        };
        let pages = if head.is_operator(session.client.id()) { session.client_pages().await.ok() } else { None };
        Self {
            protected: accounts_with(|account| account.needs_login),
            with_users: accounts_with(|account| account.has_users),
            is_complete: claims.len() >= head.amended().quorum(),
            clients: pages.map(|pages| pages.into_iter().flatten().collect()),
        }
    }

    /// Returns the warnings, or the reason to refuse the change.
    pub fn check(&self, transition: &Transition<'_>, configuration: &Configuration) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        let moves = transition.moves();
        if !self.is_complete && !is_strict(configuration) && !moves.is_empty() {
            warnings.push(UNKNOWN_LOGINS.to_owned());
        }
        let name = |id: AccountId| transition.after.accounts.get(usize::from(id)).map_or("", |account| &account.name);
        // For each account that gets users, the account from which they are copied.
        let mut sources: BTreeMap<AccountId, AccountId> = BTreeMap::new();
        for Move { client, from, to } in moves {
            if !self.protected.contains(&from) || self.protected.contains(&to) {
                continue;
            }
            let is_listed = from != 0 || configuration.amended().clients.iter().any(|entry| entry.signing_key == client);
            let is_client = if is_listed { Some(true) } else { self.clients.as_ref().map(|all| all.contains_key(&client)) };
            let has_other_users = self.with_users.contains(&to) || sources.get(&to).is_some_and(|source| *source != from);
            let takes_users = is_strict(configuration) && transition.was_vacant(to) && !has_other_users;
            if takes_users && is_client == Some(true) {
                sources.insert(to, from);
            }
            let [from, to] = [from, to].map(name);
            let effect = if takes_users {
                format!("{to} gets a copy of the users, roles and passwords of {from}, so that client {client} still needs a login")
            } else {
                format!(
                    "client {client} needs a login in {from}, but {to} asks for no password: first run etcdctl auth enable at a gateway \
                     of {to}, or move the client to a new account of its own, which needs store version 4"
                )
            };
            warnings.push(match is_client {
                Some(true) if takes_users => effect,
                Some(true) => return Err(effect),
                Some(false) => {
                    format!("{from} asks for passwords, but a gateway of {to} does not until you run etcdctl auth enable there")
                }
                None => format!("unless the client is new, {effect}"),
            });
        }
        let is_protected = |id: &AccountId| self.protected.contains(id) || sources.contains_key(id);
        let accounts = (0..=AccountId::MAX).zip(&transition.after.accounts);
        let protected: Vec<&Account> = accounts.filter(|(id, _)| is_protected(id)).map(|(_, account)| account).collect();
        warnings.extend(transition.edits.iter().filter_map(|edit| bypassed_passwords(edit, &protected)));
        warnings.extend(transition.edits.iter().filter_map(|edit| self.lifted_role(edit)));
        warnings.extend(transition.edits.iter().filter_map(|edit| self.replaced_transport_key(edit)));
        Ok(warnings)
    }

    fn lifted_role(&self, edit: &PolicyEdit) -> Option<String> {
        let PolicyEdit::Account(name, AccountEdit::AddKey { keys, .. }) = edit else { return None };
        let client = keys.signing_key;
        let state = match self.clients.as_ref()?.get(&client)? {
            ClientStatus::Client { role: ClientRole::Read, .. } => "read-only",
            ClientStatus::Revoked => "revoked",
            _ => return None,
        };
        Some(format!("client {client} is {state} at present, and can then write whatever {name} may"))
    }

    /// A card that was made before a rotation would bring back a key that the client no longer has.
    fn replaced_transport_key(&self, edit: &PolicyEdit) -> Option<String> {
        let PolicyEdit::Account(_, AccountEdit::AddKey { keys, .. }) = edit else { return None };
        let client = keys.signing_key;
        let ClientStatus::Client { transport_key, .. } = self.clients.as_ref()?.get(&client)? else { return None };
        if *transport_key == keys.transport_key {
            return None;
        }
        Some(format!("client {client} can then no longer connect with its present transport key: check that it holds the new one"))
    }
}

/// The warning for a grant that opens the keys of a `protected` account to one without passwords.
fn bypassed_passwords(edit: &PolicyEdit, protected: &[&Account]) -> Option<String> {
    let PolicyEdit::Account(name, AccountEdit::Grant(right, keys)) = edit else { return None };
    if protected.iter().any(|account| account.name == *name) {
        return None;
    }
    // The default account comes first, and says least about whose keys these are.
    let owner = &protected.iter().rfind(|account| account.keys_with(*right).overlaps(keys))?.name;
    Some(format!("{name} asks for no password, and can then {} {keys}, for which the users of {owner} need one", right.verb()))
}
