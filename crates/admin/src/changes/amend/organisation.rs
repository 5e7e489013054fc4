//! Finds everything that belongs to an organisation, and builds the one amendment that expels it, admits it or replaces it.

use super::repeat::{Intent, newest_change};
use super::target::announced_address;
use super::threshold::kept_threshold;
use crate::ceremony::{Card, Names, Role};
use crate::changes::error::Error;
use crate::changes::explain::policy_text::edits_of;
use crate::changes::explain::signers::Signers;
use pbft_crypto::PublicKey;
use pbft_message::{
    Amendment, Chain, Change, ChangeError, ClientEntry, ClientId, JoiningReplica, MIN_REPLICAS, OrganisationChange, PolicyChange,
    ReplicaId, codec,
};
use pbft_services::kv::{Account, AccountEdit, Admission, DEFAULT_ACCOUNT, Policy, PolicyEdit, PolicyPast};

/// The organisations that an operator wants to leave and to join.
#[derive(Clone, Debug, Default)]
pub struct OrganisationRequest {
    /// The organisation that leaves.
    pub leaver: Option<Leaver>,
    /// The card of the organisation that joins.
    pub newcomer: Option<Card>,
    /// The threshold afterwards. By default, the same share of the operators must sign, rounded up.
    pub threshold: Option<u32>,
    /// The addresses of the genesis's replicas, which a newcomer must not use.
    pub configured_addresses: Vec<String>,
}

/// An organisation that is to leave.
#[derive(Clone, Debug, Default)]
pub struct Leaver {
    /// The name on its card.
    pub name: String,
    /// Its accounts that neither their names nor their clients show to be its own.
    pub accounts: Vec<String>,
    /// Its clients that are on no card, and in none of its accounts.
    pub clients: Vec<ClientId>,
    /// Whether its replica stays, because no other can take its place yet.
    pub keeps_replica: bool,
}

impl OrganisationRequest {
    /// The signing keys of which a plan must know whether they are authorised clients.
    pub(crate) fn possible_clients(&self, names: &Names) -> Vec<PublicKey> {
        let mut keys = Vec::new();
        if let Some(leaver) = &self.leaver {
            keys.extend(names.keys_of(&leaver.name));
            keys.extend(leaver.clients.iter().map(|client| client.0));
        }
        keys.extend(self.newcomer.as_ref().and_then(|card| card.member(Role::Client)).map(|client| client.signing_key));
        keys
    }
}

/// The state of the cluster from which a change of an organisation is derived.
pub struct Planner<'a> {
    pub chain: &'a Chain,
    /// These names must follow `chain`.
    pub names: &'a Names,
    /// `None` unless the cluster has accounts.
    pub policy: Option<&'a Policy>,
    /// The rights that the policy's earlier revisions have granted. Only an admission needs it.
    pub past: &'a PolicyPast,
    /// The authorised ones among the request's possible clients.
    pub authorised: &'a [ClientId],
}

impl Planner<'_> {
    /// Decides what a request means. Whatever has left or joined already is skipped, so it also completes a partial change.
    pub fn plan(&self, request: &OrganisationRequest) -> Result<Intent, Error> {
        self.check_names(request)?;
        let current = self.chain.head();
        let unchanged = OrganisationChange {
            threshold: current.threshold(),
            policy_revision: self.policy.map_or(0, |policy| policy.revision),
            ..OrganisationChange::default()
        };
        let mut change = unchanged.clone();
        if let Some(leaver) = &request.leaver {
            change.leaving_replica = self.leaving_replica(leaver)?;
            change.remove_operators = self.operators_of(&leaver.name);
        }
        if let Some(card) = &request.newcomer {
            change.joining_replica = self.joining_replica(card, change.leaving_replica, &request.configured_addresses)?;
            let operator = card.member(Role::Operator).filter(|_| self.operators_of(&card.name).is_empty());
            change.add_operators.extend(operator.map(ClientEntry::from));
        }
        self.plan_clients(request, &mut change)?;
        if change == unchanged {
            return self.repeated(request);
        }
        if let Some(leaver) = &request.leaver {
            self.check_departure(leaver, &change)?;
        }
        let staying = current.amended().operators.len().saturating_sub(change.remove_operators.len());
        let operators = staying.saturating_add(change.add_operators.len());
        change.threshold = request.threshold.unwrap_or_else(|| kept_threshold(current, operators));
        let amendment = Amendment::Organisation(Box::new(change));
        if let Some(card) = &request.newcomer
            && amendment.new_keys().into_iter().any(|key| current.has_listed(key))
        {
            return Err(Error::CardUsed(card.name.clone()));
        }
        Ok(Intent::Make(amendment))
    }

    fn check_names(&self, request: &OrganisationRequest) -> Result<(), Error> {
        let leaver = request.leaver.as_ref().map(|leaver| &leaver.name);
        if let Some(name) = leaver.filter(|name| !self.names.has_organisation(name)) {
            return Err(Error::UnknownOrganisation(name.clone()));
        }
        let Some(card) = &request.newcomer else { return Ok(()) };
        if leaver == Some(&card.name) {
            return Err(Error::ReplacesItself(card.name.clone()));
        }
        // Anyone can put any name on a card. Only adoption confirms it, and lets the organisation be expelled by that name later.
        let adopted = self.names.keys_of(&card.name);
        if !card.keys.values().all(|keys| adopted.contains(&keys.signing_key)) {
            return Err(Error::CardNotAdopted(card.name.clone()));
        }
        Ok(())
    }

    fn check_departure(&self, leaver: &Leaver, change: &OrganisationChange) -> Result<(), Error> {
        if let Some(unknown) = leaver.clients.iter().find(|client| !self.is_client(**client)) {
            return Err(ChangeError::UnknownClient(*unknown).into());
        }
        let shrinks = change.leaving_replica.is_some() && change.joining_replica.is_none();
        if shrinks && self.chain.head().amended().replica_count() <= MIN_REPLICAS {
            return Err(Error::ReplicaNeeded(leaver.name.clone()));
        }
        Ok(())
    }

    fn replicas_of(&self, name: &str) -> Vec<ReplicaId> {
        self.names.keys_of(name).into_iter().filter_map(|key| self.chain.head().replica_with(key)).collect()
    }

    fn operators_of(&self, name: &str) -> Vec<ClientId> {
        self.names.keys_of(name).into_iter().map(ClientId).filter(|key| self.chain.head().is_operator(*key)).collect()
    }

    /// Whether a client is authorised, or is only suspended and so still in an account.
    fn is_client(&self, client: ClientId) -> bool {
        self.authorised.contains(&client) || self.policy.is_some_and(|policy| policy.account_listing(client).is_some())
    }

    fn leaving_replica(&self, leaver: &Leaver) -> Result<Option<ReplicaId>, Error> {
        if leaver.keeps_replica {
            return Ok(None);
        }
        let replicas = self.replicas_of(&leaver.name);
        if replicas.len() > 1 {
            return Err(Error::LeavesWithSeveralReplicas(leaver.name.clone()));
        }
        Ok(replicas.first().copied())
    }

    fn joining_replica(
        &self,
        card: &Card,
        leaving: Option<ReplicaId>,
        configured: &[String],
    ) -> Result<Option<JoiningReplica>, Error> {
        let (Some(keys), Some([replicas, clients])) = (card.member(Role::Replica), card.addresses()) else { return Ok(None) };
        if !self.replicas_of(&card.name).is_empty() {
            return Ok(None);
        }
        let address = announced_address(replicas, Some(clients.as_str()), self.chain.head(), configured, leaving)?;
        Ok(Some(JoiningReplica { keys: keys.into(), address }))
    }

    /// Adds the clients to the change: as edits if the cluster has accounts, and else as lists, so that it stays without a policy.
    fn plan_clients(&self, request: &OrganisationRequest, change: &mut OrganisationChange) -> Result<(), Error> {
        let mut leaving: Vec<ClientId> = Vec::new();
        let mut retired = Vec::new();
        if let Some(leaver) = &request.leaver {
            leaving.extend(self.names.keys_of(&leaver.name).into_iter().map(ClientId));
            leaving.extend(leaver.clients.iter().copied());
            leaving.retain(|client| self.is_client(*client));
            retired = self.accounts_of(leaver)?;
        }
        let joining = request.newcomer.as_ref().and_then(|card| card.member(Role::Client)).map(ClientEntry::from);
        let Some(policy) = self.policy else {
            change.revoke_clients = leaving;
            // The operator that leaves may have added this client with another transport key or role.
            let is_contested = change.expels_without_policy();
            change.add_clients.extend(joining.filter(|client| is_contested || !self.is_client(client.signing_key)));
            return Ok(());
        };
        let mut edits = policy.expulsion_edits(&retired, &leaving);
        if let (Some(card), Some(client)) = (&request.newcomer, joining)
            && policy.account_listing(client.signing_key).is_none()
        {
            let is_peer = |account: &&Account| self.names.has_organisation(&account.name) && !account.keys.is_empty();
            let peers: Vec<&Account> = policy.accounts.iter().filter(is_peer).collect();
            let quota_bytes = self.chain.head().service_settings().quota_bytes;
            let admission = Admission { name: &card.name, client, peers: &peers, replaced: &retired, quota_bytes, past: self.past };
            edits.extend(policy.admission_edits(&admission).map_err(Error::BadEdits)?);
        }
        if !edits.is_empty() {
            change.policy_edits = codec::encode(&edits);
        }
        Ok(())
    }

    fn accounts_of(&self, leaver: &Leaver) -> Result<Vec<&Account>, Error> {
        let all = self.policy.iter().flat_map(|policy| &policy.accounts);
        let mut accounts: Vec<&Account> = all.filter(|account| account.name != DEFAULT_ACCOUNT).collect();
        if let Some(unknown) = leaver.accounts.iter().find(|name| accounts.iter().all(|account| account.name != **name)) {
            return Err(Error::UnknownAccount(unknown.clone()));
        }
        let owners = Signers { names: self.names.clone(), operators: Vec::new() };
        accounts
            .retain(|account| leaver.accounts.contains(&account.name) || owners.owner_of(account).as_ref() == Some(&leaver.name));
        Ok(accounts)
    }

    /// The earlier change that has left nothing to do.
    fn repeated(&self, request: &OrganisationRequest) -> Result<Intent, Error> {
        let mut reasons = Vec::new();
        let mut concerned = Vec::new();
        if let Some(Leaver { name, .. }) = &request.leaver {
            reasons.push(format!("{name} has nothing left to lose"));
            concerned.push(self.names.keys_of(name));
        }
        if let Some(Card { name, .. }) = &request.newcomer {
            reasons.push(format!("{name} has all the roles on its card already"));
            concerned.push(self.names.keys_of(name));
        }
        let concerns_all = |change: &Change| {
            let changed = self.changed_keys(change);
            concerned.iter().all(|keys| keys.iter().any(|key| changed.contains(key)))
        };
        match newest_change(self.chain, concerns_all) {
            Some(change) => Ok(Intent::Done(change.clone())),
            None => Err(Error::NothingToChange(reasons.join(", and "))),
        }
    }

    /// The keys that an earlier change of an organisation has added or removed.
    fn changed_keys(&self, change: &Change) -> Vec<PublicKey> {
        let Some(organisation) = change.amendment.organisation() else { return Vec::new() };
        let mut keys = change.amendment.new_keys();
        if let (Some(before), Some(replica)) = (self.chain.up_to(change.epoch), organisation.leaving_replica) {
            keys.extend(before.head().amended().replica(replica).map(|entry| entry.signing_key));
        }
        keys.extend(organisation.remove_operators.iter().chain(&organisation.revoke_clients).map(|key| key.0));
        keys.extend(organisation.add_clients.iter().map(|client| client.signing_key.0));
        let edits = PolicyChange::within(change).and_then(|policy| edits_of(&policy).ok());
        for edit in edits.unwrap_or_default() {
            match edit {
                PolicyEdit::Account(_, AccountEdit::AddKey { keys: added, .. }) => keys.push(added.signing_key.0),
                PolicyEdit::Account(_, AccountEdit::RevokeKey(client)) => keys.push(client.0),
                _ => {}
            }
        }
        keys
    }
}

#[cfg(test)]
mod tests;
