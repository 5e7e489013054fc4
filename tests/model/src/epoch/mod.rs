//! Exhaustive model checking of one replica's switch to the next epoch (R22).
//!
//! The replica is the real core, executor, message routing and startup recovery. Its environment holds all other keys, and may
//! deliver each [`Input`] at any time and any number of times. The journal and the executor advance in steps of their own. One
//! crash keeps any prefix of the records that are not yet durable.
//!
//! The cluster has five replicas and a checkpoint at every sequence number. The batch at sequence number 1 removes replica 1 and
//! ends the epoch. The [`Role`] selects the replica under test: the one that leaves, or a backup whose id moves from 3 to 2.
//!
//! Not modelled: a primary, padding up to the end of the epoch, a newcomer, snapshots, the completion of a state transfer or a
//! view change, and a second change. The clock advances only to end the wait for the epoch's last batch.

mod cluster;
mod cores;
mod executors;
mod inputs;
mod model;
mod node;
mod outcome;
pub mod properties;
mod records;
mod votes;

pub use cluster::Role;
pub use inputs::Input;
pub use model::EpochModel;
pub use node::EpochEvent;
pub use outcome::EpochOutcome;
