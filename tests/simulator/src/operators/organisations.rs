//! Draws the changes with which an organisation joins, leaves or is replaced, in a cluster without a policy (R22).

use crate::genesis::client_entry;
use crate::world::World;
use pbft_message::{Address, Amendment, Configuration, JoiningReplica, OrganisationChange, ReplicaId};

impl World {
    /// Extends a change of a replica to its organisation's operator and clients. Other amendments stay as they are.
    pub(super) fn extend_to_organisation(&mut self, current: &Configuration, amendment: Amendment) -> Amendment {
        let joining_keys = match &amendment {
            Amendment::AddReplica { keys, .. } | Amendment::ReplaceReplica { keys, .. } => Some(keys.clone()),
            Amendment::RemoveReplica { .. } => None,
            _ => return amendment,
        };
        let mut change = OrganisationChange { leaving_replica: amendment.leaver(), ..OrganisationChange::default() };
        if change.leaving_replica.is_some() {
            change.revoke_clients = std::mem::take(&mut self.operators.newcomers_clients);
            change.revoke_clients.retain(|client| self.history.reference.is_authorised(*client));
        }
        if let Some(keys) = joining_keys {
            change.joining_replica = Some(JoiningReplica { keys, address: Address::Configured(ReplicaId(0)) });
            change.add_operators = vec![client_entry(self.operators.new_key())];
            // With two clients, the limit on clients can refuse the second after the first was added.
            change.add_clients = vec![client_entry(self.operators.new_key()), client_entry(self.operators.new_key())];
            self.operators.newcomers_clients.extend(change.add_clients.iter().map(|entry| entry.signing_key));
        }
        let mut approvers = self.operators.all_keys(current).len() + change.add_operators.len();
        if change.leaving_replica.is_some() && approvers > 1 {
            change.remove_operators = vec![self.oldest_approver(current)];
            approvers -= 1;
        }
        change.threshold = self.rng.between(1, approvers as u64) as u32;
        // An unknown client makes the change fail after its other revocations.
        if self.rng.percent(20) {
            change.revoke_clients.push(client_entry(self.operators.new_key()).signing_key);
        }
        Amendment::Organisation(Box::new(change))
    }
}
