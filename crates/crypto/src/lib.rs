//! Digests, Ed25519 keys and signatures, and key files. This crate is independent of the protocol.
//!
//! Single and batch verification use the same validity rule, ZIP-215 (R20), so two replicas never disagree about a signature
//! because one of them verified it in a batch.

#[doc(hidden)]
pub mod agent;
mod digest;
mod fixed;
mod key_file;
mod keys;
mod pem;
mod sha256;
mod verify;
mod workers;

pub use digest::Digest;
pub use key_file::{KeyFileError, check_key_permissions, key_path, read_secret_key, write_secret_key};
pub use keys::{InvalidPublicKey, PublicKey, SecretKey, Signature};
pub use sha256::hashed_bytes;
pub use verify::{InvalidSignature, SignedDigest, verify, verify_all};
pub use workers::{Job, Workers};
