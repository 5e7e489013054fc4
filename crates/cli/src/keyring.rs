//! Lets the operating libraries use every kind of signing key that `pbft` accepts.

use pbft_admin::ceremony::CallerError;
use pbft_admin::ceremony::keyring::{HomeKey, Keyring};
use pbft_client::command::signing_key::SigningKey;
use pbft_crypto::{Digest, Signature};
use pbft_os::command::failure::Failure;
use pbft_os::{CodedError, ExitCode};
use std::path::Path;

/// Plain key files, OpenSSH keys, and keys that ssh-agent holds.
pub struct AnyKeys;

impl Keyring for AnyKeys {
    fn key(&self, home: &Path) -> Result<HomeKey, CallerError> {
        let key = SigningKey::of_home(home).map_err(caller_error)?;
        Ok(HomeKey { public: key.public(), is_open_ssh: matches!(key, SigningKey::OpenSsh(_)) })
    }

    fn sign(&self, home: &Path, digest: &Digest) -> Result<Signature, CallerError> {
        SigningKey::of_home(home).and_then(|key| key.sign(digest)).map_err(caller_error)
    }
}

/// Wraps a failure so that it comes back from the library unchanged.
pub fn caller_error(failure: Failure) -> CallerError {
    CallerError(Box::new(Coded(failure)))
}

/// `Failure` converts from every `CodedError`, so it cannot be one itself.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Coded(Failure);

impl CodedError for Coded {
    fn codes(&self) -> (ExitCode, &'static str) {
        (self.0.exit, self.0.code)
    }
}
