//! The membership changes recorded in a replica's home (R22).

use crate::setup::home::Home;
use crate::setup::home_error::{HomeError, read_error};
use crate::setup::keys::{is_listed, reused_signing_key};
use pbft_crypto::PublicKey;
use pbft_message::{Chain, ReplicaId};
use pbft_os::hand_offs;
use pbft_os::key_path;
use pbft_protocol::service::Service;
use pbft_replica::{INITIAL_STATE_FILE, read_hand_offs, unpack_initial_state};
use pbft_storage::{ChunkFiles, FileDisk, Identity};

impl Home {
    /// Whether the replica has the keys that the genesis names. Otherwise it joined later, or has rotated its keys.
    pub(crate) fn is_founder(&self) -> bool {
        is_listed(&self.genesis, self.signing_key.public())
    }

    /// The chain in the home's `hand-offs` file.
    pub(crate) fn chain_in_file(&self) -> Result<Chain, HomeError> {
        let path = self.path.join(hand_offs::FILE);
        hand_offs::read(&Chain::new(self.genesis.clone()), &path).map_err(|error| read_error(&path, error))
    }

    /// The longest chain that the `hand-offs` file and the journal prove. A journal that cannot be read adds nothing.
    pub fn chain(&self) -> Result<Chain, HomeError> {
        Ok(self.read_membership(self.chain_in_file()?).0)
    }

    /// Extends `known` from the journal, and returns the journal's owner too.
    pub(crate) fn read_membership(&self, known: Chain) -> (Chain, Option<PublicKey>) {
        let read = FileDisk::open_unlocked_to_read(&self.data()).ok().and_then(|disk| read_hand_offs(disk).ok());
        let Some((identity, hand_offs)) = read else { return (known, None) };
        (known.extend(&hand_offs).unwrap_or(known), Some(identity.owner))
    }

    /// The identity that the journal and the snapshots must have. After a rotation they keep the key that created them.
    pub fn data_identity(&self) -> Result<Identity, HomeError> {
        if self.is_founder() {
            return Ok(self.identity());
        }
        let (chain, owner) = self.read_membership(self.chain_in_file()?);
        Ok(self.identity_in(&chain, owner))
    }

    /// Accepts the journal's `owner` if replacements lead from that key to this replica's.
    pub(crate) fn identity_in(&self, chain: &Chain, owner: Option<PublicKey>) -> Identity {
        let predecessor = owner.filter(|owner| chain.lineage(*owner).contains(&self.signing_key.public()));
        Identity { owner: predecessor.unwrap_or(self.signing_key.public()), ..self.identity() }
    }

    /// Puts `service` into the initial state of a successor cluster. A replica that joined later never runs the first batches, and
    /// so needs no such state.
    pub(crate) fn load_initial_state(
        &self,
        identity: &Identity,
        service: &mut impl Service,
        files: Option<&ChunkFiles>,
    ) -> Result<(), HomeError> {
        if self.genesis.initial_state().is_none() || !is_listed(&self.genesis, identity.owner) {
            return Ok(());
        }
        let loaded = unpack_initial_state(FileDisk::open_unlocked_to_read(&self.path)?, &self.genesis, service, files);
        loaded.map_err(|error| HomeError::Config { path: self.path.join(INITIAL_STATE_FILE), reason: error.to_string() })
    }

    /// The first problem with the settings. A replica that joined later takes its id and the later members' addresses from the
    /// chain, so its `replica` and any surplus addresses are ignored.
    pub(crate) fn config_problem(&self) -> Option<String> {
        let mut config = self.config.clone();
        if !self.is_founder() {
            config.replica = ReplicaId(0);
            config.replicas.truncate(self.genesis.replica_count());
        }
        config.problem(&self.genesis)
    }

    /// Refuses an external signing key that a change admitted with another transport key.
    pub(crate) fn check_admitted_keys(&self, chain: &Chain) -> Result<(), HomeError> {
        let members = &chain.head().amended().replicas;
        let own = members.iter().find(|entry| entry.signing_key == self.signing_key.public());
        if self.signing_key.is_external() && own.is_some_and(|entry| entry.transport_key != self.transport_key.public()) {
            return Err(reused_signing_key(key_path(&self.path, "signing.key")));
        }
        Ok(())
    }

    /// The error for keys that no known epoch lists.
    pub(crate) fn not_a_member(&self, cause: &str) -> HomeError {
        let reason = format!("the genesis does not name this key, and no known change has admitted it: {cause}");
        HomeError::Config { path: key_path(&self.path, "signing.key"), reason }
    }
}

/// Whether any epoch of the chain has a replica with this signing key.
pub(crate) fn was_admitted(chain: &Chain, signing_key: PublicKey) -> bool {
    chain.head().history().any(|configuration| configuration.replica_with(signing_key).is_some())
}
