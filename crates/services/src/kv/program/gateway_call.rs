//! The form in which a gateway sends a call with its caller's login and idempotency key, and the answer to it.

use crate::kv::{Denial, Login};
use pbft_crypto::Digest;
use pbft_message::codec;
use serde::{Deserialize, Serialize};

const CALL: &[u8] = b"\xffcall:";
const ANSWER: &[u8] = b"\xffanswer:";

/// The generation in the login of a caller whose token is not valid. Its user is that of the caller's certificate, or empty. The replicas
/// ignore the token while authentication is disabled, and otherwise refuse the call.
pub const INVALID_TOKEN: u64 = u64::MAX;

/// An operation for a program, which a gateway sends for one of its callers. It may be marked as a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayCall<'a> {
    /// The user that the gateway has authenticated.
    pub login: Option<Login>,
    /// The key with which the call runs at most once.
    pub key: Option<IdempotencyKey>,
    /// The text for the program. It comes last, so that the reader of a receipt finds it.
    pub operation: &'a str,
}

/// The idempotency key of a gateway's caller. Equal keys of different accounts or users are unrelated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// The digest of the key and the caller.
    pub id: Digest,
    /// The origin of the caller's certificate. With another origin, the key counts as used for another call.
    pub origin: Option<Digest>,
}

/// The result of a [`GatewayCall`]. A read that has run has its plain result instead, and a call that has not run may have a plain refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GatewayAnswer<'a> {
    /// The call has this number and this result, from now or from an earlier attempt.
    Settled(u64, &'a [u8]),
    /// The call has run with this number, but its result is no longer kept.
    ResultGone(u64),
    /// An earlier attempt with the key has no result yet.
    KeyInUse,
    /// The key was used for another call.
    KeyReused,
    /// The login does not suffice.
    Denied(Denial),
}

impl<'a> GatewayCall<'a> {
    /// The operation.
    pub fn encode(&self) -> Vec<u8> {
        [CALL, &codec::encode(self)].concat()
    }

    /// Decodes an operation, or returns `None` for any other.
    pub fn decode(operation: &'a [u8]) -> Option<Self> {
        codec::decode(operation.strip_prefix(CALL)?).ok()
    }
}

impl<'a> GatewayAnswer<'a> {
    /// The bytes that [`Settled`](Self::Settled) adds to a result: the mark, the variant, the number and the length.
    pub const OVERHEAD_BYTES: usize = ANSWER.len() + 4 + 8 + 8;

    /// The result.
    pub fn encode(&self) -> Vec<u8> {
        [ANSWER, &codec::encode(self)].concat()
    }

    /// Decodes a result, or returns `None` for a plain one.
    pub fn decode(result: &'a [u8]) -> Option<Self> {
        codec::decode(result.strip_prefix(ANSWER)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_keep_the_bytes_that_the_receipt_format_documents() {
        let call = GatewayCall { login: Some(Login { user: "a".to_owned(), generation: None }), key: None, operation: "go" };
        assert_eq!(call.encode(), b"\xffcall:\x01\x01\0\0\0\0\0\0\0a\0\0\x02\0\0\0\0\0\0\0go");
        assert_eq!(GatewayAnswer::Settled(7, b"ok").encode(), b"\xffanswer:\0\0\0\0\x07\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0ok");
        assert_eq!(GatewayAnswer::Settled(7, b"").encode().len(), GatewayAnswer::OVERHEAD_BYTES);
    }
}
