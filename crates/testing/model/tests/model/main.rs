//! The model checking tests, in one binary to save build time.

mod crash;
mod deep;
mod epoch;
mod mutants;
mod view_change;
mod view_zero;
