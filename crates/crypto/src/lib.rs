//! Digests, Ed25519 keys and signatures. This crate is independent of the protocol, and `pbft-os` keeps the keys in files.
//!
//! Single and batch verification use the same validity rule, ZIP-215 (R20), so two replicas never disagree about a signature
//! because one of them verified it in a batch.

mod digest;
mod fixed;
mod keys;
pub mod pem;
pub mod seeded;
mod sha256;
mod verify;
mod workers;

pub use digest::Digest;
pub use keys::{InvalidPublicKey, PublicKey, SecretKey, Signature};
pub use sha256::hashed_bytes;
pub use verify::{InvalidSignature, SignedDigest, verify, verify_all};
pub use workers::{Job, Workers};
