//! The accept loop of the daemon's HTTP endpoints and of the live view. It limits the number and the rate of connections.

use pbft_protocol::Bucket;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// The pause after a failed accept, which usually means that no file descriptor is free.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The limits of a listener.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLimits {
    /// The most open connections. A new one evicts the oldest that is not authorised, so idle ones cannot lock others out.
    pub connections: usize,
    /// The minimum mean interval between accepts.
    pub interval: Duration,
    /// Connections may come this far ahead of that rate.
    pub burst: Duration,
}

/// Whether a connection has shown its right to stay open.
#[derive(Clone, Debug, Default)]
pub struct Authorisation(Arc<AtomicBool>);

impl Authorisation {
    /// Protects the connection from eviction.
    pub fn grant(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether the connection is protected.
    pub fn is_granted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl AcceptLimits {
    /// Runs `serve` in a task for each connection, for ever. Dropping the future closes all connections.
    pub async fn accept<F>(self, listener: TcpListener, serve: impl Fn(TcpStream, Authorisation) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut open: VecDeque<(Authorisation, AbortOnDropHandle<()>)> = VecDeque::new();
        let mut accepts = Bucket::default();
        let started = Instant::now();
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            while let Err(wait) = self.take_turn(&mut accepts, started.elapsed()) {
                sleep(wait).await;
            }
            open.retain(|(_, task)| !task.is_finished());
            if open.len() >= self.connections {
                let Some(oldest) = open.iter().position(|(authorisation, _)| !authorisation.is_granted()) else { continue };
                open.remove(oldest);
            }
            let authorisation = Authorisation::default();
            let task = tokio::spawn(serve(stream, authorisation.clone()));
            open.push_back((authorisation, AbortOnDropHandle::new(task)));
        }
    }

    /// Counts a connection, or returns the time until it may be served.
    pub(super) fn take_turn(&self, accepts: &mut Bucket, now: Duration) -> Result<(), Duration> {
        accepts.take(self.interval, self.burst, now)
    }
}
