//! etcd's database file, which is also its snapshot: a bbolt file with a bucket for keys, one for leases, and others.
//!
//! No maintained Rust library writes this format as a stream, and only a bulk writer and a sequential reader are needed.

mod pages;
mod reader;
mod schema;
mod writer;

pub use reader::{Location, Reader};
pub use schema::{
    AUTH, AUTH_ENABLED, CONSISTENT_INDEX, Contents, KEYS, LEASES, META, OWN, PROTECTION, ROLES, Record, SCHEDULED_COMPACTION,
    USERS, Users, decode_revision, write_database,
};
pub use writer::Layout;
