//! The generated messages and clients of etcd's API.

#![allow(clippy::all, clippy::arithmetic_side_effects, clippy::unwrap_used, dead_code)]

include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
include!(concat!(env!("OUT_DIR"), "/etcdserverpb.serde.rs"));
