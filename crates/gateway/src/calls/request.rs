//! The JSON documents of a call and of its answer.

use crate::errors::gateway_error;
use crate::transport::malformed;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_client::Answer;
use pbft_text::decode_text;
use serde::{Deserialize, Deserializer};
use serde_json::json;
use tonic::{Code, Status};

/// The body of a call. An unknown, repeated or null field is an error, because a misread `read` would let the call write.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CallRequest {
    #[serde(deserialize_with = "string")]
    operation: Option<String>,
    #[serde(deserialize_with = "string")]
    operation_base64: Option<String>,
    pub read: bool,
}

impl CallRequest {
    /// Parses a body, which must be one object and nothing else.
    pub fn parse(body: &[u8]) -> Result<Self, Status> {
        let text = decode_text(body).map_err(|error| malformed("JSON", &error))?;
        // Serde would fill a struct from an array, field by field.
        if !text.trim_start().starts_with('{') {
            return Err(malformed("JSON", &r#"expected one object, as in {"operation": "pay bob 5"}"#));
        }
        serde_json::from_str(&text).map_err(|error| malformed("JSON", &error))
    }

    pub fn into_operation(self) -> Result<Vec<u8>, Status> {
        match (self.operation, self.operation_base64) {
            (Some(text), None) => Ok(text.into_bytes()),
            (None, Some(text)) => BASE64.decode(text).map_err(|error| invalid(format!("operation_base64 is not base64: {error}"))),
            _ => Err(invalid(r#"give either operation or operation_base64, as in {"operation": "pay bob 5"}"#)),
        }
    }
}

/// Reads an optional field that may be missing, but not null.
fn string<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    String::deserialize(deserializer).map(Some)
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
