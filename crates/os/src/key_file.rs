//! Reading and writing secret key files.

use crate::{Kind, agent, read_bytes};
use pbft_crypto::{SecretKey, pem};
use pbft_text::{Limit, ReadError, decode_text};
use rustix::process::{getegid, geteuid, getgroups};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};
use zeroize::Zeroizing;

const PREFIX: &str = "ed25519-secret:";
const KEY_FILE: Kind = Kind { name: "a key", private: true, replaces: None };
const ROOT: u32 = 0;

/// An error reading or writing a key file.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file is missing, unreadable, too large or in an unsupported format, or already exists when writing.
    #[error("key file {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file's group or other users have access to it.
    #[error(
        "key file {path} has mode {mode:04o}: only its owner may read it; run: chmod 600 {path} \
         (in a Kubernetes Secret volume, set defaultMode: 0400)"
    )]
    TooOpen {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The content is in no known key format.
    #[error("key file {path} is malformed: expected one line, ed25519-secret: and 64 hexadecimal digits, or PKCS#8 PEM")]
    Malformed {
        /// The file.
        path: PathBuf,
    },
}

/// The path of a key: in the home's `keys/`, or else among the credentials that systemd passes to the service.
pub fn key_path(home: &Path, name: &str) -> PathBuf {
    let own = home.join("keys").join(name);
    let credential = std::env::var_os("CREDENTIALS_DIRECTORY").map(|directory| Path::new(&directory).join(name));
    credential.filter(|credential| credential.exists() && !own.exists()).unwrap_or(own)
}

/// Durably writes a new secret key file with mode 0600; an existing file is never overwritten. For an
/// [external](SecretKey::is_external) key, it writes the public half in OpenSSH's format.
pub fn write_secret_key(path: &Path, key: &SecretKey) -> Result<(), KeyFileError> {
    let line = Zeroizing::new(if key.is_external() {
        agent::public_key_line(key.public())
    } else {
        format!("{PREFIX}{}\n", *Zeroizing::new(hex::encode(key.seed().as_ref())))
    });
    KEY_FILE.write(path, line.as_bytes()).map_err(|source| KeyFileError::Io { path: path.to_owned(), source })
}

/// Reads a secret key file, in the format of [`write_secret_key`] or as PKCS#8 PEM.
///
/// Fails if anyone but its owner has access to it. Root may also grant this process read access through the file's group.
pub fn read_secret_key(path: &Path) -> Result<SecretKey, KeyFileError> {
    let io_error = |source| KeyFileError::Io { path: path.to_owned(), source };
    let invalid = |message: String| io_error(io::Error::new(io::ErrorKind::InvalidData, message));
    let unsupported =
        |found: &str| invalid(format!("it holds {found}; expected an Ed25519 key from pbft keygen, or as unencrypted PKCS#8 PEM"));
    let bytes = Zeroizing::new(read_bytes(path, Limit::KEY).map_err(|error| match error {
        ReadError::Io(source) => io_error(source),
        error => invalid(error.to_string()),
    })?);
    check_key_permissions(path)?;
    let not_text = |error| invalid(format!("{error}. If it is binary DER, convert it with: openssl pkey -inform DER"));
    let text = Zeroizing::new(decode_text(&bytes).map_err(not_text)?);
    if let Some(key) = pem::decode(&text) {
        return key.map_err(unsupported);
    }
    decode(&text).ok_or_else(|| match other_format(text.trim()) {
        Some(found) => unsupported(found),
        None => KeyFileError::Malformed { path: path.to_owned() },
    })
}

/// Checks that a key file is as private as [`read_secret_key`] requires.
pub fn check_key_permissions(path: &Path) -> Result<(), KeyFileError> {
    let metadata = fs::metadata(path).map_err(|source| KeyFileError::Io { path: path.to_owned(), source })?;
    let mode = metadata.mode() & 0o7777;
    if !is_private(mode, metadata.uid(), geteuid().as_raw(), is_member(metadata.gid())) {
        return Err(KeyFileError::TooOpen { path: path.to_owned(), mode });
    }
    Ok(())
}

/// Kubernetes (`fsGroup`) and systemd (an ACL, which shows as group bits) hand a secret to a service as a file that root owns
/// and the group may read. Root needs no such grant, so it accepts only the read-only file that a volume would hold.
const fn is_private(mode: u32, owner: u32, user: u32, is_member: bool) -> bool {
    let is_granted = owner == ROOT && mode & 0o037 == 0 && (user != ROOT || (mode & 0o200 == 0 && is_member));
    mode & 0o077 == 0 || is_granted
}

fn is_member(group: u32) -> bool {
    getgroups().unwrap_or_default().into_iter().chain([getegid()]).any(|own| own.as_raw() == group)
}

fn decode(text: &str) -> Option<SecretKey> {
    let mut seed = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim().strip_prefix(PREFIX)?.trim(), seed.as_mut()).ok()?;
    Some(SecretKey::from_seed(&seed))
}

/// Names the formats, other than PEM, that are mistaken for a key file.
fn other_format(text: &str) -> Option<&'static str> {
    Some(match text {
        "" => "nothing",
        _ if text.contains("signing_key") => "public keys",
        _ if text.starts_with("ssh-") || text.starts_with("ecdsa-") => "an OpenSSH public key",
        _ if text.starts_with("PuTTY-") => "a PuTTY key",
        _ if text.contains("\"kty\"") => "a JSON Web Key",
        _ if text.starts_with("ZWQyNTUxOS1zZWNyZXQ6") || text.starts_with("LS0tLS1CRUdJTi") => {
            "a key encoded as base64 (decode it)"
        }
        _ if text.len() == 64 && text.chars().all(|char| char.is_ascii_hexdigit()) => {
            "bare hexadecimal digits (if they are a secret seed, put ed25519-secret: before them)"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// The PKCS#8 encoding of the seed `[7; 32]`.
    const PKCS8: &str = "MC4CAQAwBQYDK2VwBCIEIAcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH";

    fn read(bytes: impl AsRef<[u8]>) -> Result<SecretKey, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        read_secret_key(file.path()).map_err(|error| error.to_string())
    }

    fn pem(label: &str, body: &str) -> String {
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    }

    #[test]
    fn a_key_file_round_trips_is_never_overwritten_and_must_be_private() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("signing.key");
        let key = SecretKey::from_seed(&[7; 32]);
        write_secret_key(&path, &key).unwrap();
        assert_eq!(read_secret_key(&path).unwrap(), key);
        assert!(matches!(write_secret_key(&path, &key), Err(KeyFileError::Io { .. })));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert!(matches!(read_secret_key(&path), Err(KeyFileError::TooOpen { mode: 0o640, .. })));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        fs::write(&path, "secret").unwrap();
        assert!(matches!(read_secret_key(&path), Err(KeyFileError::Malformed { .. })));
    }

    #[test]
    fn only_root_may_share_a_key_and_only_for_reading_by_the_group() {
        let (service, other) = (10_001, 1000);
        assert!(is_private(0o440, ROOT, service, true) && is_private(0o640, ROOT, service, true), "Kubernetes");
        assert!(is_private(0o440, ROOT, ROOT, true), "Kubernetes, running as root");
        assert!(is_private(0o440, ROOT, service, false), "systemd");
        for (mode, owner, user) in [(0o444, ROOT, service), (0o460, ROOT, service), (0o440, other, service), (0o440, other, other)]
        {
            assert!(!is_private(mode, owner, user, true), "{mode:o} of {owner} for {user}");
        }
        assert!(!is_private(0o440, ROOT, ROOT, false));
    }

    #[test]
    fn both_formats_are_read_as_editors_save_them() {
        for text in [format!("{PREFIX}{}\n", "07".repeat(32)), pem("PRIVATE KEY", PKCS8)] {
            let windows = format!("\u{feff}{}", text.replace('\n', " \r\n"));
            for saved in [text.trim_end(), &text, &windows] {
                assert_eq!(read(saved), Ok(SecretKey::from_seed(&[7; 32])));
            }
        }
        assert_eq!(read(format!("{PREFIX}{}", "AB".repeat(32))), Ok(SecretKey::from_seed(&[0xab; 32])));
    }

    #[test]
    fn other_formats_are_named_without_showing_the_key() {
        for (text, name) in [
            (pem("OPENSSH PRIVATE KEY", PKCS8), "an OpenSSH private key"),
            (pem("ENCRYPTED PRIVATE KEY", PKCS8), "an encrypted key"),
            (pem("RSA PRIVATE KEY", PKCS8), "an RSA key"),
            (pem("PUBLIC KEY", PKCS8), "a public key"),
            (pem("PRIVATE KEY", &PKCS8.replace("K2Vw", "K2Vu")), "an X25519 key"),
            (pem("PRIVATE KEY", &PKCS8[..40]), "truncated"),
            ("0.\u{2}\u{1}\0".to_owned(), "binary DER"),
            ("e\0d\0".to_owned(), "save the file as UTF-8"),
            ("07".repeat(32), "bare hexadecimal"),
            ("x".repeat(70_000), "the limit for a key file is 64 KiB"),
        ] {
            let message = read(text).unwrap_err();
            assert!(message.contains(name) && !message.contains("BwcH") && !message.contains("0707"), "{message}");
        }
    }
}
