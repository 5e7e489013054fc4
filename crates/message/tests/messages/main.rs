//! Tests of signed messages. They share one program, so that they build once and run in parallel.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::unwrap_used)]

mod forgery;
mod receipts;
mod signed;
mod tags;
mod verification;
