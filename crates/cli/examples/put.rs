//! A complete client program. Run it as `put net/client-0` against a key-value cluster created by `pbft testnet`.
//!
//! [`Client`] sends bytes as they are. Use `pbft_kv::Store` for a sealed range, because only it encrypts the values.

use pbft_client::Client;
use pbft_services::kv::{Command, KeyRange, Put, Range, Response};
use std::error::Error;
use std::path::Path;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let home = std::env::args().nth(1).ok_or("usage: put CLIENT-FOLDER")?;
    println!("{:?}", run(Path::new(&home)).await?);
    Ok(())
}

/// Writes two keys, and returns the result of reading one of them.
pub async fn run(home: &Path) -> Result<Response, Box<dyn Error>> {
    let client = Client::open(home)?;
    client.wait_for_quorum(Duration::from_secs(30)).await?;

    // Several requests may be in flight. Each is executed at most once, even if it is retransmitted.
    let put = |key| client.request(vec![Command::from(Put::new(key, "from a program")).encode()]);
    let (one, other) = tokio::try_join!(put("colour"), put("shape"))?;
    println!("ordered at {} and {}", one.sequence, other.sequence);

    let read = client.request(vec![Command::from(Range::new(KeyRange::key("colour"))).encode()]).await?;
    client.close().await;
    let result = read.results.first().ok_or("the reply contains no result")?;
    Ok(Response::decode(result)?)
}
