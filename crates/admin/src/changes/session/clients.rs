//! Adds, names, revokes and lists clients, as far as one operator can do that alone (R8).

use super::context::Session;
use super::submit::submit_action;
use crate::changes::amend::id_prefix::{ClientArgument, find_by_prefix};
use crate::changes::error::{ClusterError, Error};
use pbft_message::{
    Change, ChangeError, ClientEntry, ClientId, ClientRole, ClientStatus, ClusterAction, ClusterOperation, MembershipError,
    MembershipOperation, MembershipResult, codec,
};
use std::collections::BTreeSet;
use std::str::FromStr;

/// The clients in one answer of the replicas.
type Page = Vec<(ClientId, ClientStatus)>;

/// A client as people name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientSelector {
    /// Its signing key, or the first digits.
    Key(ClientArgument),
    /// The name that an operator gave it.
    Name(String),
}

impl FromStr for ClientSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let not_a_key = match text.parse() {
            Ok(key) => return Ok(Self::Key(key)),
            Err(error) => error,
        };
        let Ok(name) = parse_client_name(text) else { return Err(not_a_key) };
        Ok(Self::Name(name))
    }
}

/// Accepts a valid name that cannot be mistaken for the start of a key.
pub fn parse_client_name(text: &str) -> Result<String, String> {
    if text.trim_start_matches("0x").chars().all(|char| char.is_ascii_hexdigit()) {
        return Err("a name needs a character that is not a hexadecimal digit, so that it cannot be taken for a key".to_owned());
    }
    if ClusterAction::is_valid_name(text) { Ok(text.to_owned()) } else { Err(ChangeError::BadName.to_string()) }
}

/// The word for a client's status: read, write, operator or revoked.
pub const fn role_name(status: &ClientStatus) -> &'static str {
    match status {
        ClientStatus::Client { role: ClientRole::Read, .. } => "read",
        ClientStatus::Client { role: ClientRole::Write, .. } => "write",
        ClientStatus::Operator { .. } => "operator",
        ClientStatus::Revoked => "revoked",
    }
}

/// A client or an operator, as the cluster knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedClient {
    /// Its signing key.
    pub client: ClientId,
    /// Its role and transport key.
    pub status: ClientStatus,
    /// Whether the operators can readmit this revoked client.
    pub is_suspended: bool,
    /// The name that an operator gave it.
    pub name: Option<String>,
    /// The organisation whose card lists the signing key.
    pub organisation: Option<String>,
}

impl ListedClient {
    /// Compares an authorised client with the one asked for. Succeeds if an earlier attempt left only the name to be set.
    pub(super) fn check_repeat(self, wanted: &ClientStatus, wanted_name: Option<&str>) -> Result<(), Error> {
        let ListedClient { client, status, name, .. } = self;
        match (name, wanted_name) {
            _ if role_name(&status) != role_name(wanted) => Err(Error::HasOtherRole(client, role_name(&status))),
            _ if status.transport_key() != wanted.transport_key() => Err(Error::HasOtherKey(client)),
            (None, Some(_)) => Ok(()),
            (Some(name), Some(wanted)) if name != wanted => Err(Error::HasOtherName(client, name)),
            _ => Err(Error::AddedAlready(client)),
        }
    }
}

impl Session {
    /// Authorises a client. A repeated call succeeds only if the earlier one left the name to be set.
    pub async fn add_client(&self, entry: &ClientEntry, role: ClientRole, name: Option<&str>) -> Result<(), ClusterError> {
        let client = entry.signing_key;
        match self.manage(&MembershipOperation::Add { client: entry.clone(), role }).await {
            Err(error @ ClusterError::Change(Error::Membership(MembershipError::AlreadyAuthorised(_)))) => {
                let known = self.look_up(client).await.ok_or(error)?;
                known.check_repeat(&ClientStatus::Client { transport_key: entry.transport_key, role }, name)?;
            }
            added => drop(added?),
        }
        let Some(name) = name else { return Ok(()) };
        self.set_name(client, name).await.map_err(|error| ClusterError::NotNamed(client, Box::new(error)))
    }

    /// Gives a client or an operator a name. Returns its key.
    pub async fn name_client(&self, selector: &ClientSelector, name: &str) -> Result<ClientId, ClusterError> {
        let client = match self.find_client(selector).await {
            Err(ClusterError::Change(
                error @ (Error::UnknownClientKey(_) | Error::UnknownClientName(_) | Error::NamesOrganisation(_)),
            )) => {
                // After a renaming, the old name is unknown.
                let Ok(owner) = self.find_client(&ClientSelector::Name(name.to_owned())).await else { return Err(error.into()) };
                return Err(Error::MaybeRenamed { cause: Box::new(error), owner, name: name.to_owned() }.into());
            }
            found => found?,
        };
        self.set_name(client, name).await?;
        Ok(client)
    }

    /// Revokes a client. If the threshold is above 1, that is only a suspension. Returns whether it is.
    pub async fn revoke_client(&self, client: ClientId) -> Result<bool, ClusterError> {
        let revoked = self.manage(&MembershipOperation::Revoke { client }).await;
        if let Err(ClusterError::Change(Error::Membership(MembershipError::Revoked(_)))) = revoked {
            let is_suspended = self.suspended_among(vec![client]).await?.contains(&client);
            return Err(if is_suspended { Error::SuspendedAlready(client) } else { Error::RevokedAlready(client) }.into());
        }
        revoked?;
        Ok(self.client.chain().head().clients_need_approvals())
    }

    /// All clients and operators, suspended and revoked ones included.
    pub async fn clients(&self) -> Result<Vec<ListedClient>, ClusterError> {
        let mut clients = self.named_clients().await?;
        let revoked = clients.iter().filter(|listed| listed.status == ClientStatus::Revoked);
        let suspended = self.suspended_among(revoked.map(|listed| listed.client).collect()).await?;
        for listed in &mut clients {
            listed.is_suspended = suspended.contains(&listed.client);
        }
        Ok(clients)
    }

    /// The revoked clients that the operators can readmit. Before protocol version 4, only those in an account can be found.
    async fn suspended_among(&self, revoked: Vec<ClientId>) -> Result<BTreeSet<ClientId>, ClusterError> {
        let mut suspended = BTreeSet::new();
        if revoked.is_empty() {
            return Ok(suspended);
        }
        self.current_chain().await?;
        if !self.may_ask_about_clients() {
            let in_accounts = self.keys_of_accounts().await?;
            return Ok(revoked.into_iter().filter(|client| in_accounts.contains(client)).collect());
        }
        for group in revoked.chunks(ClusterOperation::MAX_LOOKUP) {
            let accepted = self.client.request(vec![ClusterOperation::Suspended(group.to_vec()).encode()]).await?;
            let found: Option<Vec<ClientId>> = accepted.results.first().and_then(|result| codec::decode(result).ok());
            suspended.extend(found.ok_or(Error::UnexpectedResult)?);
        }
        Ok(suspended)
    }

    /// The signing key of the client that a key, its first digits or a name stands for.
    pub async fn find_client(&self, selector: &ClientSelector) -> Result<ClientId, ClusterError> {
        let found = match selector {
            ClientSelector::Key(ClientArgument::Key(client)) => return Ok(*client),
            ClientSelector::Key(ClientArgument::Prefix(prefix)) => {
                let found = find_by_prefix(self.named_clients().await?, |listed| listed.client, prefix)?;
                found.ok_or_else(|| Error::UnknownClientKey(prefix.clone()))?
            }
            ClientSelector::Name(name) => {
                let clients = self.named_clients().await?;
                let is_organisation = clients.iter().any(|listed| listed.organisation.as_ref() == Some(name));
                let named = clients.into_iter().find(|listed| listed.name.as_ref() == Some(name));
                if is_organisation {
                    // Any operator can name a client, and could otherwise redirect a command to another organisation's.
                    let own = named.filter(|listed| listed.organisation.as_ref() == Some(name));
                    own.ok_or_else(|| Error::NamesOrganisation(name.clone()))?
                } else {
                    named.ok_or_else(|| Error::UnknownClientName(name.clone()))?
                }
            }
        };
        Ok(found.client)
    }

    pub(super) async fn look_up(&self, client: ClientId) -> Option<ListedClient> {
        self.named_clients().await.ok()?.into_iter().find(|listed| listed.client == client)
    }

    /// Lists the clients without finding out which are suspended.
    async fn named_clients(&self) -> Result<Vec<ListedClient>, ClusterError> {
        let mut clients = Vec::new();
        for page in self.client_pages().await? {
            let mut names = self.names_of(&page).await?.into_iter();
            for (client, status) in page {
                let organisation = self.names.of_key(client.0);
                clients.push(ListedClient { client, status, is_suspended: false, name: names.next().flatten(), organisation });
            }
        }
        Ok(clients)
    }

    /// The table of clients, if the approvers of `change` must see it and this client can list it.
    pub(super) async fn clients_for(&self, change: &Change) -> Option<Page> {
        let own = self.client.id();
        let expulsion = change.amendment.organisation().filter(|change| change.expels_without_policy())?;
        // An operator that leaves may have been disconnected already.
        if !self.client.chain().head().is_operator(own) || expulsion.remove_operators.contains(&own) {
            return None;
        }
        Some(Box::pin(self.client_pages()).await.ok()?.concat())
    }

    pub(super) async fn client_pages(&self) -> Result<Vec<Page>, ClusterError> {
        let mut pages = Vec::new();
        let mut after = None;
        loop {
            let MembershipResult::Clients { clients, more } = self.manage(&MembershipOperation::List { after }).await? else {
                return Err(Error::UnexpectedResult.into());
            };
            after = clients.last().map(|(client, _)| *client);
            pages.push(clients);
            if !more || after.is_none() {
                return Ok(pages);
            }
        }
    }

    /// The list is empty if no client has a name.
    async fn names_of(&self, page: &Page) -> Result<Vec<Option<String>>, ClusterError> {
        let operation = ClusterOperation::Names(page.iter().map(|(client, _)| *client).collect());
        let accepted = self.client.request(vec![operation.encode()]).await?;
        Ok(accepted.results.first().and_then(|result| codec::decode(result).ok()).unwrap_or_default())
    }

    async fn set_name(&self, client: ClientId, name: &str) -> Result<(), ClusterError> {
        self.check_operator().await?;
        self.current_chain().await?;
        submit_action(&self.client, ClusterAction::NameClient { client, name: name.to_owned() }, self.timeout).await
    }

    /// Submits a membership operation and waits for its result.
    pub(super) async fn manage(&self, operation: &MembershipOperation) -> Result<MembershipResult, ClusterError> {
        self.check_operator().await?;
        let accepted = self.client.request(vec![operation.encode()]).await?;
        let result = accepted.results.first().and_then(|result| MembershipResult::decode(result).ok());
        match result.ok_or(Error::UnexpectedResult)? {
            // The operation is well formed, and the cluster has no other error with which to say this.
            MembershipResult::Refused(MembershipError::Malformed) => Err(Error::NeedsPolicyChange.into()),
            MembershipResult::Refused(error) => Err(Error::Membership(error).into()),
            result => Ok(result),
        }
    }

    /// Refuses a client that is not an operator, whose operations would go to the service.
    pub(super) async fn check_operator(&self) -> Result<(), ClusterError> {
        let own = self.client.id();
        let known = self.client.chain();
        let is_founding_client = known.head().genesis().clients.iter().any(|entry| entry.signing_key == own);
        // The client may not know yet of the change that made it an operator.
        if known.head().is_operator(own) || (!is_founding_client && self.current_chain().await?.head().is_operator(own)) {
            return Ok(());
        }
        Err(Error::NeedsOperator.into())
    }
}
