//! Runs a [`Cluster`] as local processes, for `pbft demo`, `pbft devnet`, `pbft bench` and the process tests. Its parts are public
//! too: home directories, ports, child processes, emulated links, polling, and a check of the clients' history.

mod cluster;
mod history;
mod links;
mod ports;
mod process;
mod wait;

pub use cluster::{Cluster, QUERY_TIMEOUT};
pub use history::{Answer, History};
pub use links::{Link, Links};
pub use pbft_ceremony::home::{Keys, write_home, write_replica_home};
pub use ports::{check_port, free_ports};
pub use process::{Process, Signal};
pub use wait::{ClusterStatus, wait_until};
