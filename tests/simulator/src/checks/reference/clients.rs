//! The reference model of client membership: adding, revoking and rotating the keys of clients (R8).

use pbft_crypto::PublicKey;
use pbft_message::{
    ClientEntry, ClientId, ClientRole, ClientStatus, Configuration, Genesis, MembershipError, MembershipOperation,
    MembershipResult, OrganisationChange, ReplicaEntry,
};
use pbft_services::kv::{AccountEdit, Operation, PolicyEdit, Step};
use std::collections::BTreeMap;

/// The status of every client and operator.
#[derive(Clone)]
pub struct Clients {
    replicas: Vec<ReplicaEntry>,
    max_clients: usize,
    statuses: BTreeMap<ClientId, ClientStatus>,
}

impl Clients {
    pub fn new(genesis: &Genesis) -> Self {
        let client = |entry: &ClientEntry| {
            (entry.signing_key, ClientStatus::Client { transport_key: entry.transport_key, role: ClientRole::Write })
        };
        let operator = |entry: &ClientEntry| (entry.signing_key, ClientStatus::Operator { transport_key: entry.transport_key });
        let statuses = genesis.clients.iter().map(client).chain(genesis.operators.iter().map(operator)).collect();
        Self { replicas: genesis.replicas.clone(), max_clients: genesis.parameters.max_clients, statuses }
    }

    pub fn is_operator(&self, client: ClientId) -> bool {
        matches!(self.statuses.get(&client), Some(ClientStatus::Operator { .. }))
    }

    /// Whether the client's requests take effect.
    pub fn is_authorised(&self, client: ClientId) -> bool {
        matches!(self.statuses.get(&client), Some(ClientStatus::Client { .. } | ClientStatus::Operator { .. }))
    }

    /// Whether the client's role permits these operations. A read-only client may only read.
    pub fn is_permitted<'a>(&self, client: ClientId, operations: impl IntoIterator<Item = &'a [u8]>) -> bool {
        let reads = matches!(self.statuses.get(&client), Some(ClientStatus::Client { role: ClientRole::Read, .. }));
        !reads || operations.into_iter().all(|operation| Operation::decode(operation).is_ok_and(|operation| only_reads(&operation)))
    }

    /// Applies a change of the operators (R22).
    pub fn change_operators(&mut self, add: &[ClientEntry], remove: &[ClientId]) {
        self.statuses.extend(remove.iter().map(|operator| (*operator, ClientStatus::Revoked)));
        self.statuses
            .extend(add.iter().map(|entry| (entry.signing_key, ClientStatus::Operator { transport_key: entry.transport_key })));
    }

    /// The transport key of each client and operator that is not revoked.
    pub fn authorised(&self) -> BTreeMap<ClientId, PublicKey> {
        self.statuses.iter().filter_map(|(client, status)| Some((*client, status.transport_key()?))).collect()
    }

    /// The clients once a change of an organisation has executed. Simulated organisations join with unused keys (R22).
    pub fn after(&self, change: &OrganisationChange) -> Result<Self, MembershipError> {
        let mut next = self.clone();
        for client in &change.revoke_clients {
            let status = next.statuses.get_mut(client).ok_or(MembershipError::Unknown(*client))?;
            *status = ClientStatus::Revoked;
        }
        for client in &change.add_clients {
            // An operator that leaves could have filled the table, so the limit does not apply.
            if change.remove_operators.is_empty() && next.statuses.len() >= self.max_clients {
                return Err(MembershipError::TooManyClients { maximum: self.max_clients as u64 });
            }
            let status = ClientStatus::Client { transport_key: client.transport_key, role: ClientRole::Write };
            next.statuses.insert(client.signing_key, status);
        }
        Ok(next)
    }

    /// Admits or readmits the clients that a change of the policy adds.
    pub fn follow_edits(&mut self, edits: &[PolicyEdit]) {
        for edit in edits {
            if let PolicyEdit::Account(_, AccountEdit::AddKey { keys, .. }) = edit {
                let status = ClientStatus::Client { transport_key: keys.transport_key, role: ClientRole::Write };
                self.statuses.insert(keys.signing_key, status);
            }
        }
    }

    pub fn suspend(&mut self, client: ClientId) {
        self.statuses.insert(client, ClientStatus::Revoked);
    }

    /// Applies an operator's operation. `List` is not modelled, because simulated operators never send it.
    pub fn apply(&mut self, operation: &[u8], configuration: &Configuration) -> MembershipResult {
        let needs_approvals = configuration.protocol_version() >= 4 && configuration.threshold() > 1;
        let done = match MembershipOperation::decode(operation) {
            Ok(MembershipOperation::Add { .. } | MembershipOperation::Rotate { .. }) if needs_approvals => {
                Err(MembershipError::NeedsApprovals)
            }
            Ok(MembershipOperation::Add { client, role }) => self.add(client, role),
            Ok(MembershipOperation::Revoke { client }) => self.revoke(client),
            Ok(MembershipOperation::Rotate { client }) => self.rotate(client),
            Ok(MembershipOperation::List { .. }) | Err(_) => Err(MembershipError::Malformed),
        };
        done.map_or_else(MembershipResult::Refused, |status| {
            let (client, status) = status;
            self.statuses.insert(client, status);
            MembershipResult::Done
        })
    }

    fn add(&self, client: ClientEntry, role: ClientRole) -> Result<(ClientId, ClientStatus), MembershipError> {
        let ClientEntry { signing_key, transport_key } = client;
        match self.statuses.get(&signing_key) {
            Some(ClientStatus::Client { .. }) => return Err(MembershipError::AlreadyAuthorised(signing_key)),
            Some(ClientStatus::Operator { .. }) => return Err(MembershipError::IsOperator(signing_key)),
            Some(ClientStatus::Revoked) => return Err(MembershipError::Revoked(signing_key)),
            None => {}
        }
        self.check_unused(signing_key.0)?;
        self.check_unused(transport_key)?;
        if self.statuses.len() >= self.max_clients {
            return Err(MembershipError::TooManyClients { maximum: self.max_clients as u64 });
        }
        Ok((signing_key, ClientStatus::Client { transport_key, role }))
    }

    fn revoke(&self, client: ClientId) -> Result<(ClientId, ClientStatus), MembershipError> {
        match self.statuses.get(&client) {
            Some(ClientStatus::Client { .. }) => Ok((client, ClientStatus::Revoked)),
            Some(ClientStatus::Operator { .. }) => Err(MembershipError::IsOperator(client)),
            Some(ClientStatus::Revoked) => Err(MembershipError::Revoked(client)),
            None => Err(MembershipError::Unknown(client)),
        }
    }

    fn rotate(&self, client: ClientEntry) -> Result<(ClientId, ClientStatus), MembershipError> {
        let ClientEntry { signing_key, transport_key } = client;
        let status = match self.statuses.get(&signing_key) {
            Some(ClientStatus::Client { role, .. }) => ClientStatus::Client { transport_key, role: *role },
            Some(ClientStatus::Operator { .. }) => ClientStatus::Operator { transport_key },
            Some(ClientStatus::Revoked) => return Err(MembershipError::Revoked(signing_key)),
            None => return Err(MembershipError::Unknown(signing_key)),
        };
        self.check_unused(transport_key)?;
        Ok((signing_key, status))
    }

    fn check_unused(&self, key: PublicKey) -> Result<(), MembershipError> {
        let of_replicas = self.replicas.iter().any(|entry| entry.signing_key == key || entry.transport_key == key);
        let of_clients = self.statuses.iter().any(|(name, status)| name.0 == key || status.transport_key() == Some(key));
        if of_replicas || of_clients { Err(MembershipError::KeyInUse(key)) } else { Ok(()) }
    }
}

fn only_reads(operation: &Operation) -> bool {
    let reads = |step: &Step| !matches!(step, Step::Put { .. } | Step::Delete { .. });
    match operation {
        Operation::Step(step) => reads(step),
        Operation::CompareAndSwap { .. } => false,
        Operation::Transaction { success, failure, .. } => success.iter().all(reads) && failure.iter().all(reads),
    }
}
