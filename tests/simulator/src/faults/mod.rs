//! Fault injection. The [`Plan`](crate::plan::Plan) of a run selects the faults; Byzantine strategies are in `pbft-byzantine`.

mod damage;
mod environment;
pub mod power;
mod replica;
