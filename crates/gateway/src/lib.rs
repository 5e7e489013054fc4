//! The etcd v3 API, over gRPC and JSON, for a cluster that runs the key-value store. For any other service, `calls`
//! serves `POST /v1/call` instead.
//!
//! A gateway is a client of the cluster. It passes on only results and events that f + 1 replicas have stated alike, and holds
//! none of the store's data.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use pbft_gateway::{Gateway, GatewayConfig};
//!
//! let gateway = Gateway::bind(GatewayConfig::new("127.0.0.1:2379".parse()?))?;
//! gateway.serve(pbft_client::Client::open("net/client-0")?, std::future::pending()).await;
//! # Ok(())
//! # }
//! ```
//!
//! A call passes through `server` (connections and routes), `transport` (gRPC and JSON framing within memory budgets), and then
//! `api`, `watch`, `locks` or `snapshot`, which translate it for the store. `login` finds the call's user, whose rights the replicas
//! then check. `budgets` divides the gateway's memory among all of them. [`import`] works the other way round, as a client of etcd.

mod api;
mod budgets;
mod calls;
mod compaction;
mod database;
mod errors;
mod etcd_address;
mod etcd_client;
mod identity;
pub mod import;
mod limits;
mod locks;
mod login;
mod methods;
mod metrics;
mod mutex;
mod pem;
pub mod program;
mod protection;
mod proto;
mod server;
mod snapshot;
mod tls;
mod transport;
mod version;
mod watch;

pub use budgets::{DEFAULT_MEMORY_BYTES, MIN_MEMORY_BYTES};
pub use compaction::AutoCompaction;
pub use etcd_client::EtcdClient;
pub use limits::{MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS};
pub use login::{SecretError, hash_password};
pub use pem::PemError;
pub use server::{BindError, Gateway, GatewayConfig, ListenUrl};
pub use tls::TlsFiles;
