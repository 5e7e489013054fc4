//! Finds the user of a call, from a password, a token or a client certificate (R28).
//!
//! The gateway only establishes who calls. The replicas decide whether a user is needed, and what that user may do.
//!
//! A replica that checked a password would learn it, and the slow hashing would block its executor.

mod password;
mod secrets;
mod tokens;

pub use password::hash_password;
pub use secrets::SecretError;

use crate::errors::{EtcdError, gateway_error};
use crate::limits::MAX_WAITING_PASSWORDS;
use crate::mutex::lock;
use hyper::HeaderMap;
use pbft_message::Blob;
use pbft_services::kv::Login;
use secrets::Secret;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokens::Tokens;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Code, Status};

/// The age at which the secrets are read again, so that a rotation needs no restart.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

pub struct Logins {
    secret_file: Option<PathBuf>,
    /// The secrets, and the time at which they were read.
    secrets: Mutex<(Arc<[Secret]>, Instant)>,
    tokens: Tokens,
    waiting: Semaphore,
    hashing: Arc<Semaphore>,
}

/// Checks a file of secrets, so that a gateway does not start with a broken one.
pub fn check_secret_file(path: &Path) -> Result<(), SecretError> {
    secrets::read(path).map(drop)
}

impl Logins {
    pub fn new(secret_file: Option<PathBuf>, cluster: [u8; 32]) -> Self {
        Self {
            secret_file,
            secrets: Mutex::new((Arc::default(), Instant::now())),
            tokens: Tokens::new(cluster),
            waiting: Semaphore::new(MAX_WAITING_PASSWORDS),
            hashing: Arc::new(Semaphore::new(1)),
        }
    }

    /// The user that a call's token names, or else its certificate.
    pub fn identify(&self, headers: &HeaderMap, common_name: Option<&String>) -> Option<Login> {
        let Some(token) = headers.get("token").or_else(|| headers.get("authorization")) else {
            return common_name.map(|user| Login { user: user.clone(), generation: None });
        };
        // As in etcd, a bad token is an error only while authentication is enabled. The replicas then refuse this login.
        let invalid = || Login { user: String::new(), generation: Some(0) };
        Some(self.tokens.check(&self.secrets(RELOAD_INTERVAL), token.as_bytes(), now()).unwrap_or_else(invalid))
    }

    /// A place among the logins that need a password hashed.
    pub fn enqueue(&self) -> Result<SemaphorePermit<'_>, Status> {
        self.waiting.try_acquire().map_err(|_| EtcdError::TooManyRequests.into())
    }

    /// The hash to store for a new password.
    pub async fn hash(&self, password: String) -> Result<Blob, Status> {
        let file =
            self.secret_file.clone().ok_or_else(|| gateway_error(Code::FailedPrecondition, "this gateway has no secret file"))?;
        let hash = self.in_turn(move || hash_password(&file, &password)).await?;
        hash.map(Blob::from).map_err(|error| gateway_error(Code::FailedPrecondition, error))
    }

    /// A token for `login`, if `hash` is that of `password`.
    pub async fn log_in(&self, login: &Login, hash: Blob, password: String) -> Result<String, Status> {
        let secrets = self.secrets(Duration::ZERO);
        let used = secrets.iter().find(|secret| hash.starts_with(&secret.id));
        if used.is_none() && !hash.is_empty() {
            tracing::warn!(
                event = "secret_missing",
                user = login.user,
                "the password was set with another secret: copy the account's secret file here, or run pbft account reset-password"
            );
        }
        let current = secrets.first().ok_or(EtcdError::AuthFailed)?;
        let secret = used.unwrap_or(current).clone();
        let is_correct = self.in_turn(move || password::is_correct(&secret, &hash, &password)).await?;
        if is_correct { Ok(self.tokens.issue(current, login, now())) } else { Err(EtcdError::AuthFailed.into()) }
    }

    async fn in_turn<T: Send + 'static>(&self, hash: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
        let turn = self.hashing.clone().acquire_owned().await;
        // The thread holds the turn, because it goes on when the client cancels its call.
        let hashed = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            hash()
        });
        hashed.await.map_err(|_| EtcdError::Stopped.into())
    }

    /// The secrets, as the file had them at most `max_age` ago. If it has become unreadable, the earlier ones stay.
    fn secrets(&self, max_age: Duration) -> Arc<[Secret]> {
        let (secrets, read_at) = &mut *lock(&self.secrets);
        if let Some(file) = self.secret_file.as_ref().filter(|_| secrets.is_empty() || read_at.elapsed() >= max_age) {
            *read_at = Instant::now();
            match secrets::read(file) {
                Ok(read) => *secrets = read.into(),
                Err(error) => tracing::warn!(event = "secret_unreadable", %error, "cannot read the secrets again"),
            }
        }
        secrets.clone()
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_passwords_beyond_the_queue_are_refused_at_once() {
        let logins = Logins::new(None, [0; 32]);
        let mut places: Vec<_> = (0..MAX_WAITING_PASSWORDS).map(|_| logins.enqueue().unwrap()).collect();
        assert_eq!(logins.enqueue().unwrap_err().code(), Code::Unavailable);
        drop(places.pop());
        assert!(logins.enqueue().is_ok());
    }

    #[tokio::test]
    async fn r19_a_flood_of_logins_does_not_keep_a_password_from_being_changed() {
        let folder = tempfile::tempdir().unwrap();
        let logins = Logins::new(Some(folder.path().join("secret")), [0; 32]);
        let _flood: Vec<_> = std::iter::from_fn(|| logins.enqueue().ok()).collect();
        let hash = logins.hash("new".to_owned()).await.unwrap();
        let login = Login { user: "root".to_owned(), generation: Some(1) };
        let mut headers = HeaderMap::new();
        headers.insert("token", logins.log_in(&login, hash, "new".to_owned()).await.unwrap().parse().unwrap());
        assert_eq!(logins.identify(&headers, None), Some(login));
    }
}
