//! Holds the response to a range of many pages, whose length and success must be known before its first byte is sent.

use super::encoding::{Encoding, grpc_prefix, unencodable};
use crate::errors::gateway_error;
use crate::limits::MAX_RANGE_BYTES;
use crate::proto::RangeResponse;
use bytes::Bytes;
use prost::Message;
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tonic::{Code, Status};

const JSON_START: &[u8] = br#"{"kvs":["#;

/// The encoded pages. They are in memory as far as the shared budget allows, and otherwise in a temporary file.
pub struct RangeSpool {
    encoding: Encoding,
    pieces: VecDeque<Piece>,
    /// The length of all pieces.
    bytes: usize,
    memory: Arc<Semaphore>,
    /// It has no name, so nothing is left behind after a crash.
    file: Option<Arc<File>>,
    _turn: OwnedSemaphorePermit,
}

enum Piece {
    InMemory { bytes: Vec<u8>, _charge: OwnedSemaphorePermit },
    InFile { file: Arc<File>, offset: u64, length: usize },
}

impl RangeSpool {
    pub const fn new(encoding: Encoding, memory: Arc<Semaphore>, turn: OwnedSemaphorePermit) -> Self {
        Self { encoding, pieces: VecDeque::new(), bytes: 0, memory, file: None, _turn: turn }
    }

    /// Adds a part of the response. The last one has the header.
    pub async fn push(&mut self, part: RangeResponse) -> Result<(), Status> {
        let bytes = match self.encoding {
            // Protobuf merges messages that follow each other.
            Encoding::Grpc => part.encode_to_vec(),
            Encoding::Json => json_part(part, self.bytes == 0).map_err(unencodable)?,
        };
        let offset = self.bytes as u64;
        self.bytes = self.bytes.saturating_add(bytes.len());
        if self.bytes > MAX_RANGE_BYTES {
            let message = "the response would exceed 2 GiB: read the range with a limit, or with RangeStream";
            return Err(gateway_error(Code::ResourceExhausted, message));
        }
        let piece = match self.memory.clone().try_acquire_many_owned(bytes.len() as u32) {
            Ok(charge) => Piece::InMemory { bytes, _charge: charge },
            Err(_) => self.write(bytes, offset).await.map_err(file_error)?,
        };
        self.pieces.push_back(piece);
        Ok(())
    }

    async fn write(&mut self, bytes: Vec<u8>, offset: u64) -> io::Result<Piece> {
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.file.insert(Arc::new(tempfile::tempfile()?)).clone(),
        };
        spawn_blocking(move || file.write_all_at(&bytes, offset).map(|()| Piece::InFile { file, offset, length: bytes.len() }))
            .await?
    }

    /// The bytes that come before the pieces.
    pub fn start(&self) -> Bytes {
        match self.encoding {
            Encoding::Grpc => grpc_prefix(self.bytes as u32).to_vec().into(),
            Encoding::Json => Bytes::from_static(JSON_START),
        }
    }

    /// The length of the whole response.
    pub fn length(&self) -> usize {
        self.start().len().saturating_add(self.bytes)
    }

    /// Takes the next piece.
    pub async fn pop(&mut self) -> io::Result<Option<Vec<u8>>> {
        match self.pieces.pop_front() {
            None => Ok(None),
            Some(Piece::InMemory { bytes, .. }) => Ok(Some(bytes)),
            Some(Piece::InFile { file, offset, length }) => {
                let mut bytes = vec![0; length];
                spawn_blocking(move || file.read_exact_at(&mut bytes, offset).map(|()| Some(bytes))).await?
            }
        }
    }
}

/// The entries of a part, and after those of the last part the response's other fields.
fn json_part(mut part: RangeResponse, is_first: bool) -> serde_json::Result<Vec<u8>> {
    let mut text = Vec::new();
    for entry in std::mem::take(&mut part.kvs) {
        if !is_first || !text.is_empty() {
            text.push(b',');
        }
        serde_json::to_writer(&mut text, &entry)?;
    }
    if part.header.is_some() {
        text.extend(b"],");
        // Without the opening brace.
        text.extend(serde_json::to_vec(&part)?.into_iter().skip(1));
    }
    text.shrink_to_fit();
    Ok(text)
}

fn file_error(error: io::Error) -> Status {
    let advice = "set the gateway's TMPDIR to a writable folder with more room, or read the range with a limit";
    gateway_error(Code::Unavailable, format!("cannot use a temporary file for a large range: {error}; {advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{KeyValue, ResponseHeader};

    #[tokio::test]
    async fn the_parts_make_one_response_in_memory_and_in_a_file() {
        let kvs = Vec::from_iter(["a", "b", "c", "d", "e"].map(|key| KeyValue { key: key.into(), ..KeyValue::default() }));
        let whole = RangeResponse { header: Some(ResponseHeader::default()), kvs: kvs.clone(), more: true, count: 9 };
        for (encoding, memory) in
            [Encoding::Grpc, Encoding::Json].into_iter().flat_map(|encoding| [0, 12, 35, 999].map(|bytes| (encoding, bytes)))
        {
            let budget = Arc::new(Semaphore::new(memory));
            let mut spool = RangeSpool::new(encoding, budget.clone(), Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap());
            for part in kvs[..4].chunks(2) {
                spool.push(RangeResponse { kvs: part.to_vec(), ..RangeResponse::default() }).await.unwrap();
            }
            spool.push(RangeResponse { kvs: kvs[4..].to_vec(), ..whole.clone() }).await.unwrap();
            let mut bytes = spool.start().to_vec();
            while let Some(piece) = spool.pop().await.unwrap() {
                bytes.extend(piece);
            }
            assert_eq!((bytes.len(), budget.available_permits()), (spool.length(), memory));
            if encoding == Encoding::Grpc {
                assert_eq!(Vec::from_iter(bytes.drain(..5)), encoding.encode(&whole).unwrap()[..5]);
            }
            assert_eq!(encoding.decode::<RangeResponse>(bytes.into()).unwrap(), whole);
        }
    }
}
