//! The model checking tests, in one binary to save build time.

mod crash;
mod deep;
mod epoch;
mod fast_path;
mod mutants;
mod new_view_rule;
mod view_change;
mod view_zero;
