//! The cluster of the membership and store runs, with its crashes, lost messages, isolated replicas and liars.
//!
//! The world of the other runs identifies a replica by its id, which means nothing across epochs. This one identifies it by its
//! key. It runs the same real components: the core, the journal, recovery, execution, routing and the client's session. A
//! [`Workload`] supplies the service and the clients' requests.

mod attacks;
mod checks;
mod clients;
mod lie;
mod machine;
mod operator;
mod reads;
mod receipts;
mod workload;
mod world;

#[cfg(test)]
pub use checks::Situation;
pub use lie::{BatchTime, ClockReports, Lie};
pub use workload::Workload;
pub use world::{World, genesis};
