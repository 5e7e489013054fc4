//! The idempotency key of a call, which belongs to its caller.
//!
//! The digests in this file are stored in the key log, so what they cover must not change.

use crate::errors::gateway_error;
use crate::identity::Identity;
use crate::limits::MAX_IDEMPOTENCY_KEY_BYTES;
use hyper::HeaderMap;
use pbft_crypto::Digest;
use pbft_message::codec;
use tonic::{Code, Status};

/// The key that a caller has chosen. Equal keys of different callers are unrelated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// The digest of the key and the caller.
    pub(super) id: Digest,
    /// The digest under which release 0.1.5 recorded the key. It covers only the first common name of the caller's certificate.
    pub(super) id_by_common_name: Digest,
    /// The origin of the caller's certificate. The same names from another origin may be another caller or a renewal, so neither
    /// running the call again nor repeating its answer is safe.
    pub(super) origin: Option<Digest>,
}

impl IdempotencyKey {
    /// The key in a request's headers, if any.
    pub fn of(headers: &HeaderMap, caller: Option<&Identity>) -> Result<Option<Self>, Status> {
        let mut values = headers.get_all("idempotency-key").iter();
        let Some(key) = values.next().map(|value| value.as_bytes()) else { return Ok(None) };
        // An unset variable in quotes would give all calls the same key.
        let is_empty = key.iter().all(|byte| b"\"' \t".contains(byte));
        if is_empty || key.len() > MAX_IDEMPOTENCY_KEY_BYTES || values.next().is_some() {
            let message = format!("give one Idempotency-Key, of 1 to {MAX_IDEMPOTENCY_KEY_BYTES} bytes and not only quotes");
            return Err(gateway_error(Code::InvalidArgument, message));
        }
        let owner = match caller {
            None => codec::encode(&"anonymous"),
            Some(Identity::LocalUser(user)) => codec::encode(&("local user", user)),
            Some(Identity::Certificate(holder)) => codec::encode(&("certificate", holder.names)),
        };
        let holder = caller.and_then(Identity::holder);
        let common_name = holder.and_then(|holder| holder.common_names.first());
        Ok(Some(Self {
            id: Digest::of("pbft idempotency key of a caller", &[&codec::encode(&(owner, key))]),
            id_by_common_name: Digest::of("pbft idempotency key", &[&codec::encode(&(common_name, key))]),
            origin: holder.map(|holder| holder.origin),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(values: &[&str], caller: Option<Identity>) -> Result<Option<IdempotencyKey>, Code> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append("idempotency-key", value.parse().unwrap());
        }
        IdempotencyKey::of(&headers, caller.as_ref()).map_err(|status| status.code())
    }

    #[test]
    fn each_user_of_a_socket_has_its_own_keys() {
        let id = |user: Option<u32>| key(&["k"], user.map(Identity::LocalUser)).unwrap().unwrap().id;
        assert_eq!(id(Some(1000)), id(Some(1000)));
        assert_ne!(id(Some(1000)), id(Some(1001)));
        assert_ne!(id(Some(0)), id(None));
        assert_eq!(key(&[], None), Ok(None));
    }

    #[test]
    fn an_empty_long_or_repeated_key_is_refused() {
        for values in [&[""][..], &["\"\""], &["' '"], &["a", "b"], &["a", "a"], &[&"k".repeat(256)]] {
            assert_eq!(key(values, None), Err(Code::InvalidArgument), "{values:?}");
        }
    }
}
