//! Checks that a gateway still asks for passwords after it has changed its account (R28).

use crate::membership::policy_warnings::{UNKNOWN_LOGINS, is_strict};
use pbft_message::{ClientId, Configuration, MembershipOperation, MembershipResult};
use pbft_services::kv::{AccountId, AccountStatus, Move, Transition};
use pbft_toolkit::client_home::Cluster;
use pbft_toolkit::observer::Observer;
use std::collections::BTreeSet;

/// What the replicas say about logins. It is empty without a network, and their earlier builds say nothing.
#[derive(Default)]
pub struct Logins {
    /// Each replica's list of the accounts.
    claims: Vec<Vec<AccountStatus>>,
    /// All clients of the cluster. Only an operator can list them.
    clients: Option<BTreeSet<ClientId>>,
}

impl Logins {
    pub async fn fetch(cluster: &Cluster) -> Self {
        let observer = Observer::of_client(cluster.client.clone(), cluster.addresses.clone(), cluster.timeout);
        let claims = Vec::from_iter(observer.accounts(cluster.timeout).await.into_values());
        let is_needed = claims.iter().flatten().any(|account| account.needs_login);
        let may_list = cluster.client.chain().head().is_operator(cluster.client.id());
        Self { claims, clients: if is_needed && may_list { list_clients(cluster).await } else { None } }
    }

    /// Returns the warnings, or the reason to refuse the change.
    pub fn check(&self, transition: &Transition<'_>, configuration: &Configuration) -> Result<Vec<String>, String> {
        let members = configuration.amended();
        let moves = transition.moves();
        if self.claims.len() < members.quorum() && !is_strict(configuration) && !moves.is_empty() {
            return Ok(vec![UNKNOWN_LOGINS.to_owned()]);
        }
        let holds = |id: AccountId, fact: fn(&AccountStatus) -> bool| {
            self.claims.iter().filter(|accounts| accounts.get(usize::from(id)).is_some_and(fact)).count() >= members.weak_quorum()
        };
        let name = |id: AccountId| transition.after.accounts.get(usize::from(id)).map_or("", |account| &account.name);
        let mut warnings = Vec::new();
        for Move { client, from, to } in moves {
            if !holds(from, |account| account.needs_login) || holds(to, |account| account.needs_login) {
                continue;
            }
            let takes_users = is_strict(configuration) && transition.was_vacant(to) && !holds(to, |account| account.has_users);
            let is_listed = from != 0 || members.clients.iter().any(|entry| entry.signing_key == client);
            let is_client = if is_listed { Some(true) } else { self.clients.as_ref().map(|all| all.contains(&client)) };
            let [from, to] = [from, to].map(name);
            let effect = if takes_users {
                format!("{to} gets a copy of the users, roles and passwords of {from}, so that client {client} still needs a login")
            } else {
                format!(
                    "client {client} needs a login in {from}, but {to} asks for no password: first run etcdctl auth enable at a gateway \
                     of {to}, or move the client to a new account in store version 4"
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
        Ok(warnings)
    }
}

async fn list_clients(cluster: &Cluster) -> Option<BTreeSet<ClientId>> {
    let mut all: Vec<ClientId> = Vec::new();
    loop {
        let operation = MembershipOperation::List { after: all.last().copied() };
        let accepted = cluster.client.request(vec![operation.encode()]).await.ok()?;
        let Ok(MembershipResult::Clients { clients, more }) = MembershipResult::decode(accepted.results.first()?) else {
            return None;
        };
        all.extend(clients.iter().map(|(client, _)| *client));
        if !more || clients.is_empty() {
            return Some(all.into_iter().collect());
        }
    }
}
