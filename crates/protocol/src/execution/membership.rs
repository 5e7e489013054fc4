//! The operations with which operators add, revoke and list clients and rotate their transport keys (R8).

use super::client_table::{ClientTable, client_status, is_in_table};
use super::cluster_state::ClusterState;
use pbft_crypto::PublicKey;
use pbft_message::{
    ClientEntry, ClientId, ClientRole, ClientStatus, MembershipError, MembershipOperation, MembershipResult, OrganisationChange,
};
use std::collections::BTreeSet;

/// The maximum number of clients in one page of a listing.
const MAX_LISTED: usize = 100;
/// An upper bound on the encoded size of one client in a listing.
const LIST_ENTRY_BYTES: usize = 128;

/// The encoded size of [`MembershipResult::Done`].
const DONE_BYTES: usize = 4;

/// Whether the operators together can undo a revocation.
#[derive(Clone, Copy)]
pub enum Revocation {
    Permanent,
    Reversible,
}

/// Whether a known client keeps its role when a change of the policy adds it again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Roles {
    Kept,
    Replaced,
}

/// Runs one operation of an operator. The encoded result fits in `budget` bytes, unless it is a refusal.
pub fn run(
    table: &mut ClientTable,
    cluster: &ClusterState,
    operation: &[u8],
    revocation: Revocation,
    budget: usize,
) -> MembershipResult {
    // Refuse if `Done` would be truncated: the operator could not tell whether the operation took effect.
    if budget < DONE_BYTES {
        return MembershipResult::Refused(MembershipError::Malformed);
    }
    let done = match MembershipOperation::decode(operation) {
        Ok(MembershipOperation::Add { client, role }) => add(table, cluster, &client, role),
        Ok(MembershipOperation::Revoke { client }) => revoke(table, client, revocation),
        Ok(MembershipOperation::List { after }) => return list(table, after, budget),
        Ok(MembershipOperation::Rotate { client }) => rotate(table, cluster, &client),
        Err(_) => Err(MembershipError::Malformed),
    };
    done.map_or_else(MembershipResult::Refused, |()| MembershipResult::Done)
}

/// The table after the operations of a policy change. Each client gets the keys that they name, whatever one operator has done before (R28).
pub fn updated(
    table: &ClientTable,
    cluster: &ClusterState,
    operations: Vec<MembershipOperation>,
    roles: Roles,
) -> Result<ClientTable, MembershipError> {
    let mut table = table.clone();
    for operation in operations {
        update(&mut table, cluster, operation, roles)?;
    }
    Ok(table)
}

/// Applies one operation that enough operators have signed.
fn update(
    table: &mut ClientTable,
    cluster: &ClusterState,
    operation: MembershipOperation,
    roles: Roles,
) -> Result<(), MembershipError> {
    match operation {
        MembershipOperation::Add { client, role } => match client_status(table, client.signing_key) {
            Some(ClientStatus::Client { transport_key, role: present }) => {
                let role = if roles == Roles::Kept { present } else { role };
                if transport_key != client.transport_key {
                    rotate(table, cluster, &client)?;
                }
                table.set_status(client.signing_key, ClientStatus::Client { transport_key: client.transport_key, role });
            }
            _ if table.is_suspended(client.signing_key) => {
                check_new_key(table, cluster, client.transport_key)?;
                let was_reader = cluster.safeguards().suspended_readers.contains(&client.signing_key);
                let role = if was_reader { ClientRole::Read } else { role };
                table.set_status(client.signing_key, ClientStatus::Client { transport_key: client.transport_key, role });
            }
            _ => add(table, cluster, &client, role)?,
        },
        MembershipOperation::Revoke { client } if table.is_suspended(client) => table.revoke(client),
        MembershipOperation::Revoke { client } => match revoke(table, client, Revocation::Permanent) {
            Ok(()) | Err(MembershipError::Revoked(_)) => {}
            Err(error) => return Err(error),
        },
        MembershipOperation::List { .. } | MembershipOperation::Rotate { .. } => return Err(MembershipError::Malformed),
    }
    Ok(())
}

/// The table after [`ClientEdits`](pbft_message::ClientEdits). Unlike one operator, they can readmit a suspended client, and revoke
/// one for good.
pub fn after_edits(
    table: &ClientTable,
    cluster: &ClusterState,
    operations: &[MembershipOperation],
) -> Result<ClientTable, MembershipError> {
    let mut table = table.clone();
    for operation in operations {
        match operation {
            MembershipOperation::Rotate { client } => rotate(&mut table, cluster, client)?,
            _ => update(&mut table, cluster, operation.clone(), Roles::Kept)?,
        }
    }
    Ok(table)
}

/// The table after a change that expels an operator from a cluster without a policy. `claimed` are all keys that the change gives out.
///
/// That operator may be able to change the table alone, so no such change may cause a refusal. A client that holds a claimed key is suspended,
/// and the limit on clients does not apply (R22).
pub fn after_expulsion(
    table: &ClientTable,
    cluster: &ClusterState,
    change: &OrganisationChange,
    claimed: &[PublicKey],
) -> Result<ClientTable, MembershipError> {
    let revocations = change.revoke_clients.iter().map(|client| MembershipOperation::Revoke { client: *client }).collect();
    let mut table = updated(table, cluster, revocations, Roles::Kept)?;
    let mut keys = BTreeSet::new();
    for key in claimed.iter().copied() {
        key.check().map_err(|_| MembershipError::BadKey(key))?;
        if !keys.insert(key) || is_reserved(cluster, key) {
            return Err(MembershipError::KeyInUse(key));
        }
    }
    let entries: Vec<(ClientId, ClientStatus)> = table.entries().map(|(client, entry)| (*client, entry.status)).collect();
    for (holder, status) in entries {
        let Some(key) = status.transport_key().into_iter().chain([holder.0]).find(|key| keys.contains(key)) else { continue };
        match status {
            ClientStatus::Client { .. } => table.suspend(holder),
            ClientStatus::Operator { .. } if change.remove_operators.contains(&holder) => table.revoke(holder),
            ClientStatus::Operator { .. } => return Err(MembershipError::KeyInUse(key)),
            ClientStatus::Revoked => {}
        }
    }
    for client in &change.add_clients {
        let status = ClientStatus::Client { transport_key: client.transport_key, role: ClientRole::Write };
        // A client that is revoked for good stays so, because its old requests could run again.
        if table.status(client.signing_key).is_none() {
            table.put(client.signing_key, status);
        } else if table.is_suspended(client.signing_key) {
            table.set_status(client.signing_key, status);
        }
    }
    Ok(table)
}

fn add(table: &mut ClientTable, cluster: &ClusterState, client: &ClientEntry, role: ClientRole) -> Result<(), MembershipError> {
    let ClientEntry { signing_key, transport_key } = *client;
    match client_status(table, signing_key) {
        None => {}
        Some(ClientStatus::Revoked) => return Err(MembershipError::Revoked(signing_key)),
        Some(ClientStatus::Client { .. }) => return Err(MembershipError::AlreadyAuthorised(signing_key)),
        Some(ClientStatus::Operator { .. }) => return Err(MembershipError::IsOperator(signing_key)),
    }
    check_new_key(table, cluster, signing_key.0)?;
    check_new_key(table, cluster, transport_key)?;
    if signing_key.0 == transport_key {
        return Err(MembershipError::KeyInUse(transport_key));
    }
    let maximum = cluster.configuration().amended().parameters.max_clients;
    if table.entries().count() >= maximum {
        return Err(MembershipError::TooManyClients { maximum: maximum as u64 });
    }
    table.put(signing_key, ClientStatus::Client { transport_key, role });
    Ok(())
}

/// Replaces a transport key. The old key need not be remembered: it authenticated only connections, which cannot be replayed.
fn rotate(table: &mut ClientTable, cluster: &ClusterState, client: &ClientEntry) -> Result<(), MembershipError> {
    let ClientEntry { signing_key, transport_key } = *client;
    let status = match client_status(table, signing_key) {
        None => return Err(MembershipError::Unknown(signing_key)),
        Some(ClientStatus::Revoked) => return Err(MembershipError::Revoked(signing_key)),
        Some(ClientStatus::Client { role, .. }) => ClientStatus::Client { transport_key, role },
        Some(ClientStatus::Operator { .. }) => ClientStatus::Operator { transport_key },
    };
    check_new_key(table, cluster, transport_key)?;
    table.set_status(signing_key, status);
    Ok(())
}

fn check_new_key(table: &ClientTable, cluster: &ClusterState, key: PublicKey) -> Result<(), MembershipError> {
    key.check().map_err(|_| MembershipError::BadKey(key))?;
    if is_used(table, cluster, key) { Err(MembershipError::KeyInUse(key)) } else { Ok(()) }
}

fn revoke(table: &mut ClientTable, client: ClientId, revocation: Revocation) -> Result<(), MembershipError> {
    match client_status(table, client) {
        None => Err(MembershipError::Unknown(client)),
        Some(ClientStatus::Revoked) => Err(MembershipError::Revoked(client)),
        Some(ClientStatus::Operator { .. }) => Err(MembershipError::IsOperator(client)),
        Some(ClientStatus::Client { .. }) => {
            match revocation {
                Revocation::Permanent => table.revoke(client),
                Revocation::Reversible => table.suspend(client),
            }
            Ok(())
        }
    }
}

fn list(table: &ClientTable, after: Option<ClientId>, budget: usize) -> MembershipResult {
    let limit = budget.checked_div(LIST_ENTRY_BYTES).unwrap_or(0).min(MAX_LISTED);
    let mut clients: Vec<_> =
        table.entries_after(after).take(limit.saturating_add(1)).map(|(client, entry)| (*client, entry.status)).collect();
    let more = clients.len() > limit;
    clients.truncate(limit);
    MembershipResult::Clients { clients, more }
}

/// Whether a replica, client or operator uses this key, or is about to. All signing and transport keys must be distinct, and a
/// replica's keys are never reused.
fn is_used(table: &ClientTable, cluster: &ClusterState, key: PublicKey) -> bool {
    is_reserved(cluster, key) || is_in_table(table, key)
}

/// Whether a replica has ever had this key, or the pending change gives it out.
fn is_reserved(cluster: &ClusterState, key: PublicKey) -> bool {
    let replicas = cluster.configuration().history().flat_map(|configuration| &configuration.amended().replicas);
    let joining = cluster.pending().into_iter().flat_map(|change| change.amendment.new_keys());
    let mut others = replicas.flat_map(|entry| [entry.signing_key, entry.transport_key]).chain(joining);
    others.any(|other| other == key)
}
