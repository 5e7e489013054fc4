//! Reads a replica's keys.

use crate::setup::home_error::HomeError;
use crate::setup::signer::read_signing_key;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{Genesis, ReplicaId};
use pbft_os::{key_path, read_secret_key};
use std::path::{Path, PathBuf};

/// The files in `keys/` that hold the signing key and the transport key that a rotation will bring in.
pub const NEXT_KEY_FILES: [&str; 2] = ["signing.next.key", "transport.next.key"];
pub(super) const KEY_FILES: [&str; 2] = ["signing.key", "transport.key"];

/// Reads the signing key and the transport key. They must be those that the genesis names for `replica`, or both be new.
pub(super) fn read_keys(home: &Path, genesis: &Genesis, replica: ReplicaId) -> Result<[SecretKey; 2], HomeError> {
    let [signing_path, transport_path] = KEY_FILES.map(|name| key_path(home, name));
    let signing = admit_key(read_signing_key(&signing_path)?, &signing_path, genesis)?;
    // A crash in `promote` leaves only the second of the next keys.
    let [next_signing, next_transport] = NEXT_KEY_FILES.map(|name| home.join("keys").join(name));
    let is_half_promoted = next_transport.exists() && !next_signing.exists() && !is_listed(genesis, signing.public());
    let transport = read_key(if is_half_promoted { &next_transport } else { &transport_path }, genesis)?;
    if is_listed(genesis, signing.public()) || is_listed(genesis, transport.public()) {
        let expected = genesis.replica(replica);
        if expected.is_none_or(|entry| entry.signing_key != signing.public()) {
            return Err(HomeError::WrongKey { path: signing_path, replica });
        }
        if expected.is_none_or(|entry| entry.transport_key != transport.public()) {
            if signing.is_external() {
                return Err(reused_signing_key(signing_path));
            }
            return Err(HomeError::WrongKey { path: transport_path, replica });
        }
    }
    Ok([signing, transport])
}

pub(super) fn read_key(path: &Path, genesis: &Genesis) -> Result<SecretKey, HomeError> {
    admit_key(read_secret_key(path)?, path, genesis)
}

pub(super) fn admit_key(key: SecretKey, path: &Path, genesis: &Genesis) -> Result<SecretKey, HomeError> {
    if key.is_development() && !genesis.test_network {
        return Err(HomeError::DevelopmentKey { path: path.to_owned() });
    }
    Ok(key)
}

/// The error for a new home with an external key that the cluster knows with another transport key (R16).
pub(super) fn reused_signing_key(path: PathBuf) -> HomeError {
    let reason = "the cluster knows this signing key with another transport key, so it may have voted with an earlier journal, and must \
                  never vote again. Create a new key in the HSM, and run pbft member restore --replica-key";
    HomeError::Config { path, reason: reason.to_owned() }
}

/// Whether the genesis gives the key to any replica or client.
pub(super) fn is_listed(genesis: &Genesis, key: PublicKey) -> bool {
    let mut clients = genesis.clients.iter().chain(&genesis.operators);
    genesis.replicas.iter().any(|entry| [entry.signing_key, entry.transport_key].contains(&key))
        || clients.any(|entry| [entry.signing_key.0, entry.transport_key].contains(&key))
}
