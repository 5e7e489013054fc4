//! A call's JSON document and idempotency key, and the document of its answer.

use crate::errors::gateway_error;
use crate::limits::MAX_IDEMPOTENCY_KEY_BYTES;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::HeaderMap;
use pbft_client::Answer;
use pbft_crypto::Digest;
use pbft_message::codec;
use serde::Deserialize;
use serde_json::json;
use tonic::{Code, Status};

/// The body of a call. An unknown field is an error, because a misspelt `read` would let the call write.
#[derive(Clone, PartialEq, prost::Message, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CallRequest {
    #[prost(string, optional, tag = "1")]
    operation: Option<String>,
    #[prost(string, optional, tag = "2")]
    operation_base64: Option<String>,
    #[prost(bool, tag = "3")]
    #[serde(default)]
    pub read: bool,
}

/// The digest of a caller's name and of the key that it chose. Equal keys of different callers are unrelated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotencyKey(pub(super) Digest);

impl CallRequest {
    pub fn into_operation(self) -> Result<Vec<u8>, Status> {
        match (self.operation, self.operation_base64) {
            (Some(text), None) => Ok(text.into_bytes()),
            (None, Some(text)) => BASE64.decode(text).map_err(|error| invalid(format!("operation_base64 is not base64: {error}"))),
            _ => Err(invalid(r#"give either operation or operation_base64, as in {"operation": "pay bob 5"}"#)),
        }
    }
}

impl IdempotencyKey {
    /// The key in a request's headers, if any. `caller` is the common name in the client's certificate.
    pub fn of(headers: &HeaderMap, caller: Option<&String>) -> Result<Option<Self>, Status> {
        let mut values = headers.get_all("idempotency-key").iter();
        let Some(key) = values.next() else { return Ok(None) };
        if key.is_empty() || key.len() > MAX_IDEMPOTENCY_KEY_BYTES || values.next().is_some() {
            return Err(invalid(format!("give one Idempotency-Key, of 1 to {MAX_IDEMPOTENCY_KEY_BYTES} bytes")));
        }
        Ok(Some(Self(Digest::of("pbft idempotency key", &[&codec::encode(&(caller, key.as_bytes()))]))))
    }
}

pub fn encode_answer(answer: &Answer) -> Vec<u8> {
    let document = match answer {
        Answer::Refused(reason) => json!({ "ok": false, "refused": reason }),
        Answer::Done(result) => match str::from_utf8(result) {
            Ok(text) => json!({ "ok": true, "result": text }),
            Err(_) => json!({ "ok": true, "result_base64": BASE64.encode(&**result) }),
        },
    };
    document.to_string().into_bytes()
}

fn invalid(problem: impl std::fmt::Display) -> Status {
    gateway_error(Code::InvalidArgument, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(values: &[&str], caller: Option<&str>) -> Result<Option<IdempotencyKey>, Code> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append("idempotency-key", value.parse().unwrap());
        }
        IdempotencyKey::of(&headers, caller.map(str::to_owned).as_ref()).map_err(|status| status.code())
    }

    #[test]
    fn a_key_belongs_to_its_caller() {
        assert_eq!(key(&["k"], Some("alice")), key(&["k"], Some("alice")));
        assert_ne!(key(&["k"], Some("alice")), key(&["k"], Some("bob")));
        assert_ne!(key(&["ek"], Some("alic")), key(&["k"], Some("alice")));
        assert_eq!(key(&[], None), Ok(None));
    }

    #[test]
    fn an_empty_long_or_repeated_key_is_refused() {
        for values in [&[""][..], &["a", "b"], &[&"k".repeat(256)]] {
            assert_eq!(key(values, None), Err(Code::InvalidArgument));
        }
    }
}
