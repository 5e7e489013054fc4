//! The client library: signs requests, sends them over QUIC, and accepts a result once f + 1 replicas agree on it (R2).
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! // The home directory that `pbft testnet` or the key ceremony wrote.
//! let client = pbft_client::Client::open("net/client-0")?;
//! client.wait_for_quorum(std::time::Duration::from_secs(5)).await?;
//! let (first, second) = tokio::join!(
//!     client.request(vec![b"an operation".to_vec()]),
//!     client.request(vec![b"another, in flight at the same time".to_vec()]),
//! );
//! println!("ordered at {} and {}", first?.sequence, second?.sequence);
//! # Ok(())
//! # }
//! ```
//!
//! `crates/cli/examples/put.rs` is a complete program.
//!
//! ```text
//! Client (handle, cloneable) ── Command ──> Driver (one task) ── frames ──> pbft_network::Endpoint
//!     <── results, one by one ──────────────   owns the Session  <── Inbound ──
//! ```
//!
//! The retransmission and acceptance logic is in [`pbft_protocol::session`], which the simulator also runs.

mod client;
mod clock;
mod coalesce;
mod config;
mod dial_problems;
mod driver;
mod error;
mod hand_offs_file;
mod handshake;
mod home;
mod members;
mod query_wait;
mod reads;
#[cfg(test)]
mod tests;

pub use client::{Client, Executed, ReceiptError, ServiceAnswers};
pub use config::ClientConfig;
pub use error::ClientError;
pub use hand_offs_file::SaveError;
pub use home::{ClientHome, HomeError};
pub use pbft_message::Receipt;
pub use pbft_network::NetworkConfig;
pub use pbft_protocol::session::Accepted;
