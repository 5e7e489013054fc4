//! Test networks of local processes, and the commands of `pbft` that launch them.
//!
//! A [`Cluster`] runs the replicas, for the commands and for the process tests. Its parts are public too: home directories, ports, child
//! processes, emulated links, polling, and a check of the clients' history.
//!
//! | module | purpose |
//! |---|---|
//! | `testnet`, `devnet`, `demo`, `bench`, `byzantine`, `sim` | the command of that name |
//! | `control` | injects faults into a running devnet, for `pbft devnet lie` and the live view |
//! | `trace` | collects the messages of a devnet's replicas |
//! | `live_view` | the page of `pbft web` and `pbft devnet --web` |
//!
//! The commands and the live view are internal to `pbft`, and their API may change in any release.

mod bench;
mod byzantine;
mod cluster;
mod control;
mod demo;
mod devnet;
mod hints;
mod history;
mod links;
pub mod live_view;
mod log_follower;
mod ports;
mod process;
pub mod sim;
mod testnet;
mod trace;
mod wait;

pub use bench::Bench;
pub use byzantine::Byzantine;
pub use cluster::{Cluster, QUERY_TIMEOUT};
pub use demo::Demo;
pub use devnet::Devnet;
pub use history::{Answer, History};
pub use links::{Link, Links};
pub use pbft_admin::ceremony::home::{Keys, write_home, write_replica_home};
pub use ports::{check_port, free_ports};
pub use process::{Process, Signal};
pub use sim::command::Sim;
pub use testnet::command::Testnet;
pub use wait::{ClusterStatus, wait_until};
