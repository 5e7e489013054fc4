//! The secret that an account's gateways share. It keys their password hashes and their tokens.
//!
//! The file has one secret on each line. The first is used for new hashes and tokens, and the others are still accepted.

use pbft_os::{Kind, read_text};
use pbft_text::Limit;
use ring::hmac::{self, HMAC_SHA256, Key};
use std::fmt::Display;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const LIMIT: Limit = Limit { name: "a file of secrets", bytes: 4 << 10 };
const FILE: Kind = Kind { name: LIMIT.name, private: true, replaces: None };

/// The file of secrets cannot be read or created.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct SecretError {
    path: PathBuf,
    problem: String,
}

impl SecretError {
    pub(super) fn new(path: &Path, problem: impl Display) -> Self {
        Self { path: path.to_owned(), problem: problem.to_string() }
    }
}

/// The keys that are derived from one secret.
#[derive(Clone)]
pub struct Secret {
    /// Says which secret a hash needs, and reveals nothing about it.
    pub id: [u8; 8],
    pub for_passwords: hmac::Tag,
    pub for_tokens: Key,
}

impl Secret {
    pub fn new(bytes: &[u8; 32]) -> Self {
        let derive = |purpose: &str| hmac::sign(&Key::new(HMAC_SHA256, bytes), purpose.as_bytes());
        Self {
            id: derive("pbft secret id").as_ref().first_chunk().copied().unwrap_or_default(),
            for_passwords: derive("pbft passwords"),
            for_tokens: Key::new(HMAC_SHA256, derive("pbft tokens").as_ref()),
        }
    }
}

/// The secrets in a file. A missing file has none.
pub fn read(path: &Path) -> Result<Vec<Secret>, SecretError> {
    if path.try_exists().is_ok_and(|exists| !exists) {
        return Ok(Vec::new());
    }
    let text = read_text(path, LIMIT).map_err(|error| SecretError::new(path, error))?;
    let lines = (1_u32..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let parse = |(number, line): (u32, &str)| {
        let mut bytes = [0; 32];
        let problem =
            || format!("line {number} is not a secret: write 64 hexadecimal digits, as `openssl rand -hex 32` prints them");
        hex::decode_to_slice(line, &mut bytes).map(|()| Secret::new(&bytes)).map_err(|_| SecretError::new(path, problem()))
    };
    lines.map(parse).collect()
}

/// The secret for new hashes. Creates the file if it is missing.
pub fn current(path: &Path) -> Result<Secret, SecretError> {
    if !path.exists() {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map_err(|error| SecretError::new(path, error))?;
        match FILE.write(path, format!("{}\n", hex::encode(bytes)).as_bytes()) {
            Ok(()) => tracing::warn!(
                event = "secret_created",
                file = %path.display(),
                "created the secret for passwords: back it up, and copy it to the account's other gateways"
            ),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => {
                return Err(SecretError::new(path, format!("cannot create it ({error}): write `openssl rand -hex 32` to it")));
            }
        }
    }
    read(path)?.into_iter().next().ok_or_else(|| SecretError::new(path, "it holds no secret: write `openssl rand -hex 32` to it"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_secret_is_created_once_and_a_new_first_line_replaces_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        assert!(read(&path).unwrap().is_empty());
        let (old, new) = (current(&path).unwrap().id, Secret::new(&[0xab; 32]).id);
        assert_eq!((current(&path).unwrap().id, path.metadata().unwrap().permissions().mode() & 0o777), (old, 0o600));
        fs::write(&path, format!("\u{feff}# new\r\n {}\r\n\r\n{}", "AB".repeat(32), fs::read_to_string(&path).unwrap())).unwrap();
        assert_eq!(read(&path).unwrap().iter().map(|secret| secret.id).collect::<Vec<_>>(), [new, old]);
        assert_eq!(current(&path).unwrap().id, new);
        fs::write(&path, "\nhunter2").unwrap();
        let error = read(&path).err().unwrap().to_string();
        assert!(error.contains("line 2 is not a secret") && !error.contains("hunter2"), "{error}");
    }
}
