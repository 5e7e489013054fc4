//! The idempotency key of a call, which belongs to its caller.
//!
//! The digests in this file are stored in the key log and by the replicas, so what they cover must not change.

use crate::errors::gateway_error;
use crate::identity::Identity;
use crate::limits::MAX_IDEMPOTENCY_KEY_BYTES;
use hyper::HeaderMap;
use pbft_crypto::Digest;
use pbft_message::codec;
use std::iter::once;
use tonic::{Code, Status};

/// Go's client repeats a POST by itself if it has either header.
const HEADERS: [&str; 2] = ["idempotency-key", "x-idempotency-key"];

/// The key that a caller has chosen. Equal keys of different callers are unrelated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// The digest of the key and the caller.
    pub(super) id: Digest,
    /// The digests under which release 0.1.5 recorded the key, without and with its quotes. They cover only the first common name of the
    /// caller's certificate.
    pub(super) ids_by_common_name: [Digest; 2],
    /// The origin of the caller's certificate. The same names from another origin may be another caller or a renewal, so neither
    /// running the call again nor repeating its answer is safe.
    pub(super) origin: Option<Digest>,
}

impl IdempotencyKey {
    /// The key in a request's headers, if any.
    pub fn of(headers: &HeaderMap, caller: Option<&Identity>) -> Result<Option<Self>, Status> {
        let mut keys = HEADERS.iter().flat_map(|name| headers.get_all(*name)).map(|value| unquoted(value.as_bytes()));
        let Some(first) = keys.next() else { return Ok(None) };
        // An unset variable in quotes would give all calls the same key.
        let is_usable = |key: &Vec<u8>| key.len() <= MAX_IDEMPOTENCY_KEY_BYTES && !key.iter().all(|byte| b"\"' \t".contains(byte));
        let is_ambiguous = keys.any(|other| other != first);
        let Some(key) = first.filter(|key| is_usable(key) && !is_ambiguous) else {
            let message = format!(r#"give one Idempotency-Key of 1 to {MAX_IDEMPOTENCY_KEY_BYTES} bytes, as in "order-17""#);
            return Err(gateway_error(Code::InvalidArgument, message));
        };
        let owner = match caller {
            None => codec::encode(&"anonymous"),
            Some(Identity::LocalUser(user)) => codec::encode(&("local user", user)),
            Some(Identity::Certificate(holder)) => codec::encode(&("certificate", holder.names)),
        };
        let holder = caller.and_then(Identity::holder);
        let common_name = holder.and_then(|holder| holder.common_names.first());
        let by_common_name = |spelling: &[u8]| Digest::of("pbft idempotency key", &[&codec::encode(&(common_name, spelling))]);
        Ok(Some(Self {
            id: Digest::of("pbft idempotency key of a caller", &[&codec::encode(&(owner, &key))]),
            ids_by_common_name: [by_common_name(&key), by_common_name(&quoted(&key))],
            origin: holder.map(|holder| holder.origin),
        }))
    }
}

/// The contents of a string as RFC 9651 writes it, or `None` if that is malformed. A value without quotes stands for itself.
fn unquoted(value: &[u8]) -> Option<Vec<u8>> {
    let Some(rest) = value.strip_prefix(b"\"") else { return Some(value.to_vec()) };
    let mut bytes = rest.iter().copied();
    let mut key = Vec::new();
    loop {
        match bytes.next()? {
            b'"' => return bytes.next().is_none().then_some(key),
            b'\\' => key.push(bytes.next().filter(|escaped| b"\"\\".contains(escaped))?),
            byte => key.push(byte),
        }
    }
}

fn quoted(key: &[u8]) -> Vec<u8> {
    let escaped = key.iter().flat_map(|byte| b"\"\\".contains(byte).then_some(b'\\').into_iter().chain([*byte]));
    once(b'"').chain(escaped).chain(once(b'"')).collect()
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
    fn quotes_and_the_name_of_the_header_do_not_matter() {
        assert_eq!(key(&[r#""a\"b\\""#], None), key(&[r#"a"b\"#], None));
        assert_eq!(key(&["\"k\"", "k"], None), key(&["k"], None));
        let headers = HeaderMap::from_iter([("X-Idempotency-Key".parse().unwrap(), "k".parse().unwrap())]);
        assert_eq!(Ok(IdempotencyKey::of(&headers, None).unwrap()), key(&["k"], None));
    }

    #[test]
    fn an_empty_long_malformed_or_second_key_is_refused() {
        for values in [&[""][..], &["\"\""], &["' '"], &["a", "b"], &["\"a"], &["\"a\"b"], &["\"\\a\""], &[&"k".repeat(256)]] {
            assert_eq!(key(values, None), Err(Code::InvalidArgument), "{values:?}");
        }
    }
}
