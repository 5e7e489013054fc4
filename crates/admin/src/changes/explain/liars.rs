//! Warns approvers of a change that lets a proven liar stay, or come back.

use super::describe::Description;
use crate::ceremony::Names;
use crate::diagnosis::observer::{Observer, QUERY_TIMEOUT, accused};
use pbft_client::Client;
use pbft_crypto::PublicKey;
use pbft_message::{Amendment, Configuration, ReplicaEntry, ReplicaId};
use std::collections::BTreeSet;
use std::time::Duration;

/// The replicas against which the cluster holds verified evidence. Without a network, none are known.
#[derive(Default)]
pub struct Liars {
    current: BTreeSet<ReplicaId>,
    /// The signing keys that have lied, and have left the cluster since.
    earlier: Vec<PublicKey>,
}

impl Liars {
    pub async fn fetch(client: &Client, time: Duration) -> Self {
        let observer = Observer::of_client(client.clone(), Vec::new(), time);
        let reports = observer.reports().await.unwrap_or_default();
        let (lies, earlier) = tokio::join!(observer.lies(&reports), observer.earlier_liars(QUERY_TIMEOUT));
        Self { current: accused(&lies), earlier: earlier.iter().map(|liar| liar.key).collect() }
    }

    /// Whether evidence can bear on an amendment.
    pub fn matter_to(amendment: &Amendment) -> bool {
        amendment.leaver().is_some() || amendment.parts().iter().any(|part| matches!(part, Amendment::AddReplica { .. }))
    }

    /// Whether an amendment takes a liar's seat from its organisation.
    pub fn is_eviction(&self, amendment: &Amendment, current: &Configuration, names: &Names) -> bool {
        match amendment {
            Amendment::RemoveReplica { replica } => self.current.contains(replica),
            Amendment::ReplaceReplica { replica, keys, .. } => {
                let new_owner = names.of_key(keys.signing_key);
                self.current.contains(replica) && new_owner.is_some() && new_owner != names.of_replica(current.amended(), *replica)
            }
            Amendment::Organisation(_) => amendment.parts().iter().any(|part| self.is_eviction(part, current, names)),
            _ => false,
        }
    }

    /// Adds what the evidence means for an amendment.
    pub fn explain(&self, description: &mut Description, amendment: &Amendment, current: &Configuration, names: &Names) {
        if let Some(replica) = amendment.leaver().filter(|replica| self.current.contains(replica)) {
            if self.is_eviction(amendment, current, names) {
                description.effects.push(format!("Replica {replica} is proven to have lied, and this evicts it."));
                description.warnings.extend(kept_powers(amendment, replica, current, names));
            } else {
                description.warnings.push(format!(
                    "replica {replica} is proven to have lied: see pbft evidence list. The evidence names only its old key, so unless \
                     another organisation holds the new keys, the liar keeps its seat"
                ));
            }
        }
        for part in amendment.parts() {
            if let Amendment::AddReplica { keys, .. } | Amendment::ReplaceReplica { keys, .. } = &part
                && let Some(owner) = self.lying_owner(keys, amendment.leaver(), current, names)
            {
                description
                    .warnings
                    .push(format!("the new keys are those of {owner}, which is proven to have lied with another key"));
            }
        }
    }

    /// The organisation that has the new keys on its card, if it has lied with another key than the one that leaves.
    fn lying_owner(
        &self,
        keys: &ReplicaEntry,
        leaver: Option<ReplicaId>,
        current: &Configuration,
        names: &Names,
    ) -> Option<String> {
        let owner = names.of_key(keys.signing_key)?;
        let staying = self.current.iter().filter(|replica| Some(**replica) != leaver);
        let of_members = staying.filter_map(|replica| names.of_replica(current.amended(), *replica));
        let mut lying = of_members.chain(self.earlier.iter().filter_map(|key| names.of_key(*key)));
        lying.find(|name| *name == owner)
    }
}

/// The warning for an eviction that takes only the replica from its organisation.
fn kept_powers(amendment: &Amendment, replica: ReplicaId, current: &Configuration, names: &Names) -> Option<String> {
    let owner = names.of_replica(current.amended(), replica).filter(|_| amendment.organisation().is_none())?;
    Some(format!(
        "{owner} keeps any operator key, clients and account that it has: pbft organisation replace or expel removes those too"
    ))
}
