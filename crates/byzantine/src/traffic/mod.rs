//! Strategies that work in any role and phase: dropping or replaying messages, and falsifying replies to clients.

pub mod mute;
pub mod replayer;
pub mod selective_sender;
pub mod wrong_replier;
