//! The serving side of state transfer (R14): cuts a frozen state into replies of bounded size.

use super::frozen::FrozenState;
use super::outline::page_of;
use crate::service::Snapshot;
use pbft_chunkmap::Chunk;
use pbft_crypto::Digest;
use pbft_message::{Blob, ChunkPiece, FetchState, Genesis, SequenceNumber, StatePart, StateReply};

/// The maximum bytes of chunk data in one reply.
pub(super) const MAX_ANSWER_BYTES: usize = 1 << 20;
/// The same for a request that ends with [`LONG_ANSWER`]. It is below the limit on messages of every cluster.
pub(super) const LONG_ANSWER_BYTES: usize = 3 << 20;
/// The index with which a distant peer asks for a long reply. No chunk has it.
pub(super) const LONG_ANSWER: u32 = u32::MAX;

/// The overhead charged for each piece, which also bounds the number of pieces in a reply.
const PIECE_OVERHEAD: usize = 128;

/// The space that a message keeps for everything in an outline but its digests.
const OUTLINE_OVERHEAD: usize = 1 << 10;
/// Hashing a leaf to build a page of the outline counts as serialising this many bytes.
const LEAF_COST: usize = 128;

/// Answers state transfer requests. For any request, it serialises at most the size of the reply plus one chunk.
pub(super) struct Server {
    max_answer_bytes: usize,
    /// The most digests of an outline that is sent whole.
    max_outline_leaves: usize,
    /// The last chunk that did not fit in a reply, cached because its next piece is likely to be requested next.
    unfinished: Option<Unfinished>,
    /// The bytes of chunks serialised for the last reply, whether or not they were sent.
    pub(super) serialised_bytes: usize,
}

struct Unfinished {
    sequence: SequenceNumber,
    part: StatePart,
    index: u32,
    chunk: Blob,
}

impl Server {
    pub(super) fn new(genesis: &Genesis) -> Self {
        let max_outline_leaves = genesis.max_message_bytes().saturating_sub(OUTLINE_OVERHEAD) / 32;
        Self {
            max_answer_bytes: MAX_ANSWER_BYTES.min(genesis.max_message_bytes() / 2),
            max_outline_leaves,
            unfinished: None,
            serialised_bytes: 0,
        }
    }

    /// Answers a request from `frozen`.
    pub(super) fn answer(&mut self, frozen: &FrozenState, request: &FetchState) -> StateReply {
        let leaves = frozen.service_leaves.len().saturating_add(frozen.clients_leaves.len());
        match request {
            FetchState::Outline { .. } if leaves <= self.max_outline_leaves => frozen.outline(),
            FetchState::Outline { .. } => self.outline_page(frozen, 0),
            FetchState::OutlinePage { page, .. } => self.outline_page(frozen, *page),
            FetchState::Chunks { part, indices, offset, .. } => StateReply::Chunks {
                sequence: frozen.state.sequence,
                part: *part,
                pieces: self.pieces(frozen, *part, indices, *offset),
            },
            FetchState::File { digest, offset } => self.answer_file(*digest, *offset, None),
        }
    }

    pub(super) fn answer_file(&mut self, digest: Digest, offset: u64, file: Option<Chunk>) -> StateReply {
        let chunk = file.and_then(|file| file.read_all().ok()).map(Blob);
        self.serialised_bytes = chunk.as_ref().map_or(0, |chunk| chunk.len());
        StateReply::File { digest, piece: chunk.and_then(|chunk| piece_of(&chunk, 0, offset, self.max_answer_bytes)) }
    }

    fn outline_page(&mut self, frozen: &FrozenState, page: u32) -> StateReply {
        self.serialised_bytes = frozen.service_leaves.len().saturating_mul(LEAF_COST);
        StateReply::OutlinePage(Box::new(page_of(frozen, page)))
    }

    fn pieces(&mut self, frozen: &FrozenState, part: StatePart, indices: &[u32], mut offset: u64) -> Vec<ChunkPiece> {
        let snapshot = frozen.snapshot(part);
        let mut pieces = Vec::new();
        let mut budget = if indices.last() == Some(&LONG_ANSWER) { LONG_ANSWER_BYTES } else { self.max_answer_bytes };
        let mut min_index = 0;
        for index in indices.iter().copied() {
            if index < min_index || index >= snapshot.chunk_count() || budget <= PIECE_OVERHEAD {
                break;
            }
            let Some(chunk) = self.chunk(frozen.state.sequence, part, index, snapshot) else { break };
            budget = budget.saturating_sub(PIECE_OVERHEAD);
            let Some(piece) = piece_of(&chunk, index, offset, budget) else { break };
            budget = budget.saturating_sub(piece.bytes.len());
            let complete = piece.offset.saturating_add(piece.bytes.len() as u64) == piece.size;
            pieces.push(piece);
            if !complete {
                self.unfinished = Some(Unfinished { sequence: frozen.state.sequence, part, index, chunk });
                break;
            }
            offset = 0;
            min_index = index.saturating_add(1);
        }
        pieces
    }

    /// Returns `None` if the chunk cannot be read. The peer then asks another replica.
    fn chunk(&mut self, sequence: SequenceNumber, part: StatePart, index: u32, snapshot: &dyn Snapshot) -> Option<Blob> {
        match self.unfinished.take() {
            Some(last) if (last.sequence, last.part, last.index) == (sequence, part, index) => Some(last.chunk),
            _ => {
                let chunk = snapshot.handle(index).read_all().ok()?;
                self.serialised_bytes = self.serialised_bytes.saturating_add(chunk.len());
                Some(Blob(chunk))
            }
        }
    }
}

/// At most `budget` bytes of the chunk, starting at `offset`. Returns `None` if the offset is beyond its end.
fn piece_of(chunk: &Blob, index: u32, offset: u64, budget: usize) -> Option<ChunkPiece> {
    let start = usize::try_from(offset).ok().filter(|start| *start <= chunk.len())?;
    let end = start.saturating_add(budget).min(chunk.len());
    Some(ChunkPiece { index, offset, size: chunk.len() as u64, bytes: Blob(chunk.0.slice(start..end)) })
}
