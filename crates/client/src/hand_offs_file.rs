//! The file in which a client keeps the hand-offs for its later processes (R22).

use pbft_message::Chain;
use pbft_os::{Kind, create_directory, hand_offs, parent_directory};
use std::path::{Path, PathBuf};

/// Only for [`check`], which never commits the file.
const ANY_FILE: Kind = Kind { name: "a hand-offs file", private: false, replaces: Some(|_| true) };

/// The hand-offs cannot be saved. The running client is not affected, but later ones start from an older list of replicas.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot save the hand-offs in {}: {problem}. Without them, this client is locked out at its next start once the replicas that \
     it knows are replaced or have new keys; set state_directory in its config.toml to a writable directory",
    path.display()
)]
pub struct SaveError {
    path: PathBuf,
    problem: String,
}

/// Saves the chain, unless another process has saved a longer one.
pub(crate) fn save(file: &Path, chain: &Chain) -> Result<(), SaveError> {
    if hand_offs::read(chain, file).map_err(|error| failed(file, error))?.epoch() > chain.epoch() {
        return Ok(());
    }
    create_directory(parent_directory(file)).and_then(|()| hand_offs::write(chain, file)).map_err(|error| failed(file, error))
}

/// Checks that the file can be written, without changing it.
pub(crate) fn check(file: &Path) -> Result<(), SaveError> {
    create_directory(parent_directory(file)).and_then(|()| ANY_FILE.create(file)).map(drop).map_err(|error| failed(file, error))
}

fn failed(file: &Path, problem: impl ToString) -> SaveError {
    SaveError { path: file.to_owned(), problem: problem.to_string() }
}
