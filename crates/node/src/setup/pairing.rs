//! Ties the journal of an external signing key to the transport key that was created with it (R16).
//!
//! A key in an HSM outlives its journal, so anyone can make a new home for it. No configuration lists the new transport key. This file
//! also stops that home if the old transport key is copied into it, as from a backup of `keys/`.

use crate::setup::home_error::{HomeError, read_error};
use pbft_crypto::PublicKey;
use pbft_os::{Kind, create_directory, read_text, sync_directory};
use pbft_text::Limit;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = "data/paired-transport-key";
const KIND: Kind = Kind { name: "a public key", private: true, replaces: None };

/// Records the transport key. Call it before the journal is created.
pub fn pair_journal(home: &Path, transport_key: PublicKey) -> Result<(), HomeError> {
    let path = home.join(FILE);
    let written = create_directory(&home.join("data")).and_then(|()| KIND.write(&path, format!("{transport_key}\n").as_bytes()));
    written.map_err(|source| HomeError::CreateData { path, source })
}

/// Refuses a journal that was created with another transport key.
pub fn check_pairing(home: &Path, transport_key: PublicKey) -> Result<(), HomeError> {
    let path = home.join(FILE);
    if !path.exists() {
        return Ok(());
    }
    if read_text(&path, Limit::KEY).map_err(|error| read_error(&path, error))?.parse() == Ok(transport_key) {
        return Ok(());
    }
    let reason = "this journal was created with another transport key, so the signing key may have voted with an earlier journal, and \
                  must never vote again. Create a new key in the HSM, and run pbft member restore --replica-key";
    Err(HomeError::Config { path: home.join("data"), reason: reason.to_owned() })
}

/// Lets a rotation replace the transport key. The new signing key has had no other journal.
pub(super) fn end_pairing(home: &Path) -> Result<(), HomeError> {
    let path = home.join(FILE);
    match fs::remove_file(&path).and_then(|()| sync_directory(&home.join("data"))) {
        Err(source) if source.kind() != ErrorKind::NotFound => Err(HomeError::CreateData { path, source }),
        _ => Ok(()),
    }
}
