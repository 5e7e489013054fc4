//! [`Secret`], and its file.

use super::SealError;
use pbft_os::{Kind, check_key_permissions, key_path, read_text};
use pbft_services::kv::SecretId;
use pbft_text::Limit;
use ring::digest::{Context, SHA256};
use std::fmt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const PREFIX: &str = "pbft-sealing-secret-1:";
const FILE: Kind = Kind { name: "a secret", private: true, replaces: None };
const ID_LABEL: &[u8] = b"pbft sealing secret id 1";

/// The secret of a sealed range. It is erased from memory when dropped, and never printed.
#[derive(Clone)]
pub struct Secret {
    id: SecretId,
    bytes: Zeroizing<[u8; 32]>,
}

impl Secret {
    /// Generates a secret from the operating system's random source.
    pub fn generate() -> Result<Self, SealError> {
        let mut bytes = Zeroizing::new([0; 32]);
        getrandom::fill(bytes.as_mut()).map_err(|error| SealError::NoRandomness(error.to_string()))?;
        Ok(Self::from_bytes(&bytes))
    }

    /// Wraps 32 random bytes, such as those that a program keeps in a vault.
    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        let mut hash = Context::new(&SHA256);
        hash.update(ID_LABEL);
        hash.update(bytes);
        let id = hash.finish().as_ref().first_chunk().copied().unwrap_or_default();
        Self { id: SecretId(id), bytes: Zeroizing::new(*bytes) }
    }

    /// The 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.bytes
    }

    /// The ID under which the policy and the sealed values name it.
    pub const fn id(&self) -> SecretId {
        self.id
    }

    /// The file in which a client's home keeps a secret: `keys/ID.secret`, or else systemd's credential of that name.
    pub fn path(home: &Path, id: SecretId) -> PathBuf {
        key_path(home, &format!("{id}.secret"))
    }

    /// Reads a secret from a client's home. Returns `None` if the home does not have it.
    pub fn load(home: &Path, id: SecretId) -> Result<Option<Self>, SealError> {
        let path = Self::path(home, id);
        let unusable = |problem: String| SealError::File { path: path.clone(), problem };
        if !path.try_exists().map_err(|error| unusable(error.to_string()))? {
            return Ok(None);
        }
        let text = Zeroizing::new(read_text(&path, Limit::KEY).map_err(|error| unusable(error.to_string()))?);
        check_key_permissions(&path).map_err(|error| unusable(error.to_string()))?;
        match Self::parse(&text) {
            Some(secret) if secret.id == id => Ok(Some(secret)),
            Some(_) => Err(unusable("it holds another secret than its name says: have a holder share the right one".to_owned())),
            None => Err(unusable(format!("expected one line, {PREFIX} and 64 hexadecimal digits: have a holder share it again"))),
        }
    }

    /// Durably writes the secret into a client's home, readable only by its owner. It replaces no file.
    pub fn save(&self, home: &Path) -> Result<PathBuf, SealError> {
        let path = Self::path(home, self.id);
        let digits = Zeroizing::new(hex::encode(self.as_bytes()));
        let line = Zeroizing::new(format!("{PREFIX}{}\n", *digits));
        match FILE.write(&path, line.as_bytes()) {
            Ok(()) => Ok(path),
            Err(error) => Err(SealError::File { path, problem: error.to_string() }),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut bytes = Zeroizing::new([0; 32]);
        hex::decode_to_slice(text.trim().strip_prefix(PREFIX)?.trim(), bytes.as_mut()).ok()?;
        Some(Self::from_bytes(&bytes))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Secret {}", self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_file_is_read_as_editors_save_it_and_must_be_private_and_match_its_name() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("keys")).unwrap();
        let secret = Secret::from_bytes(&[0xab; 32]);
        let load = || Secret::load(home.path(), secret.id()).map(|found| found.map(|secret| *secret.as_bytes()));
        assert_eq!(load().unwrap(), None);
        let path = secret.save(home.path()).unwrap();
        assert_eq!(load().unwrap(), Some([0xab; 32]));
        assert!(secret.save(home.path()).is_err());

        let windows = format!("\u{feff}{PREFIX} {} \r\n", "AB".repeat(32));
        fs::write(&path, windows).unwrap();
        assert_eq!(load().unwrap(), Some([0xab; 32]));
        for (digits, problem) in [("ac".repeat(32), "another secret"), ("ab".repeat(31), "expected one line")] {
            fs::write(&path, format!("{PREFIX}{digits}")).unwrap();
            let message = load().unwrap_err().to_string();
            assert!(message.contains(problem) && !message.contains(&digits), "{message}");
        }
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(load().unwrap_err().to_string().contains("chmod 600"));
    }
}
