//! TLS for the gateway's port. Its files are loaded again when they change, so a renewal or revocation needs no restart.

mod advice;
mod algorithms;
mod files;
mod holder;
mod verifier;

pub use files::TlsFiles;
pub use holder::Holder;

use crate::limits::HANDSHAKE_TIMEOUT;
use crate::mutex::lock;
use crate::pem::PemError;
use files::Loaded;
use rustls::pki_types::UnixTime;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

/// The time after which files that could not be loaded are tried again, even if they are unchanged.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A client's connection, before any handshake.
pub type Socket = Either<TcpStream, UnixStream>;

/// The TLS settings of a listener.
pub struct Tls {
    files: TlsFiles,
    revocations: Option<PathBuf>,
    requires_1_3: bool,
    current: Mutex<Current>,
}

struct Current {
    /// The last usable contents of the files.
    loaded: Loaded,
    /// The files' stamps at the last attempt to load them, and its time if it failed.
    stamps: Vec<Option<Stamp>>,
    failed_at: Option<Instant>,
}

/// A file's inode, size and time of change.
type Stamp = (u64, u64, i64, i64);

/// A connection after its handshake.
pub enum Accepted {
    Client {
        stream: TlsStream<Socket>,
        /// The holder of the client's trusted certificate, if the gateway asks for one.
        holder: Option<Holder>,
    },
    /// The client is not authenticated. The connection only serves to tell it why.
    Refused { stream: TlsStream<Socket>, reason: String },
}

impl Tls {
    pub fn load(files: TlsFiles, revocations: Option<PathBuf>, requires_1_3: bool) -> Result<Self, PemError> {
        let stamps = stamps(&files, revocations.as_deref());
        let current = Current { loaded: files.load(revocations.as_deref(), requires_1_3)?, stamps, failed_at: None };
        Ok(Self { current: Mutex::new(current), files, revocations, requires_1_3 })
    }

    /// Runs the handshake, and checks the client's certificate. An error names its cause and the remedy.
    pub async fn accept(&self, socket: Socket) -> Result<Accepted, String> {
        let Loaded { acceptor, verifier } = self.current();
        let handshake = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket)).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let stream = handshake.map_err(|error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(cause) => advice::describe(cause),
            None => error.to_string(),
        })?;
        let Some(verifier) = verifier else { return Ok(Accepted::Client { stream, holder: None }) };
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let (certificate, intermediates) = chain.split_first().ok_or("the client sent no certificate")?;
        Ok(match verifier.check(certificate, intermediates, UnixTime::now()) {
            Ok(()) => Accepted::Client { holder: Some(Holder::of(certificate)), stream },
            Err(error) => Accepted::Refused { reason: advice::describe(&error), stream },
        })
    }

    /// The settings that the files hold now. While a renewal has replaced only some of them, the earlier settings stay.
    fn current(&self) -> Loaded {
        let mut current = lock(&self.current);
        let stamps = stamps(&self.files, self.revocations.as_deref());
        if stamps != current.stamps || current.failed_at.is_some_and(|time| time.elapsed() >= RETRY_INTERVAL) {
            match self.files.load(self.revocations.as_deref(), self.requires_1_3) {
                Ok(loaded) => {
                    *current = Current { loaded, stamps, failed_at: None };
                    tracing::info!(event = "tls_reloaded", "the changed TLS files are in use");
                }
                Err(error) => {
                    (current.stamps, current.failed_at) = (stamps, Some(Instant::now()));
                    tracing::warn!(event = "tls_not_reloaded", %error, "the earlier TLS files stay in use");
                }
            }
        }
        current.loaded.clone()
    }
}

fn stamps(files: &TlsFiles, revocations: Option<&Path>) -> Vec<Option<Stamp>> {
    let paths = [Some(&*files.certificate), Some(&*files.key), files.client_authorities.as_deref(), revocations];
    let stamp = |path: &Path| path.metadata().ok().map(|file| (file.ino(), file.size(), file.ctime(), file.ctime_nsec()));
    paths.into_iter().flatten().map(stamp).collect()
}
