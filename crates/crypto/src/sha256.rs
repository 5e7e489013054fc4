//! SHA-256 by the quicker of two libraries.
//!
//! `sha2` uses the processor's SHA instructions, and otherwise portable code. On x86-64 without them, `ring` has vector code.

use ring::digest::{Context, SHA256};
use sha2::{Digest, Sha256};
use std::sync::atomic::{AtomicU64, Ordering};

static HASHED_BYTES: AtomicU64 = AtomicU64::new(0);

/// The number of bytes of which this process has computed digests, for monitoring.
#[doc(hidden)]
pub fn hashed_bytes() -> u64 {
    HASHED_BYTES.load(Ordering::Relaxed)
}

/// Hashes the concatenated parts.
pub fn hash<'a>(parts: impl Iterator<Item = &'a [u8]> + Clone) -> [u8; 32] {
    HASHED_BYTES.fetch_add(parts.clone().map(|part| part.len() as u64).sum(), Ordering::Relaxed);
    if is_ring_quicker() { with_ring(parts) } else { with_sha2(parts) }
}

#[cfg(target_arch = "x86_64")]
fn is_ring_quicker() -> bool {
    !std::arch::is_x86_feature_detected!("sha")
}

#[cfg(not(target_arch = "x86_64"))]
const fn is_ring_quicker() -> bool {
    false
}

fn with_ring<'a>(parts: impl Iterator<Item = &'a [u8]>) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    parts.for_each(|part| context.update(part));
    let mut digest = [0; 32];
    digest.copy_from_slice(context.finish().as_ref());
    digest
}

fn with_sha2<'a>(parts: impl Iterator<Item = &'a [u8]>) -> [u8; 32] {
    let mut hasher = Sha256::new();
    parts.for_each(|part| hasher.update(part));
    hasher.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_libraries_agree_around_every_boundary_of_a_block() {
        for last in 0..=u8::MAX {
            let bytes = Vec::from_iter(0..last);
            assert_eq!(with_ring(bytes.chunks(7)), with_sha2(bytes.chunks(100)));
        }
    }
}
