//! The signing key of an operator or client: a plain key file, an OpenSSH key, or a key that `ssh-agent` holds.

mod openssh;

pub use openssh::OpenSshKey;

use crate::ExternalSigner;
use pbft_crypto::{Digest, PublicKey, SecretKey, Signature};
use pbft_message::{Approval, ClientId};
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_warning;
use pbft_os::{key_path, read_secret_key};
use std::path::Path;

/// The contents of a home's `keys/signing.key`.
pub enum SigningKey {
    Plain(Box<SecretKey>),
    OpenSsh(Box<OpenSshKey>),
}

impl SigningKey {
    /// Reads the key. This needs neither a passphrase nor an agent.
    pub fn of_home(home: &Path) -> Result<Self, Failure> {
        let path = key_path(home, "signing.key");
        match OpenSshKey::read(&path)? {
            Some(key) => Ok(Self::OpenSsh(key.into())),
            None => read_secret_key(&path).map(|key| Self::Plain(key.into())).map_err(Failure::configuration),
        }
    }

    pub fn public(&self) -> PublicKey {
        match self {
            Self::Plain(key) => key.public(),
            Self::OpenSsh(key) => key.public,
        }
    }

    pub fn sign(&self, digest: &Digest) -> Result<Signature, Failure> {
        match self {
            Self::Plain(key) => Ok(key.sign(digest)),
            Self::OpenSsh(key) => key.sign(digest),
        }
    }

    /// Signs a proposal's digest as an operator.
    pub fn approve(&self, digest: &Digest) -> Result<Approval, Failure> {
        Ok(Approval { operator: ClientId(self.public()), signature: self.sign(digest)? })
    }
}

impl From<OpenSshKey> for ExternalSigner {
    fn from(key: OpenSshKey) -> Self {
        // The client's error has no room for the cause.
        Self::new(key.public, move |digest| key.sign(digest).inspect_err(|failure| print_warning(&failure.message)).ok())
    }
}

/// Generates a secret key.
pub fn random_key() -> Result<SecretKey, Failure> {
    SecretKey::generate().map_err(Failure::io)
}
