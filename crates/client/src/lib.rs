//! The client library: signs requests, sends them over QUIC, and accepts a result once f + 1 replicas agree on it (R2).
//!
//! ```text
//! Client (handle, cloneable) ── Command ──> Driver (one task) ── frames ──> pbft_network::Endpoint
//!     <── results, one by one ──────────────   owns the Session  <── Inbound ──
//! ```
//!
//! The retransmission and acceptance logic is in [`pbft_protocol::session`], which the simulator also runs.
//!
//! # Example
//!
//! This example calls a service program. `crates/cli/examples/put.rs` is a complete client of the store.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = pbft_client::Client::open("net/client-0")?;
//! let answer = client.call("pay bob 5").await?;
//! println!("{answer:?}");
//! client.close().await;
//! # Ok(())
//! # }
//! ```

mod client;
mod clock;
mod coalesce;
#[cfg(feature = "command-line")]
pub mod command;
mod config;
mod deferred;
mod dial_problems;
mod distance;
mod driver;
mod error;
mod hand_offs_file;
mod handshake;
mod home;
mod members;
mod query_wait;
mod reach;
mod reads;
mod reservation;
mod signer;
#[cfg(test)]
mod tests;

pub use client::Client;
pub use client::call::Answer;
pub use client::receipt::ReceiptError;
pub use client::service_query::ServiceAnswers;
pub use coalesce::Executed;
pub use config::ClientConfig;
#[doc(hidden)]
pub use deferred::deferred;
pub use dial_problems::MissingLink;
pub use error::{ClientError, ClientErrorKind};
pub use hand_offs_file::SaveError;
pub use home::{ClientHome, HomeError};
pub use pbft_message::Receipt;
pub use pbft_network::{NetworkConfig, RouteConfig, Routes};
pub use pbft_protocol::session::Accepted;
pub use reservation::Reservation;
pub use signer::ExternalSigner;
