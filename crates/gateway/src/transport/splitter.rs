//! Finds the messages in a request body that arrives in arbitrary pieces.
//!
//! The fuzz target `gateway_framing` compiles this file too, and has stand-ins for its imports from this crate.

use super::encoding::{Encoding, GRPC_PREFIX_BYTES, malformed};
use crate::errors::gateway_error;
use bytes::{Buf, Bytes, BytesMut};
use tonic::{Code, Status};

/// Splits a body into length-prefixed gRPC messages or JSON objects.
pub struct Splitter {
    encoding: Encoding,
    max_bytes: usize,
    buffer: BytesMut,
    /// The bytes of the buffer's allocation that have been returned as messages.
    returned: usize,
    scan: JsonScan,
}

/// The state of the search for the end of a JSON object, kept so that each byte is examined once.
#[derive(Default)]
struct JsonScan {
    position: usize,
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    pub fn new(encoding: Encoding, max_bytes: usize) -> Self {
        Self { encoding, max_bytes, buffer: BytesMut::new(), returned: 0, scan: JsonScan::default() }
    }

    /// The number of bytes that have not been returned yet.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next message, if it is complete.
    pub fn pop(&mut self) -> Result<Option<Bytes>, Status> {
        let length = match self.encoding {
            Encoding::Grpc => self.find_grpc()?,
            Encoding::Json => self.find_json()?,
        };
        let Some(length) = length else { return Ok(None) };
        let message = self.buffer.split_to(length).freeze();
        self.returned = self.returned.saturating_add(length).saturating_add(GRPC_PREFIX_BYTES);
        if self.buffer.len() < self.returned {
            // Otherwise a small remainder would keep a large allocation alive.
            (self.buffer, self.returned) = (BytesMut::from(&*self.buffer), 0);
        }
        Ok(Some(message))
    }

    /// If a message is complete, removes its prefix and returns its length.
    fn find_grpc(&mut self) -> Result<Option<usize>, Status> {
        let Some((&[flag, length @ ..], rest)) = self.buffer.split_first_chunk::<GRPC_PREFIX_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes(length) as usize;
        if flag != 0 {
            return Err(gateway_error(Code::Unimplemented, "compressed messages are not supported"));
        }
        if length > self.max_bytes {
            let message = format!("grpc: received message larger than max ({length} vs. {})", self.max_bytes);
            return Err(Status::resource_exhausted(message));
        }
        if rest.len() < length {
            return Ok(None);
        }
        self.buffer.advance(GRPC_PREFIX_BYTES);
        Ok(Some(length))
    }

    /// Removes leading white space, and returns the length of the object that follows if it is complete.
    fn find_json(&mut self) -> Result<Option<usize>, Status> {
        self.buffer.advance(self.buffer.iter().take_while(|byte| byte.is_ascii_whitespace()).count());
        if self.buffer.first().is_some_and(|first| *first != b'{') {
            return Err(malformed("JSON", &"expected an object"));
        }
        for byte in self.buffer.get(self.scan.position..).unwrap_or_default() {
            self.scan.step(*byte);
            if self.scan.depth == 0 {
                return Ok(Some(std::mem::take(&mut self.scan).position));
            }
            if self.scan.position >= self.max_bytes {
                let message = format!("a JSON request may have at most {} bytes", self.max_bytes);
                return Err(gateway_error(Code::ResourceExhausted, message));
            }
        }
        Ok(None)
    }
}

impl JsonScan {
    const fn step(&mut self, byte: u8) {
        self.position = self.position.saturating_add(1);
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.in_string = !self.in_string,
            b'\\' if self.in_string => self.is_escaped = true,
            b'{' if !self.in_string => self.depth = self.depth.saturating_add(1),
            b'}' if !self.in_string => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(encoding: Encoding, body: &[u8], piece: usize) -> Result<Vec<Bytes>, Code> {
        let (mut splitter, mut messages) = (Splitter::new(encoding, 2 << 20), Vec::new());
        for piece in body.chunks(piece) {
            splitter.push(piece);
            while let Some(message) = splitter.pop().map_err(|status| status.code())? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn messages_are_found_wherever_the_body_is_cut() {
        for piece in 1..30 {
            assert_eq!(split(Encoding::Json, br#" {"a":{"b":"}\"\\"}} {}{"#, piece).unwrap(), [r#"{"a":{"b":"}\"\\"}}"#, "{}"]);
            assert_eq!(split(Encoding::Grpc, b"\0\0\0\0\x02ab\0\0\0\0\0\0\0\0\0\x09c", piece).unwrap(), ["ab", ""]);
        }
    }

    #[test]
    fn an_oversized_or_foreign_message_is_refused_before_its_end() {
        assert_eq!(split(Encoding::Grpc, b"\0\0\x20\0\x01", 5), Err(Code::ResourceExhausted));
        assert_eq!(split(Encoding::Grpc, b"\x01\0\0\0\x01", 5), Err(Code::Unimplemented));
        assert_eq!(split(Encoding::Json, &vec![b'{'; 2 << 20], 1 << 16), Err(Code::ResourceExhausted));
        assert_eq!(split(Encoding::Json, b"[", 1), Err(Code::InvalidArgument));
    }
}
