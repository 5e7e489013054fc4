//! Tests of the client against mock replicas, over real QUIC connections on localhost.

#![allow(clippy::arithmetic_side_effects)]

mod causes;
pub mod cluster;
mod operations;
mod queries;
mod receipts;
mod relays;
mod requests;
mod reservations;
