//! Says in one line what an amendment does, without the configuration to which it applied.

use pbft_message::{Address, Amendment, OrganisationChange};
use pbft_text::size;

/// An amendment in one line.
pub fn amendment_text(amendment: &Amendment) -> String {
    match amendment {
        Amendment::AddReplica { keys, address } => {
            format!("Add a replica with the signing key {}, {}.", keys.signing_key, place(address))
        }
        Amendment::RemoveReplica { replica } => format!("Remove replica {replica}."),
        Amendment::ReplaceReplica { replica, keys, address } => {
            let place = address.as_ref().map_or_else(|| "at the same address".to_owned(), place);
            format!("Give replica {replica} the signing key {}, {place}.", keys.signing_key)
        }
        Amendment::Operators { add, remove, threshold } => {
            let added = add.iter().map(|entry| format!("Add operator {}. ", entry.signing_key));
            let removed = remove.iter().map(|operator| format!("Remove operator {operator}. "));
            added.chain(removed).chain([format!("Require {threshold} signatures for a change.")]).collect()
        }
        Amendment::Parameters(parameters) => {
            let settings = toml::Table::try_from(parameters).unwrap_or_default();
            let listed: Vec<String> = settings.iter().map(|(name, value)| format!("{name} = {value}")).collect();
            format!("Set the parameters: {}.", listed.join(", "))
        }
        Amendment::Versions { protocol, service } => {
            format!("Set the protocol version to {protocol}, and the service version to {service}.")
        }
        Amendment::Quota { bytes } => format!("Set the quota to {}.", size::display(*bytes)),
        Amendment::Organisation(change) => {
            let mut sentences: Vec<String> = amendment.parts().iter().map(amendment_text).collect();
            sentences.extend(client_lines(change));
            if !change.policy_edits.is_empty() {
                sentences.push(format!("Change revision {} of the policy.", change.policy_revision));
            }
            sentences.join(" ")
        }
        other => format!("{other:?}"),
    }
}

/// The clients that a change of an organisation revokes and adds without a policy.
pub fn client_lines(change: &OrganisationChange) -> Vec<String> {
    let revoked = change.revoke_clients.iter().map(|client| format!("Revoke client {client} permanently."));
    let added = change
        .add_clients
        .iter()
        .map(|entry| format!("Add client {}, with transport key {}.", entry.signing_key, entry.transport_key));
    revoked.chain(added).collect()
}

pub fn place(address: &Address) -> String {
    match address {
        Address::Configured(replica) => format!("at the address that each config.toml lists for replica {replica}"),
        Address::Announced { replicas, clients } if replicas == clients => format!("at {}", replicas.escape_debug()),
        Address::Announced { replicas, clients } => {
            format!("at {} (for clients, {})", replicas.escape_debug(), clients.escape_debug())
        }
    }
}
