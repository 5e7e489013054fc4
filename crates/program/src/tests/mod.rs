//! Tests of programs that need no network.

mod child;
mod cluster;
mod fixture;
mod format_1;
mod migration;
mod reads;
mod reports;
mod rounds;
