//! The configuration of one epoch, and the rules for amending it.

use super::address::Address;
use super::change::{Amendment, Approval, Change, SignedChange};
use super::error::ChangeError;
use super::limits::MAX_EPOCH;
use super::service_settings::{QUOTA_BYTES, ServiceSettings};
use crate::{CLIENT_CHANGES_PROTOCOL, ClientId, Domain, Epoch, FAST_PATH_PROTOCOL, Genesis, GenesisError, ReplicaId, Signer};
use pbft_crypto::{Digest, PublicKey};
use std::collections::BTreeSet;
use std::fmt;
use std::iter::successors;
use std::sync::Arc;

/// The members and parameters of a cluster in one epoch (R22). It links to all earlier configurations.
///
/// A configuration is valid, but only a [`Chain`](super::Chain) proves that the cluster adopted it.
#[derive(Clone)]
pub struct Configuration {
    domain: Domain,
    digest: Digest,
    amended: Arc<Genesis>,
    addresses: Vec<Address>,
    threshold: u32,
    protocol_version: u16,
    service: ServiceSettings,
    previous: Option<Arc<Self>>,
}

impl Configuration {
    /// The configuration of epoch 0.
    pub fn of_genesis(genesis: Arc<Genesis>) -> Self {
        let cluster = genesis.cluster_id();
        Self {
            domain: Domain { cluster, epoch: Epoch(0) },
            digest: cluster,
            addresses: genesis.replica_ids().map(Address::Configured).collect(),
            threshold: genesis.threshold(),
            protocol_version: genesis.protocol_version(),
            service: genesis.service_settings(),
            amended: genesis,
            previous: None,
        }
    }

    /// The cluster id and the epoch.
    pub const fn domain(&self) -> &Domain {
        &self.domain
    }

    /// The epoch.
    pub const fn epoch(&self) -> Epoch {
        self.domain.epoch
    }

    /// The digest, which covers all earlier configurations. In epoch 0 it is the cluster id.
    pub const fn digest(&self) -> Digest {
        self.digest
    }

    /// The genesis with this epoch's replicas, operators, parameters and protocol version. After epoch 0 it lists no clients, and
    /// its hash is not the cluster id.
    pub const fn amended(&self) -> &Arc<Genesis> {
        &self.amended
    }

    /// The original genesis.
    pub fn genesis(&self) -> &Arc<Genesis> {
        &self.history().last().unwrap_or(self).amended
    }

    /// The replicas' addresses, ordered by id.
    pub fn addresses(&self) -> &[Address] {
        &self.addresses
    }

    /// The number of operators that must sign a change, k.
    pub const fn threshold(&self) -> u32 {
        self.threshold
    }

    /// The protocol version.
    pub const fn protocol_version(&self) -> u16 {
        self.protocol_version
    }

    /// Whether the epoch has the fast path (R31). Unlike [`Genesis::has_fast_path`], this does not parse the cluster's name.
    pub const fn has_fast_path(&self) -> bool {
        self.protocol_version >= FAST_PATH_PROTOCOL
    }

    /// Whether clients are added and re-keyed only with several operators' signatures, also while there is no policy (R8).
    pub const fn clients_need_approvals(&self) -> bool {
        self.protocol_version >= CLIENT_CHANGES_PROTOCOL && self.threshold > 1
    }

    /// The service version.
    pub const fn service_version(&self) -> u32 {
        self.service.version
    }

    /// The version of the store, if the service has one.
    pub fn store_version(&self) -> u32 {
        self.amended.store_version(self.service.version)
    }

    /// The service version and the quota.
    pub const fn service_settings(&self) -> ServiceSettings {
        self.service
    }

    /// The configuration of the previous epoch.
    pub const fn previous(&self) -> Option<&Arc<Self>> {
        self.previous.as_ref()
    }

    /// This configuration and all earlier ones, newest first.
    pub fn history(&self) -> impl Iterator<Item = &Self> {
        successors(Some(self), |configuration| configuration.previous.as_deref())
    }

    /// The id of the replica with this signing key.
    pub fn replica_with(&self, signing_key: PublicKey) -> Option<ReplicaId> {
        let mut replicas = self.amended.replica_ids().zip(&self.amended.replicas);
        replicas.find(|(_, entry)| entry.signing_key == signing_key).map(|(id, _)| id)
    }

    /// The id in this epoch of the key that was `replica` in an earlier one, if it is still a member.
    pub fn current_id(&self, epoch: Epoch, replica: ReplicaId) -> Option<ReplicaId> {
        let then = self.history().find(|configuration| configuration.epoch() == epoch)?;
        self.replica_with(then.amended.replica(replica)?.signing_key)
    }

    /// Whether `key` is a current operator's signing key.
    pub fn is_operator(&self, key: ClientId) -> bool {
        self.amended.operators.iter().any(|entry| entry.signing_key == key)
    }

    /// Whether the genesis or any configuration up to this one lists the key.
    pub fn has_listed(&self, key: PublicKey) -> bool {
        self.history().any(|Self { amended, .. }| {
            let mut clients = amended.operators.iter().chain(&amended.clients);
            amended.replicas.iter().any(|entry| [entry.signing_key, entry.transport_key].contains(&key))
                || clients.any(|entry| [entry.signing_key.0, entry.transport_key].contains(&key))
        })
    }

    /// The change that makes this amendment.
    pub const fn propose(&self, amendment: Amendment) -> Change {
        Change { cluster: self.domain.cluster, epoch: self.domain.epoch, configuration: self.digest, amendment }
    }

    /// Checks that k distinct operators, and nobody else, have signed `digest`.
    pub fn check_approvals(&self, digest: &Digest, approvals: &[Approval]) -> Result<(), ChangeError> {
        let mut signers = BTreeSet::new();
        for approval in approvals {
            if !self.is_operator(approval.operator) {
                return Err(ChangeError::NotAnOperator(approval.operator));
            }
            if !signers.insert(approval.operator) || !approval.is_for(digest) {
                return Err(ChangeError::BadSignature(approval.operator));
            }
        }
        let (found, required) = (count(signers.len()), self.threshold);
        if found < required { Err(ChangeError::TooFewSignatures { found, required }) } else { Ok(()) }
    }

    /// The next configuration, if the change is valid and k operators have signed it.
    pub fn apply_signed(self: &Arc<Self>, signed: &SignedChange) -> Result<Self, ChangeError> {
        self.check_target(&signed.change)?;
        self.check_approvals(&signed.change.digest(), &signed.approvals)?;
        self.apply(&signed.change)
    }

    /// The next configuration, if the change is valid.
    pub fn apply(self: &Arc<Self>, change: &Change) -> Result<Self, ChangeError> {
        self.check_target(change)?;
        if self.epoch().0 >= MAX_EPOCH {
            return Err(ChangeError::TooManyEpochs);
        }
        if let Some(key) = change.amendment.new_keys().into_iter().find(|key| self.has_listed(*key)) {
            return Err(ChangeError::KeyInUse(key));
        }
        let mut next = Self {
            domain: Domain { epoch: Epoch(self.epoch().0.saturating_add(1)), ..self.domain },
            digest: change.digest(),
            previous: Some(self.clone()),
            ..(**self).clone()
        };
        next.amend(&change.amendment)?;
        next.check(self)?;
        Ok(next)
    }

    fn check_target(&self, change: &Change) -> Result<(), ChangeError> {
        if change.cluster != self.domain.cluster {
            return Err(ChangeError::OtherCluster(change.cluster));
        }
        if (change.epoch, change.configuration) != (self.epoch(), self.digest) {
            return Err(ChangeError::Stale { proposed: change.epoch, current: self.epoch() });
        }
        Ok(())
    }

    fn amend(&mut self, amendment: &Amendment) -> Result<(), ChangeError> {
        let mut amended = Genesis { clients: Vec::new(), ..(*self.amended).clone() };
        amended.parameters.first_threshold = None;
        if let Some(replica) = amendment.leaver().filter(|replica| amended.replica(*replica).is_none()) {
            return Err(ChangeError::UnknownReplica(replica));
        }
        match amendment.clone() {
            Amendment::AddReplica { keys, address } => {
                amended.replicas.push(keys);
                self.addresses.push(address);
            }
            Amendment::RemoveReplica { replica } => {
                amended.replicas.remove(replica.0 as usize);
                self.addresses.remove(replica.0 as usize);
            }
            Amendment::ReplaceReplica { replica, keys, address } => {
                let place = replica.0 as usize..=replica.0 as usize;
                amended.replicas.splice(place.clone(), [keys]);
                if let Some(address) = address {
                    self.addresses.splice(place, [address]);
                }
            }
            Amendment::Operators { add, remove, threshold } => {
                if let Some(unknown) = remove.iter().find(|operator| !self.is_operator(**operator)) {
                    return Err(ChangeError::NotAnOperator(*unknown));
                }
                amended.operators.retain(|entry| !remove.contains(&entry.signing_key));
                amended.operators.extend(add);
                self.threshold = threshold;
            }
            Amendment::Parameters(parameters) => amended.parameters = parameters,
            Amendment::Versions { protocol, service } => {
                (self.protocol_version, self.service.version) = (protocol, service);
                amended.set_protocol_version(protocol);
            }
            Amendment::Quota { bytes } => self.service.quota_bytes = bytes,
            Amendment::Organisation(change) => {
                change.check(self.protocol_version)?;
                return amendment.parts().iter().try_for_each(|part| self.amend(part));
            }
        }
        self.amended = Arc::new(amended);
        Ok(())
    }

    fn check(&self, previous: &Self) -> Result<(), ChangeError> {
        self.amended.check().map_err(invalid)?;
        let (operators, genesis) = (self.amended.operators.len(), self.genesis());
        let problem = if !(1..=count(operators)).contains(&self.threshold) {
            format!(
                "it has {operators} operators and requires {} signatures; at least one, and at most all, must sign",
                self.threshold
            )
        } else if self.amended.parameters.requests_in_flight != previous.amended.parameters.requests_in_flight {
            "requests_in_flight cannot change, because forgotten requests could then run again".to_owned()
        } else if self.amended.parameters.first_threshold.is_some() {
            "only a genesis has first_threshold: use pbft change threshold".to_owned()
        } else if self.protocol_version < previous.protocol_version || self.service.version < previous.service.version {
            "a version cannot be lowered".to_owned()
        } else if !QUOTA_BYTES.contains(&self.service.quota_bytes) {
            "the quota must be from 1 KiB to 1 TiB".to_owned()
        } else if let Some(mistake) = self.addresses.iter().find_map(|address| address.mistake(genesis)) {
            mistake
        } else {
            return Ok(());
        };
        Err(ChangeError::Invalid(problem))
    }
}

impl Signer {
    /// A signer with the same key for an epoch, or `None` if the key is not a member's in that epoch (R22).
    pub fn in_epoch(&self, configuration: &Configuration) -> Option<Self> {
        let replica = configuration.replica_with(self.public_key())?;
        Some(self.reseated(replica, *configuration.domain()))
    }
}

fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// Rewords an error, which would otherwise blame the genesis.
fn invalid(error: GenesisError) -> ChangeError {
    ChangeError::Invalid(match error {
        GenesisError::DuplicateKey(key) => return ChangeError::KeyInUse(key),
        GenesisError::TooFewReplicas(found) => format!("it has {found} replicas, and a cluster needs at least 4; add one first"),
        GenesisError::TooManyReplicas(found) => format!("it has {found} replicas, and at most 100 are supported"),
        GenesisError::BadKey(key) => format!("{key} is not a usable Ed25519 public key"),
        GenesisError::TooManyClients { found, limit } => format!("it has {found} operators, but max_clients is {limit}"),
        GenesisError::Parameter { name, rule } => format!("{name} must be {rule}"),
    })
}

/// The digest covers everything else.
impl PartialEq for Configuration {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl Eq for Configuration {}

impl fmt::Debug for Configuration {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Configuration").field("epoch", &self.epoch()).field("digest", &self.digest).finish_non_exhaustive()
    }
}
