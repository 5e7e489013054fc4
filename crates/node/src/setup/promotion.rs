//! Switches a home to its next keys after a rotation (R22).

use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::keys::{KEY_FILES, NEXT_KEY_FILES, admit_key, read_key};
use crate::setup::pairing::end_pairing;
use crate::setup::signer::read_signing_key;
use pbft_crypto::SecretKey;
use pbft_os::{read_secret_key, sync_directory};
use rustix::fs::{Access, access};
use std::fs;
use std::io::ErrorKind;

impl Home {
    /// The signing key and the transport key that wait for a rotation, if both exist.
    pub(crate) fn next_keys(&self) -> Result<Option<[SecretKey; 2]>, HomeError> {
        let [signing, transport] = NEXT_KEY_FILES.map(|name| self.path.join("keys").join(name));
        if !signing.exists() || !transport.exists() {
            return Ok(None);
        }
        Ok(Some([admit_key(read_signing_key(&signing)?, &signing, &self.genesis)?, read_key(&transport, &self.genesis)?]))
    }

    /// The same home with another signing key and transport key. Its files stay as they are.
    pub(crate) fn with_keys(&self, [signing_key, transport_key]: [SecretKey; 2]) -> Self {
        Self { signing_key, transport_key, ..self.clone() }
    }

    /// Fails if this user could not switch the key files.
    pub(crate) fn check_promotion(&self) -> Result<(), HomeError> {
        let folder = self.path.join("keys");
        let writable = access(&folder, Access::WRITE_OK);
        writable.map_err(|error| HomeError::CreateData { path: folder.join(KEY_FILES[0]), source: error.into() })
    }

    /// Overwrites the key files with the next ones. The old signing key is thereby erased, unless it is external.
    pub(crate) fn promote(&self, keys: [SecretKey; 2]) -> Result<Self, HomeError> {
        end_pairing(&self.path)?;
        let folder = self.path.join("keys");
        for (next, current) in NEXT_KEY_FILES.into_iter().zip(KEY_FILES) {
            match fs::rename(folder.join(next), folder.join(current)).and_then(|()| sync_directory(&folder)) {
                Err(source) if source.kind() != ErrorKind::NotFound => {
                    return Err(HomeError::CreateData { path: folder.join(current), source });
                }
                _ => {}
            }
        }
        Ok(self.with_keys(keys))
    }

    /// Whether a crash has interrupted a promotion between its two files.
    pub(crate) fn is_half_promoted(&self) -> bool {
        let next = self.path.join("keys").join(NEXT_KEY_FILES[1]);
        read_secret_key(&next).is_ok_and(|key| key.public() == self.transport_key.public())
    }

    /// Completes a promotion that a crash interrupted.
    pub(crate) fn finish_promotion(self) -> Result<Self, HomeError> {
        if !self.is_half_promoted() {
            return Ok(self);
        }
        self.promote([self.signing_key.clone(), self.transport_key.clone()])
    }
}
