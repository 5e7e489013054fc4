//! A complete client program. Run it as `put net/client-0` against a key-value cluster created by `pbft testnet`.

use pbft_client::{Client, ClientConfig};
use pbft_services::kv::{KvResult, Operation};
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = std::env::args().nth(1).ok_or("usage: put CLIENT-FOLDER")?;
    let client = connect(Path::new(&folder))?;
    client.wait_for_quorum(Duration::from_secs(5)).await?;

    // Several requests may be in flight. Each is executed at most once, even if it is retransmitted.
    let put = |key| client.request(vec![Operation::put(key, "from a program").encode()]);
    let (one, other) = tokio::try_join!(put("colour"), put("shape"))?;
    println!("ordered at {} and {}", one.sequence, other.sequence);

    let read = client.request(vec![Operation::get("colour").encode()]).await?;
    let result = read.results.first().ok_or("the reply contains no result")?;
    println!("{:?}", KvResult::decode(result)?);
    client.close().await;
    Ok(())
}

/// Connects with the genesis, addresses and keys in a client's home directory.
fn connect(folder: &Path) -> Result<Client, Box<dyn Error>> {
    let read = |name: &str| std::fs::read_to_string(folder.join(name));
    let genesis = Arc::new(toml::from_str(&read("genesis.toml")?)?);
    let config: toml::Table = read("config.toml")?.parse()?;
    let replicas = config.get("replicas").and_then(toml::Value::as_array).ok_or("config.toml names no replicas")?;
    let addresses = replicas.iter().filter_map(toml::Value::as_str);
    let key = |name: &str| pbft_crypto::read_secret_key(&folder.join("keys").join(name));
    Ok(Client::connect(ClientConfig::new(genesis, key("signing.key")?, key("transport.key")?, addresses))?)
}
