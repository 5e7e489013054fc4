//! Framing on a QUIC stream. A frame is a four-byte little-endian length, at least 1, followed by that many bytes.

use crate::budget::{Budget, Permit};
use crate::fault::{Fault, FrameError};
use crate::lane::Lane;
use crate::settings::SMALL_FRAME;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use quinn::RecvStream;
use std::collections::VecDeque;
use std::time::Duration;

/// Shorter frames are copied into a shared buffer, which is cheaper than passing each to QUIC separately.
const COPY_BELOW: usize = 16 << 10;

/// A chunk fills at most this part of a window.
const CHUNKS_PER_WINDOW: usize = 8;

/// Time allowed for a client's large frame to arrive once it holds a permit, besides its transmission time.
const LARGE_FRAME_TIMEOUT: Duration = Duration::from_secs(30);

/// Adds length prefixes and returns the chunks to write. Small frames are merged; large frames are not copied.
pub fn coalesce(frames: Vec<Bytes>) -> Vec<Bytes> {
    let mut pieces = Vec::new();
    let mut small = BytesMut::new();
    for frame in frames {
        small.put_u32_le(u32::try_from(frame.len()).unwrap_or(u32::MAX)); // LaneQueue admits no longer ones
        if frame.len() < COPY_BELOW {
            small.put_slice(&frame);
            continue;
        }
        pieces.push(small.split().freeze());
        pieces.push(frame);
    }
    if !small.is_empty() {
        pieces.push(small.freeze());
    }
    pieces
}

/// Divides large chunks, without copying them.
///
/// quinn counts a whole chunk against the send window until its last byte is acknowledged, and a receiver delays the acknowledgement
/// of the last few packets. A chunk that filled the window would stop the stream for that delay.
pub(crate) fn divide_for_window(chunks: Vec<Bytes>, window: u32) -> Vec<Bytes> {
    let limit = (window as usize / CHUNKS_PER_WINDOW).max(1);
    let mut parts = Vec::with_capacity(chunks.len());
    for mut chunk in chunks {
        while chunk.len() > limit {
            parts.push(chunk.split_to(limit));
        }
        parts.push(chunk);
    }
    parts
}

/// Reassembles frames from the chunks of a stream. Memory grows with the bytes received, not with the length that a header
/// claims.
#[derive(Debug)]
pub struct Assembler {
    lane: Lane,
    max_frame: u32,
    /// The bytes of an incomplete length prefix.
    header: Vec<u8>,
    /// The length of the frame that is arriving, once known.
    length: Option<usize>,
    frame: Vec<u8>,
}

impl Assembler {
    /// Creates an assembler for a new stream whose frames have at most `max_frame` bytes.
    pub const fn new(lane: Lane, max_frame: u32) -> Self {
        Self { lane, max_frame, header: Vec::new(), length: None, frame: Vec::new() }
    }

    /// Consumes bytes up to the end of a frame and returns the frame, or `None` if `arrived` runs out first.
    pub fn take_frame(&mut self, arrived: &mut Bytes) -> Result<Option<Bytes>, FrameError> {
        let length = match self.length {
            Some(length) => length,
            None => match self.take_length(arrived)? {
                Some(length) => *self.length.insert(length),
                None => return Ok(None),
            },
        };
        let missing = length.saturating_sub(self.frame.len());
        let part = arrived.split_to(missing.min(arrived.len()));
        if self.frame.capacity().saturating_sub(self.frame.len()) < part.len() {
            // Double the capacity as `Vec` does, but never beyond the frame's length.
            self.frame.reserve_exact(part.len().max(self.frame.len()).min(missing));
        }
        self.frame.extend_from_slice(&part);
        if part.len() < missing {
            return Ok(None);
        }
        self.length = None;
        Ok(Some(Bytes::from(std::mem::take(&mut self.frame))))
    }

    /// The length of the incomplete frame, if it is known and at least [`SMALL_FRAME`].
    fn large(&self) -> Option<usize> {
        self.length.filter(|length| *length >= SMALL_FRAME)
    }

    fn take_length(&mut self, arrived: &mut Bytes) -> Result<Option<usize>, FrameError> {
        let missing = size_of::<u32>().saturating_sub(self.header.len());
        self.header.extend_from_slice(&arrived.split_to(missing.min(arrived.len())));
        let Ok(header) = <[u8; 4]>::try_from(self.header.as_slice()) else { return Ok(None) };
        self.header.clear();
        let length = u32::from_le_bytes(header);
        if length == 0 {
            return Err(FrameError::Empty);
        }
        if length > self.max_frame {
            return Err(FrameError::Oversize { lane: self.lane, length, max: self.max_frame });
        }
        usize::try_from(length).map(Some).map_err(|_| FrameError::Oversize { lane: self.lane, length, max: self.max_frame })
    }
}

/// A buffered reader that takes many chunks from a QUIC stream per call.
pub(crate) struct ChunkReader {
    stream: RecvStream,
    arrived: VecDeque<Bytes>,
}

impl ChunkReader {
    pub const fn new(stream: RecvStream) -> Self {
        Self { stream, arrived: VecDeque::new() }
    }

    /// Reads the lane tag, the first byte of a stream.
    pub async fn tag(&mut self) -> Result<u8, Fault> {
        loop {
            let chunk = self.chunk().await?;
            if chunk.has_remaining() {
                return Ok(chunk.get_u8());
            }
        }
    }

    /// Reads the next frame. A client's large frame first waits for a permit from the budget, and must then arrive in time for
    /// `bytes_per_second`. The caller holds the permit until it has delivered the frame.
    pub async fn frame(
        &mut self,
        assembler: &mut Assembler,
        budget: &Budget,
        bytes_per_second: u32,
    ) -> Result<(Bytes, Option<Permit>), Fault> {
        loop {
            if let Some(frame) = assembler.take_frame(self.chunk().await?)? {
                return Ok((frame, None));
            }
            if let Some(length) = assembler.large() {
                // A replica's frame holds nothing that others need, and may wait long behind lanes of higher priority.
                let Some(permit) = budget.acquire(length).await else { return Ok((self.rest(assembler).await?, None)) };
                let transmission = Duration::from_secs(length as u64).checked_div(bytes_per_second).unwrap_or_default();
                let rest = tokio::time::timeout(LARGE_FRAME_TIMEOUT.saturating_add(transmission), self.rest(assembler)).await;
                return Ok((rest.map_err(|_| Fault::MalformedStream("a frame timed out"))??, Some(permit)));
            }
        }
    }

    async fn rest(&mut self, assembler: &mut Assembler) -> Result<Bytes, Fault> {
        loop {
            if let Some(frame) = assembler.take_frame(self.chunk().await?)? {
                return Ok(frame);
            }
        }
    }

    /// Returns the first chunk with unread bytes, waiting for one if necessary.
    async fn chunk(&mut self) -> Result<&mut Bytes, Fault> {
        while self.arrived.front().is_some_and(Bytes::is_empty) {
            self.arrived.pop_front();
        }
        if self.arrived.is_empty() {
            let mut chunks = [const { Bytes::new() }; 32];
            let count = self.stream.read_chunks(&mut chunks).await?.ok_or(Fault::LANE_ENDED)?;
            self.arrived.extend(chunks.into_iter().take(count));
        }
        self.arrived.front_mut().ok_or(Fault::LANE_ENDED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames_from(wire: &[u8], piece: usize) -> Result<Vec<Bytes>, FrameError> {
        let mut assembler = Assembler::new(Lane::Votes, 100_000);
        let mut frames = Vec::new();
        for part in wire.chunks(piece) {
            let mut part = Bytes::copy_from_slice(part);
            while !part.is_empty() {
                frames.extend(assembler.take_frame(&mut part)?);
            }
        }
        Ok(frames)
    }

    #[test]
    fn coalesced_frames_round_trip_for_any_chunk_size() {
        let frames: Vec<Bytes> = [1, 2, 5, 200, COPY_BELOW - 1, COPY_BELOW, 100_000, 3, 3]
            .iter()
            .zip(1u8..)
            .map(|(length, fill)| Bytes::from(vec![fill; *length]))
            .collect();
        let pieces = coalesce(frames.clone());
        assert_eq!(pieces.len(), 5, "two frames are not copied, and the rest fills three chunks");
        let wire = pieces.concat();
        for piece in [1, 2, 3, 4, 5, 7, 1000, 65_536, wire.len()] {
            assert_eq!(frames_from(&wire, piece).unwrap(), frames, "cut into {piece}");
        }
    }

    #[test]
    fn no_chunk_fills_more_than_an_eighth_of_the_window() {
        let chunks = [&b"ab"[..], b"cde", b"fghijkl"].map(Bytes::from_static);
        assert_eq!(divide_for_window(chunks.into(), 24), ["ab", "cde", "fgh", "ijk", "l"]);
    }

    #[test]
    fn an_oversize_length_is_refused_before_anything_is_allocated() {
        let mut assembler = Assembler::new(Lane::Bulk, 100_000);
        let mut wire = Bytes::from_static(&[0xff; 5]);
        let refused = FrameError::Oversize { lane: Lane::Bulk, length: u32::MAX, max: 100_000 };
        assert_eq!(assembler.take_frame(&mut wire), Err(refused));
        assert_eq!(assembler.frame.capacity(), 0);
    }

    #[test]
    fn memory_grows_with_received_bytes_up_to_the_frame_length() {
        let mut assembler = Assembler::new(Lane::Bulk, 100_000);
        let mut wire = Bytes::from([100_000u32.to_le_bytes().to_vec(), vec![7; 10]].concat());
        assert_eq!(assembler.take_frame(&mut wire), Ok(None));
        assert!(assembler.frame.capacity() < 100, "{}", assembler.frame.capacity());
        for _ in 0..9 {
            assert_eq!(assembler.take_frame(&mut Bytes::from(vec![7; 9_999])), Ok(None));
            assert!(assembler.frame.capacity() <= 2 * assembler.frame.len());
        }
        let frame = assembler.take_frame(&mut Bytes::from(vec![7; 9_999])).unwrap().unwrap();
        assert_eq!((frame.len(), assembler.frame.capacity()), (100_000, 0));
    }

    #[test]
    fn an_empty_frame_is_refused_and_a_truncated_one_yields_nothing() {
        assert_eq!(frames_from(&[0; 4], 4), Err(FrameError::Empty));
        assert_eq!(frames_from(&[3, 0, 0, 0, 1, 2], 1), Ok(vec![]));
    }
}
