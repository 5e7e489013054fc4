//! A complete custom service: a counter with the operations `add NUMBER` and `read`, replicated on four replicas.
//!
//! The replicas run in this process, each with its own keys, port and journal. In production, each runs on its own host.

use pbft_client::Client;
use pbft_localnet::{Keys, free_ports, write_home, write_replica_home};
use pbft_message::{Genesis, ServiceParameters};
use pbft_node::{Home, ReplicaConfig};
use pbft_protocol::service::{Context, Reads, RestoreError, Service, Snapshot};
use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The replicated state: the current total.
#[derive(Default)]
pub struct Counter(u64);

impl Counter {
    fn run(&mut self, operation: &[u8]) -> Result<u64, &'static str> {
        let text = std::str::from_utf8(operation).map_err(|_| "not text")?;
        if let Some(number) = text.strip_prefix("add ") {
            let number: u64 = number.parse().map_err(|_| "not a number")?;
            self.0 = self.0.checked_add(number).ok_or("too large")?;
        } else if text != "read" {
            return Err("neither `add NUMBER` nor `read`");
        }
        Ok(self.0)
    }
}

impl Reads for Counter {
    fn is_read(&self, operation: &[u8]) -> bool {
        operation == b"read"
    }
}

impl Service for Counter {
    pbft_protocol::capabilities!(Reads);

    fn execute(&mut self, _context: &Context, operation: &[u8]) -> Vec<u8> {
        match self.run(operation) {
            Ok(total) => total.to_string().into_bytes(),
            Err(reason) => format!("error: {reason}").into_bytes(),
        }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(self.0.to_le_bytes().to_vec())
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        let bytes = chunks.first().and_then(|chunk| chunk.as_slice().try_into().ok());
        let bytes = bytes.ok_or_else(|| RestoreError { chunk: 0, reason: "not 8 bytes".to_owned() })?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run(|line| println!("{line}")).await
}

/// Starts four replicas, and uses the counter before and after one of them stops.
pub async fn run(mut print: impl FnMut(String)) -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let mut replicas = Vec::new();
    for home in create_homes(folder.path())? {
        let stop = CancellationToken::new();
        replicas.push((tokio::spawn(pbft_node::run(Home::load(&home)?, Counter::default(), None, stop.clone())), stop));
    }
    let client = Client::open(folder.path().join("client"))?;
    client.wait_for_quorum(Duration::from_secs(60)).await?;
    print(format!("started {} replicas", replicas.len()));
    print(call(&client, "add 5").await?);
    print(call(&client, "subtract 1").await?);

    let (primary, stop) = replicas.remove(0);
    stop.cancel();
    primary.await??;
    print("stopped replica 0".to_owned());
    print(call(&client, "add 37").await?);
    print(call(&client, "read").await?);

    client.close().await;
    replicas.iter().for_each(|(_, stop)| stop.cancel());
    for (replica, _) in replicas {
        replica.await??;
    }
    Ok(())
}

/// Submits an operation, and formats the result on which f + 1 replicas agree.
async fn call(client: &Client, operation: &str) -> Result<String, Box<dyn Error>> {
    let accepted = client.request_with_timeout(vec![operation.into()], Duration::from_secs(60)).await?;
    let result = accepted.results.first().ok_or("the reply contains no result")?;
    Ok(format!("{operation}: {}", String::from_utf8_lossy(result)))
}

/// Writes the homes of four replicas and of one client, as a key ceremony would. Returns those of the replicas.
pub fn create_homes(folder: &Path) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let ports = free_ports(4)?;
    let addresses: Vec<String> = ports.iter().map(ToString::to_string).collect();
    let keys = ports.iter().map(|_| Keys::generate()).collect::<Result<Vec<_>, _>>()?;
    let client_keys = Keys::generate()?;
    let service = ServiceParameters { name: "counter".to_owned(), ..ServiceParameters::default() };
    let mut genesis = Genesis::new("example", service, keys.iter().map(Keys::replica_entry).collect());
    genesis.test_network = true;
    genesis.clients.push(client_keys.client_entry());
    write_home(&folder.join("client"), &client_keys, &BTreeMap::from([("replicas", &addresses)]), &genesis)?;
    let mut homes = Vec::new();
    for ((replica, keys), listen) in genesis.replica_ids().zip(&keys).zip(ports) {
        let config = ReplicaConfig::new(replica, listen, addresses.clone());
        let home = folder.join(format!("replica-{replica}"));
        write_replica_home(&home, keys, &config, &genesis)?;
        homes.push(home);
    }
    Ok(homes)
}
