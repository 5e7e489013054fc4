//! The other client, whose puts are timed during a flood.

use pbft_client::Client;
use pbft_services::kv::{Command, Put, Response};
use pbft_tests::Network;
use std::future::pending;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(5);

/// The times of the puts during a flood.
#[derive(Clone, Copy, Default)]
pub struct Waits {
    pub median: Duration,
    pub slowest: Duration,
}

impl Waits {
    pub fn worst(self, other: Self) -> Self {
        Self { median: self.median.max(other.median), slowest: self.slowest.max(other.slowest) }
    }
}

/// A client with its own thread. On the flooding client's runtime, it would also wait for that client's signing and hashing.
pub struct Bystander {
    pub client: Client,
    runtime: Handle,
}

impl Bystander {
    pub fn connect(network: &Network) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let handle = runtime.handle().clone();
        thread::spawn(move || runtime.block_on(pending::<()>()));
        let _context = handle.enter();
        Self { client: network.client(1), runtime: handle.clone() }
    }

    /// Times the puts that it makes, one at a time, until the flood has ended.
    pub async fn time_puts(&self, flood: impl Future<Output = ()>) -> Waits {
        let (stop, mut stopped) = oneshot::channel::<()>();
        let client = self.client.clone();
        let puts = self.runtime.spawn(async move {
            let mut times = Vec::new();
            while times.is_empty() || stopped.try_recv().is_err() {
                let began = Instant::now();
                let executed = client.operation(Command::from(Put::new("bystander", "")).encode()).await.unwrap();
                Response::decode(&executed.result).unwrap();
                times.push(began.elapsed());
                sleep(PAUSE).await;
            }
            times.sort_unstable();
            Waits { median: times[times.len() / 2], slowest: times[times.len() - 1] }
        });
        flood.await;
        stop.send(()).unwrap();
        puts.await.unwrap()
    }
}
