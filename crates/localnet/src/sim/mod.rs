//! Plays a *trace*: a short text that says what happens to a cluster. Real cores run it, and their steps are written below each command.
//!
//! `script` parses the commands, `player` carries them out on a `cluster`, and `names` describes the messages. The traces in
//! `docs/traces` are examples for learners, and also tests.

#![allow(clippy::arithmetic_side_effects, reason = "the parser limits every number")]

mod cluster;
pub(crate) mod command;
mod names;
mod node;
mod play;
mod player;
mod script;
mod transcript;

pub use play::{Mistake, play};
