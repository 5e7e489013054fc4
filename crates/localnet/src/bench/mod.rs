//! The implementation of `pbft bench`: puts a cluster under load and reports throughput, latency and cost per operation.
//!
//! - `command` has the options. `run` drives one measurement, and `etcd` one through etcd's API.
//! - `target`, `folder` and `timers` start a cluster or connect to one. `impairment` gives one of its replicas a fault.
//! - `workload`, `operations` and `calls` define the load; `load`, `worker`, `submitter` and `schedule` generate it, after `fill` has
//!   written the keys. `existing_keys` first checks that they hold nobody's data.
//! - `meter`, `process` and `metrics` collect data from the clients, the operating system and the replicas.
//! - `floor`, `machine` and `quic` measure the machine's raw speed.
//! - `report` computes the figures and `show` prints them; `sweep` and `plot` do so for a series of load levels.
//! - `traffic` has the figures of emulated links, and `wide_area` measures a table of them.
//! - `strategies` parses `--byzantine`, also for other commands.

mod calls;
mod command;
mod etcd;
mod existing_keys;
mod figures;
mod fill;
mod floor;
mod folder;
mod impairment;
mod load;
mod machine;
mod meter;
mod metrics;
mod operations;
mod plot;
mod process;
mod quic;
mod report;
mod run;
mod schedule;
mod service;
mod show;
pub mod strategies;
mod submitter;
mod sweep;
mod target;
mod traffic;
mod wide_area;
mod worker;
mod workload;

pub use command::Bench;
