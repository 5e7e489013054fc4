//! The JSON documents of a call and of its answer.

use crate::errors::gateway_error;
use crate::transport::malformed;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_client::{Answer, Receipt};
use pbft_message::round::is_failure;
use pbft_text::decode_text;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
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
    pub receipt: bool,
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

/// The body of a response.
pub struct AnswerBody(Map<String, Value>);

impl AnswerBody {
    pub fn of(answer: &Answer) -> Self {
        let body = Self(Map::new()).with("ok", matches!(answer, Answer::Done(_)));
        match answer {
            Answer::Refused(reason) if is_failure(reason) => body.with("refused", &**reason).with("failed", true),
            Answer::Refused(reason) => body.with("refused", &**reason),
            Answer::Done(result) => match str::from_utf8(result) {
                Ok(text) => body.with("result", text),
                Err(_) => body.with("result_base64", BASE64.encode(&**result)),
            },
        }
    }

    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.insert(name.to_owned(), value.into());
        self
    }

    pub fn with_receipt(self, receipt: Option<&Receipt>) -> Self {
        match receipt {
            Some(receipt) => self.with("receipt", receipt.to_text()),
            None => self,
        }
    }

    pub fn encode(self) -> Vec<u8> {
        Value::Object(self.0).to_string().into_bytes()
    }
}

fn invalid(problem: impl std::fmt::Display) -> Status {
    gateway_error(Code::InvalidArgument, problem)
}
