//! Reads Ed25519 keys in OpenSSH's formats, and signs with them through the agent or with their passphrase.

use pbft_crypto::{Digest, PublicKey, SecretKey, Signature};
use pbft_os::agent::Agent;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::escape_path;
use pbft_os::{ExitCode, check_key_permissions, read_text};
use pbft_text::Limit;
use ssh_key::public::KeyData;
use ssh_key::{Algorithm, PrivateKey};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use zeroize::Zeroizing;

const PASSPHRASE: Limit = Limit { name: "a passphrase", bytes: 4 << 10 };
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough to enter a PIN or to touch a smart card.
const SIGN_TIMEOUT: Duration = Duration::from_secs(120);

/// A command may load its home several times, but should ask for the passphrase only once.
static DECRYPTED: Mutex<BTreeMap<PublicKey, SecretKey>> = Mutex::new(BTreeMap::new());

/// An OpenSSH private key, or a public key whose secret half the agent holds.
pub struct OpenSshKey {
    pub public: PublicKey,
    private: Option<PrivateKey>,
    path: PathBuf,
}

impl OpenSshKey {
    /// Returns `None` if the file is unreadable or in another format.
    pub fn read(path: &Path) -> Result<Option<Self>, Failure> {
        let Ok(text) = read_text(path, Limit::KEY).map(Zeroizing::new) else { return Ok(None) };
        let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let text = Zeroizing::new(lines.join("\n"));
        let invalid = |problem: String| Failure::configuration(format!("key file {}: {problem}", path.display()));
        let damaged = |error: ssh_key::Error| invalid(format!("the OpenSSH key is damaged ({error}); copy it again"));
        let (public, private) = if text.starts_with("-----BEGIN OPENSSH PRIVATE KEY-----") {
            check_key_permissions(path).map_err(Failure::configuration)?;
            let private = PrivateKey::from_openssh(text.as_bytes()).map_err(damaged)?;
            (private.public_key().clone(), Some(private))
        } else if !["ssh-", "sk-", "ecdsa-"].iter().any(|prefix| text.starts_with(prefix)) {
            return Ok(None);
        } else if lines.len() > 1 {
            return Err(invalid("it has several lines: keep only the line of the key that is to sign".to_owned()));
        } else {
            (ssh_key::PublicKey::from_openssh(&text).map_err(damaged)?, None)
        };
        Ok(Some(Self { public: ed25519_key(public.key_data()).map_err(invalid)?, private, path: path.to_owned() }))
    }

    /// Makes sure that the key can sign, and asks for its passphrase if that is needed.
    pub fn unlock(&self) -> Result<(), Failure> {
        self.secret().map(drop)
    }

    pub(crate) fn sign(&self, digest: &Digest) -> Result<Signature, Failure> {
        match self.secret()? {
            Some(key) => Ok(key.sign(digest)),
            None => Agent::from_environment(SIGN_TIMEOUT).sign(self.public, digest).map_err(|problem| self.unavailable(problem)),
        }
    }

    /// The secret key, or `None` if the agent is to sign.
    fn secret(&self) -> Result<Option<SecretKey>, Failure> {
        let mut decrypted = DECRYPTED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(key) = decrypted.get(&self.public) {
            return Ok(Some(key.clone()));
        }
        let agent = Agent::from_environment(LIST_TIMEOUT);
        let private = match &self.private {
            None => return agent.check_has_key(self.public).map(|()| None).map_err(|problem| self.unavailable(problem)),
            Some(private) if !private.is_encrypted() => private.clone(),
            Some(_) if agent.check_has_key(self.public).is_ok() => return Ok(None),
            Some(private) => {
                private.decrypt(self.passphrase()?.as_bytes()).map_err(|_| self.unavailable("the passphrase is wrong"))?
            }
        };
        let key = private.key_data().ed25519().map(|pair| SecretKey::from_seed(pair.private.as_ref()));
        let key = key.filter(|key| key.public() == self.public).ok_or_else(|| self.unavailable("it is damaged: copy it again"))?;
        Ok(Some(decrypted.entry(self.public).or_insert(key).clone()))
    }

    fn passphrase(&self) -> Result<Zeroizing<String>, Failure> {
        if let Some(file) = std::env::var_os("PBFT_PASSPHRASE_FILE").filter(|file| !file.is_empty()) {
            let text = read_text(Path::new(&file), PASSPHRASE).map(Zeroizing::new);
            let text = text.map_err(|error| self.unavailable(format!("PBFT_PASSPHRASE_FILE ({}): {error}", file.display())))?;
            return Ok(Zeroizing::new(text.lines().next().unwrap_or_default().to_owned()));
        }
        let typed = rpassword::prompt_password(format!("Passphrase for {}: ", escape_path(&self.path))).map(Zeroizing::new);
        typed.map_err(|_| {
            self.unavailable("its passphrase cannot be read from a terminal: run ssh-add, or set PBFT_PASSPHRASE_FILE")
        })
    }

    fn unavailable(&self, problem: impl Display) -> Failure {
        Failure::new(ExitCode::Configuration, "KeyUnavailable", format!("cannot sign with {}: {problem}", self.path.display()))
    }
}

fn ed25519_key(key: &KeyData) -> Result<PublicKey, String> {
    let problem = match (key.ed25519(), key.algorithm()) {
        (Some(key), _) => return Ok(PublicKey::from_bytes(*key.as_ref())),
        (None, Algorithm::SkEd25519) => {
            "it is a FIDO key, which signs another message than the one that replicas verify".to_owned()
        }
        (None, other) => format!("it has the type {other}"),
    };
    Err(format!("{problem}; create a key with ssh-keygen -t ed25519"))
}
