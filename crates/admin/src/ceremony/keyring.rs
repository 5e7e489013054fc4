//! Access to the signing key of a home.
//!
//! A key in OpenSSH's format may need a passphrase, which only a program can ask for. The caller therefore supplies the keyring.

use crate::ceremony::caller_error::CallerError;
use crate::ceremony::card::PublicKeys;
use crate::ceremony::keys::{KeyError, read_key};
use pbft_crypto::{Digest, PublicKey, SecretKey, Signature};
use pbft_message::{Approval, ClientId};
use pbft_os::key_path;
use std::path::Path;

/// The public facts about a home's signing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HomeKey {
    /// The public half.
    pub public: PublicKey,
    /// Whether the file is in one of OpenSSH's formats, as that of a key in an HSM is.
    pub is_open_ssh: bool,
}

/// Reads the signing keys of homes, and signs with them.
pub trait Keyring: Sync {
    /// Reads a home's key, without asking for a passphrase.
    fn key(&self, home: &Path) -> Result<HomeKey, CallerError>;

    /// Signs with a home's key.
    fn sign(&self, home: &Path, digest: &Digest) -> Result<Signature, CallerError>;

    /// Signs a digest in the name of a home's operator or client.
    fn approve(&self, home: &Path, digest: &Digest) -> Result<Approval, CallerError> {
        Ok(Approval { operator: ClientId(self.key(home)?.public), signature: self.sign(home, digest)? })
    }
}

/// The keyring for the plain key files that this library creates.
#[derive(Clone, Copy, Debug)]
pub struct KeyFiles;

impl Keyring for KeyFiles {
    fn key(&self, home: &Path) -> Result<HomeKey, CallerError> {
        Ok(HomeKey { public: plain_key(home)?.public(), is_open_ssh: false })
    }

    fn sign(&self, home: &Path, digest: &Digest) -> Result<Signature, CallerError> {
        Ok(plain_key(home)?.sign(digest))
    }
}

fn plain_key(home: &Path) -> Result<SecretKey, CallerError> {
    read_key(&key_path(home, "signing.key")).map_err(|error| CallerError(Box::new(error)))
}

/// The public halves of a home's signing key and of the key in the file `transport_key`.
pub fn public_keys(keyring: &dyn Keyring, home: &Path, transport_key: &Path) -> Result<PublicKeys, KeyError> {
    Ok(PublicKeys { signing_key: keyring.key(home)?.public, transport_key: read_key(transport_key)?.public() })
}
