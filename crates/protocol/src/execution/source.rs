//! The state of one peer in a state transfer: its pending request, partial chunk, timeouts and backoff.

use super::limits::MAX_CHUNK_BYTES;
use super::poison::Poison;
use super::server::{LONG_ANSWER_BYTES, MAX_ANSWER_BYTES};
use crate::Bandwidth;
use pbft_chunkmap::chunk_digest;
use pbft_crypto::Digest;
use pbft_message::{ChunkPiece, SequenceNumber, StatePart};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time allowed for a reply, besides its transmission time.
const ROUND_TRIP: Duration = Duration::from_millis(500);
/// With quicker replies, the rate at which peers serve is the limit, and not the round trips.
const SLOW_ANSWER: Duration = Duration::from_millis(50);
/// The limit on the timeout, in base timeouts.
const MAX_TIMEOUTS: u32 = 16;
/// A chunk that takes longer than this many base timeouts is also requested from another peer.
const HEDGE_TIMEOUTS: u32 = 5;

/// The digests of chunks to fetch, by part and index.
pub(super) type ChunkSet = BTreeMap<(StatePart, u32), Digest>;

#[derive(Debug, Default)]
pub(super) struct Source {
    /// The minimum bandwidth of the link to the peer.
    pub bandwidth: Bandwidth,
    /// Whether the peer sent data that contradicts the certificate.
    pub poisoned: bool,
    /// Set when the peer fails in the middle of a chunk. It is avoided until this time, or until it delivers a complete chunk.
    avoided_until: Option<Duration>,
    /// Whether the peer reports that it no longer has the state.
    pub dropped_state: bool,
    /// The number of consecutive timeouts and useless replies.
    pub failures: u32,
    /// The serial number of the last request to this peer, for round-robin order.
    pub last_request: u64,
    /// Whether the peer is distant, and its link wide enough for a long reply.
    pub wants_long_answer: bool,
    asked_at: Duration,
    backoff_until: Duration,
    pending: Option<PendingRequest>,
    /// The received part of a chunk that spans several replies. It is kept per peer, so that a bad chunk has exactly one culprit.
    partial: Option<Partial>,
}

#[derive(Debug)]
struct PendingRequest {
    sequence: SequenceNumber,
    until: Duration,
    /// Empty for the outline.
    share: ChunkSet,
}

#[derive(Debug)]
struct Partial {
    position: (StatePart, u32),
    digest: Digest,
    bytes: Vec<u8>,
    started: Duration,
}

impl Source {
    pub fn is_idle(&self, now: Duration) -> bool {
        self.pending.is_none() && self.backoff_until <= now
    }

    /// Whether the peer is expected to answer the next request.
    pub const fn is_healthy(&self) -> bool {
        !self.is_avoided() && self.failures == 0
    }

    /// Whether the peer is asked only while no other is healthy.
    pub const fn is_avoided(&self) -> bool {
        self.poisoned || self.avoided_until.is_some()
    }

    /// Ends the peer's penalty once it is over. Our own slow disk may have caused the failure, and the remaining peer may be
    /// a Byzantine one that serves as slowly as the timeouts allow.
    pub fn expire_avoidance(&mut self, now: Duration) {
        self.avoided_until.take_if(|until| *until <= now);
    }

    /// Records a request for a share of the state's chunks or, if `share` is empty, for its outline.
    pub fn ask(&mut self, now: Duration, sequence: SequenceNumber, share: ChunkSet) {
        self.pending = Some(PendingRequest { sequence, until: now.saturating_add(self.timeout()), share });
        self.asked_at = now;
        self.wants_long_answer = false;
    }

    /// Learns from a reply with chunks. A long reply gets no more time than another, so it must fit at the same speed.
    pub fn measure(&mut self, now: Duration, pieces: &[ChunkPiece]) {
        let took = now.saturating_sub(self.asked_at);
        let bytes: usize = pieces.iter().map(|piece| piece.bytes.len()).sum();
        let expected = took.saturating_mul(LONG_ANSWER_BYTES as u32).checked_div(bytes as u32).unwrap_or(Duration::MAX);
        self.wants_long_answer = took >= SLOW_ANSWER && expected < self.base_timeout();
    }

    /// Removes the pending request if it is for this state, and returns its share. Each request therefore accepts one reply.
    pub fn take_request(&mut self, sequence: SequenceNumber) -> Option<ChunkSet> {
        self.pending.take_if(|pending| pending.sequence == sequence).map(|pending| pending.share)
    }

    /// Resets the peer for a new target, which it may have even if it lacked the old one. The pending request stays, so that a dead
    /// peer is not asked again before it times out.
    pub fn retarget(&mut self) {
        (self.partial, self.dropped_state) = (None, false);
        (self.failures, self.backoff_until) = (0, Duration::ZERO);
        if let Some(pending) = &mut self.pending {
            pending.share.clear();
        }
    }

    /// Whether a request for this state is pending.
    pub fn is_asked_for(&self, sequence: SequenceNumber) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.sequence == sequence)
    }

    /// The position and digest of the partial chunk, and the offset at which to continue.
    pub fn unfinished(&self) -> Option<((StatePart, u32), Digest, u64)> {
        self.partial.as_ref().map(|partial| (partial.position, partial.digest, partial.bytes.len() as u64))
    }

    /// The time from which the partial chunk may also be requested from another peer.
    pub fn hedge_at(&self) -> Option<Duration> {
        self.partial.as_ref().map(|partial| partial.started.saturating_add(self.base_timeout().saturating_mul(HEDGE_TIMEOUTS)))
    }

    /// Whether the chunk is assigned to this peer.
    pub fn is_fetching(&self, position: &(StatePart, u32)) -> bool {
        let is_asked = self.pending.as_ref().is_some_and(|pending| pending.share.contains_key(position));
        is_asked || self.partial.as_ref().is_some_and(|partial| partial.position == *position)
    }

    /// Withdraws a chunk that another peer has delivered.
    pub fn cancel(&mut self, position: &(StatePart, u32)) {
        self.partial.take_if(|partial| partial.position == *position);
        if let Some(pending) = &mut self.pending {
            pending.share.remove(position);
        }
    }

    /// The deadline for the pending reply or the partial chunk's next piece, whichever is earlier.
    pub fn deadline(&self) -> Option<Duration> {
        let pending = self.pending.as_ref().map(|pending| pending.until);
        pending.into_iter().chain(self.partial.as_ref().map(|partial| self.piece_deadline(partial))).min()
    }

    /// The end of the backoff after a failure.
    pub fn retry_at(&self) -> Option<Duration> {
        (self.failures > 0).then_some(self.backoff_until)
    }

    /// Whether the peer has missed its deadline.
    pub fn is_late(&self, now: Duration) -> bool {
        self.deadline().is_some_and(|due| due <= now)
    }

    /// Records a failure, starts the backoff, and returns the chunks that were assigned to the peer.
    pub fn fail(&mut self, now: Duration) -> ChunkSet {
        self.backoff_until = now.saturating_add(self.timeout());
        self.failures = self.failures.saturating_add(1);
        let partial = self.partial.take();
        if partial.is_some() {
            self.avoided_until = Some(now.saturating_add(self.base_timeout().saturating_mul(MAX_TIMEOUTS)));
        }
        let partial = partial.map(|partial| (partial.position, partial.digest));
        self.pending.take().into_iter().flat_map(|pending| pending.share).chain(partial).collect()
    }

    /// Appends a piece to the partial chunk, or starts a new one. Returns the chunk once it is complete and verified.
    pub fn take_piece(
        &mut self,
        now: Duration,
        position: (StatePart, u32),
        digest: Digest,
        piece: &ChunkPiece,
    ) -> Result<Option<Vec<u8>>, Poison> {
        let (part, index) = position;
        let end = piece.offset.saturating_add(piece.bytes.len() as u64);
        if piece.size > MAX_CHUNK_BYTES || end > piece.size {
            return Err(Poison::Piece { part, index });
        }
        let mut partial = self.partial.take().unwrap_or_else(|| Partial { position, digest, bytes: Vec::new(), started: now });
        partial.bytes.extend_from_slice(&piece.bytes);
        if end < piece.size {
            self.partial = Some(partial).filter(|partial| !partial.bytes.is_empty());
            return Ok(None);
        }
        if chunk_digest(&partial.bytes) != digest {
            return Err(Poison::Chunk { part, index });
        }
        self.avoided_until = None;
        Ok(Some(partial.bytes))
    }

    /// The deadline for the next piece. It depends on the bytes received and not on the claimed size, so a peer cannot stall the
    /// transfer with tiny pieces.
    fn piece_deadline(&self, partial: &Partial) -> Duration {
        let mebibytes = u32::try_from(partial.bytes.len() >> 20).unwrap_or(u32::MAX).saturating_add(2);
        partial.started.saturating_add(self.timeout().saturating_mul(mebibytes))
    }

    /// The time allowed for a reply, and for each MiB of a chunk that spans several replies. It is also the backoff after a failure.
    /// Each consecutive failure doubles it.
    fn timeout(&self) -> Duration {
        self.base_timeout().saturating_mul(1_u32.checked_shl(self.failures).unwrap_or(u32::MAX).min(MAX_TIMEOUTS))
    }

    fn base_timeout(&self) -> Duration {
        ROUND_TRIP.saturating_add(self.bandwidth.transmission_time(MAX_ANSWER_BYTES))
    }
}
