//! Fuzzes the gateway's framing: it must find the same gRPC or JSON messages however a request body is split, and refuse an
//! oversized message before its end.

// The splitter is private to the gateway. The two modules after it stand in for those that it imports.
#[path = "../../../crates/gateway/src/transport/splitter.rs"]
mod splitter;

mod encoding {
    use std::fmt::Display;
    use tonic::Status;

    pub const GRPC_PREFIX_BYTES: usize = 5;

    #[derive(Clone, Copy)]
    pub enum Encoding {
        Grpc,
        Json,
    }

    pub fn malformed(format: &str, problem: &dyn Display) -> Status {
        Status::invalid_argument(format!("{format}: {problem}"))
    }
}

pub(crate) mod errors {
    use tonic::{Code, Status};

    pub fn gateway_error(code: Code, message: impl Into<String>) -> Status {
        Status::new(code, message)
    }
}

use crate::input::Input;
use encoding::{Encoding, GRPC_PREFIX_BYTES};
use splitter::Splitter;
use tonic::Code;

/// Far below the real limits, so that short inputs reach them.
const MAX_GRPC_MESSAGE_BYTES: usize = 128;
const MAX_JSON_MESSAGE_BYTES: usize = 192;

/// The messages, and then the number of bytes left over or the refusal.
type Found = (Vec<Vec<u8>>, Result<usize, Code>);

pub fn run(data: &[u8]) {
    let mut input = Input(data);
    let encoding = [Encoding::Grpc, Encoding::Json][input.below(2)];
    let cuts: [u8; 4] = input.array();
    let expected = match encoding {
        Encoding::Grpc => grpc_messages(input.0),
        Encoding::Json => json_messages(input.0),
    };
    assert_eq!(split(encoding, input.0, &cuts), expected);
}

/// Feeds the body to the real splitter in pieces whose sizes cycle through `cuts`.
fn split(encoding: Encoding, body: &[u8], cuts: &[u8]) -> Found {
    let max_bytes = if matches!(encoding, Encoding::Grpc) { MAX_GRPC_MESSAGE_BYTES } else { MAX_JSON_MESSAGE_BYTES };
    let (mut splitter, mut body, mut messages) = (Splitter::new(encoding, max_bytes), Input(body), Vec::new());
    for cut in cuts.iter().cycle() {
        if body.is_empty() {
            break;
        }
        splitter.push(body.take(usize::from(*cut) + 1));
        loop {
            match splitter.pop() {
                Ok(Some(message)) => messages.push(message.to_vec()),
                Ok(None) => break,
                Err(status) => return (messages, Err(status.code())),
            }
        }
        assert!(splitter.buffered() < MAX_JSON_MESSAGE_BYTES, "an incomplete message exceeds the limits");
    }
    (messages, Ok(splitter.buffered()))
}

/// The reference implementation for gRPC, which parses the whole body at once.
fn grpc_messages(mut body: &[u8]) -> Found {
    let mut messages = Vec::new();
    while let Some((&[flag, length @ ..], rest)) = body.split_first_chunk::<GRPC_PREFIX_BYTES>() {
        let length = u32::from_be_bytes(length) as usize;
        if flag != 0 {
            return (messages, Err(Code::Unimplemented));
        }
        if length > MAX_GRPC_MESSAGE_BYTES {
            return (messages, Err(Code::ResourceExhausted));
        }
        let Some((message, rest)) = rest.split_at_checked(length) else { break };
        messages.push(message.to_vec());
        body = rest;
    }
    (messages, Ok(body.len()))
}

/// The reference implementation for JSON.
fn json_messages(mut body: &[u8]) -> Found {
    let mut messages = Vec::new();
    loop {
        body = body.trim_ascii_start();
        if body.first().is_some_and(|first| *first != b'{') {
            return (messages, Err(Code::InvalidArgument));
        }
        match object_length(body) {
            Some(length) if length <= MAX_JSON_MESSAGE_BYTES => {
                messages.push(body[..length].to_vec());
                body = &body[length..];
            }
            _ if body.len() >= MAX_JSON_MESSAGE_BYTES => return (messages, Err(Code::ResourceExhausted)),
            _ => return (messages, Ok(body.len())),
        }
    }
}

/// The length of the object at the start of `body`, if it is complete. Braces in strings do not count.
fn object_length(body: &[u8]) -> Option<usize> {
    let (mut bytes, mut depth) = (body.iter(), 0);
    loop {
        match bytes.next()? {
            b'{' => depth += 1,
            b'}' if depth == 1 => return Some(body.len() - bytes.len()),
            b'}' => depth -= 1,
            b'"' => loop {
                match bytes.next()? {
                    b'"' => break,
                    b'\\' => _ = bytes.next()?,
                    _ => {}
                }
            },
            _ => {}
        }
    }
}
