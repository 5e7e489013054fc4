//! Hashes passwords with Argon2id, keyed with the account's secret, so that other organisations cannot guess them from the state.
//!
//! A stored hash is the secret's id, a salt and Argon2's output.

use super::secrets::{self, Secret, SecretError};
use argon2::{Algorithm, Argon2, Params, Version};
use ring::hmac;
use std::path::Path;

const SALT_BYTES: usize = 16;
/// Stored hashes depend on these costs, so they must not change.
const MEMORY_KIB: u32 = 19 << 10;
const PASSES: u32 = 2;

/// Hashes a password as a gateway does, with the secret in `secret_file`. That file is created if it is missing.
pub fn hash_password(secret_file: &Path, password: &str) -> Result<Vec<u8>, SecretError> {
    let (secret, mut salt) = (secrets::current(secret_file)?, [0; SALT_BYTES]);
    getrandom::fill(&mut salt).map_err(|error| SecretError::new(secret_file, error))?;
    hash(&secret, &salt, password).map_err(|error| SecretError::new(secret_file, error))
}

/// Whether `stored` is a hash of `password`. It takes as long if there is no hash, so the time reveals no user names.
pub fn is_correct(secret: &Secret, stored: &[u8], password: &str) -> bool {
    let salt = stored.get(secret.id.len()..).and_then(<[u8]>::first_chunk).unwrap_or(&[0; SALT_BYTES]);
    // Verifying a tag compares in constant time.
    let expected = hmac::sign(&secret.for_tokens, stored);
    hash(secret, salt, password).is_ok_and(|found| hmac::verify(&secret.for_tokens, &found, expected.as_ref()).is_ok())
}

fn hash(secret: &Secret, salt: &[u8; SALT_BYTES], password: &str) -> argon2::Result<Vec<u8>> {
    let (costs, mut output) = (Params::new(MEMORY_KIB, PASSES, 1, None)?, [0; 32]);
    let argon2 = Argon2::new_with_secret(secret.for_passwords.as_ref(), Algorithm::Argon2id, Version::V0x13, costs)?;
    argon2.hash_password_into(password.as_bytes(), salt, &mut output)?;
    Ok([&secret.id[..], salt, &output].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r28_a_password_cannot_be_checked_without_the_secret() {
        let own = Secret::new(&[1; 32]);
        let (guesser, stored) = (Secret { id: own.id, ..Secret::new(&[2; 32]) }, hash(&own, &[7; 16], "right").unwrap());
        assert!(is_correct(&own, &stored, "right"));
        assert_eq!(
            [is_correct(&own, &stored, "wrong"), is_correct(&guesser, &stored, "right"), is_correct(&own, &[], "")],
            [false; 3]
        );
    }
}
