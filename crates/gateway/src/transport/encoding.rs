//! The gRPC and JSON forms of messages and errors.

use super::json;
use crate::errors::gateway_error;
use crate::limits::GRPC_MARGIN_BYTES;
use bytes::Bytes;
use hyper::{HeaderMap, StatusCode};
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tonic::{Code, Status};

/// The size of a gRPC message's prefix: a compression flag and a length.
pub const GRPC_PREFIX_BYTES: usize = 5;
/// The number of characters of a parser's message that are returned. It may quote the request.
const MAX_PARSE_ERROR_CHARS: usize = 300;

/// A message from a client.
pub trait RequestMessage: Message + Default + DeserializeOwned + 'static {}
impl<T: Message + Default + DeserializeOwned + 'static> RequestMessage for T {}

/// A message to a client.
pub trait ResponseMessage: Message + Serialize + 'static {}
impl<T: Message + Serialize + 'static> ResponseMessage for T {}

/// The encoding of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Grpc,
    Json,
}

#[derive(Serialize)]
struct StreamItem<'a, T> {
    result: &'a T,
}

impl Encoding {
    /// The encoding that a request's headers announce.
    pub fn of(headers: &HeaderMap) -> Self {
        let is_grpc = headers.get("content-type").is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
        if is_grpc { Self::Grpc } else { Self::Json }
    }

    pub const fn content_type(self) -> &'static str {
        match self {
            Self::Grpc => "application/grpc",
            Self::Json => "application/json",
        }
    }

    /// The size of the largest message that is read, if a request may have `max_request_bytes` as protobuf.
    pub const fn max_message_bytes(self, max_request_bytes: usize) -> usize {
        let as_grpc = max_request_bytes.saturating_add(GRPC_MARGIN_BYTES);
        match self {
            Self::Grpc => as_grpc,
            // Base64 is a third larger, and the fields have names.
            Self::Json => as_grpc.saturating_add(as_grpc / 2),
        }
    }

    /// Decodes one message. Both parsers limit their recursion.
    pub fn decode<T: RequestMessage>(self, bytes: Bytes) -> Result<T, Status> {
        match self {
            Self::Grpc => T::decode(bytes).map_err(|error| malformed("protobuf", &error)),
            Self::Json => json::decode(&bytes).map_err(|error| malformed("JSON", &error)),
        }
    }

    /// Encodes the response to a unary call.
    pub fn encode(self, message: &impl ResponseMessage) -> Result<Vec<u8>, Status> {
        match self {
            Self::Grpc => {
                let length = message.encoded_len();
                let mut bytes = Vec::with_capacity(length.saturating_add(GRPC_PREFIX_BYTES));
                bytes.extend(grpc_prefix(u32::try_from(length).map_err(unencodable)?));
                message.encode(&mut bytes).map_err(unencodable)?;
                Ok(bytes)
            }
            Self::Json => serde_json::to_vec(message).map_err(unencodable),
        }
    }

    /// Encodes one message of a stream.
    pub fn encode_item(self, message: &impl ResponseMessage) -> Result<Vec<u8>, Status> {
        if self == Self::Grpc {
            return self.encode(message);
        }
        let mut line = serde_json::to_vec(&StreamItem { result: message }).map_err(unencodable)?;
        line.push(b'\n');
        Ok(line)
    }
}

/// The prefix of an uncompressed gRPC message.
pub const fn grpc_prefix(length: u32) -> [u8; GRPC_PREFIX_BYTES] {
    let [first, second, third, fourth] = length.to_be_bytes();
    [0, first, second, third, fourth]
}

/// The error for a request that is not valid in its `format`.
pub fn malformed(format: &str, problem: &dyn std::fmt::Display) -> Status {
    let problem: String = problem.to_string().chars().take(MAX_PARSE_ERROR_CHARS).collect();
    gateway_error(Code::InvalidArgument, format!("malformed {format} request: {problem}"))
}

pub fn unencodable(error: impl std::fmt::Display) -> Status {
    gateway_error(Code::ResourceExhausted, format!("the response cannot be encoded: {error}"))
}

/// The JSON body of a failed unary call.
pub fn json_error(status: &Status) -> String {
    json!({ "error": status.message(), "code": status.code() as i32, "message": status.message() }).to_string()
}

/// The last line of a failed JSON stream. etcd 3.6 names the code `code`, and earlier versions `grpc_code`.
pub fn json_stream_error(status: &Status) -> String {
    let (code, http) = (status.code() as i32, http_status(status.code()));
    let error = json!({
        "code": code,
        "message": status.message(),
        "grpc_code": code,
        "http_code": http.as_u16(),
        "http_status": http.canonical_reason(),
    });
    format!("{}\n", json!({ "error": error }))
}

/// The HTTP status with which a JSON call reports a gRPC code.
pub const fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        // Only idempotency keys give these two.
        Code::Aborted => StatusCode::CONFLICT,
        Code::AlreadyExists => StatusCode::UNPROCESSABLE_ENTITY,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{LeaseResponse, RequestOp, TxnRequest, request_op};

    #[test]
    fn json_has_etcds_field_names_and_numbers_as_strings() {
        let line = Encoding::Json.encode_item(&LeaseResponse { header: None, id: 7, ttl: 0 }).unwrap();
        assert_eq!(line, b"{\"result\":{\"ID\":\"7\"}}\n");
    }

    #[test]
    fn deep_nesting_is_refused_by_both_parsers() {
        let json = format!("{}{{}}{}", r#"{"success":[{"request_txn":"#.repeat(10_000), "}]}".repeat(10_000));
        assert_eq!(Encoding::Json.decode::<TxnRequest>(json.into()).unwrap_err().code(), Code::InvalidArgument);
        let nest = |inner, _| TxnRequest {
            success: vec![RequestOp { request: Some(request_op::Request::RequestTxn(inner)) }],
            ..TxnRequest::default()
        };
        let protobuf = (0..60).fold(TxnRequest::default(), nest).encode_to_vec();
        assert_eq!(Encoding::Grpc.decode::<TxnRequest>(protobuf.into()).unwrap_err().code(), Code::InvalidArgument);
    }
}
