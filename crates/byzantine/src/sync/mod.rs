//! Strategies that attack retransmission and state transfer.

pub mod flooder;
pub mod state_transfer_poisoner;
pub mod status_liar;
pub mod trickler;
