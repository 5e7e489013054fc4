//! Tests of the adapter, with a program in this process and with shell scripts.

mod adapter;
mod child;
mod fixture;
