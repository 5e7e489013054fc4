//! Tests of programs that need no network.

mod child;
mod cluster;
mod first_state;
mod fixture;
mod format_1;
mod keys;
mod migration;
mod reads;
mod reports;
mod rounds;
mod timers;
