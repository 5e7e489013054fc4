//! Finds the header blocks among the bytes that a client sends, which HTTP/2 divides into frames (RFC 9113).
//!
//! Only an incomplete block is held back. One that is malformed or exceeds the limits passes unread, and h2 refuses it. If it
//! adds an invalid authority to the table of recent fields, h2 also refuses the later blocks that refer to that entry.

use super::fields::FieldFilter;
use crate::limits::MAX_HEADER_BYTES;
use std::borrow::Cow;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
/// The frames of one block. h2 accepts no more.
const MAX_BLOCK_FRAMES: usize = 7;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// Follows the bytes of one connection.
#[derive(Default)]
pub struct FrameFilter {
    position: Position,
    /// The start of the preface, of a frame's head or of a block: at most [`MAX_HEADER_BYTES`] and a part of the next head.
    held: Vec<u8>,
    fields: FieldFilter,
}

#[derive(Clone, Copy, Default)]
enum Position {
    #[default]
    Preface,
    BetweenFrames,
    /// This many bytes pass unread, and then a frame starts.
    Skipping(usize),
    /// All bytes pass unread.
    NotHttp2,
}

/// The reasons for which a block's frames cannot be parsed.
enum Unparsed {
    Incomplete,
    /// They are malformed, or they exceed a limit.
    Unsupported,
}

/// The first bytes of the input, and the frame that replaces them if they need a change.
struct Piece {
    length: usize,
    replacement: Option<Vec<u8>>,
}

impl FrameFilter {
    /// Takes the next bytes, and returns those that h2 can read now. A borrowed result is a prefix of `input`.
    pub fn push<'a>(&mut self, input: &'a [u8]) -> Cow<'a, [u8]> {
        if self.held.is_empty() {
            return self.filter(input);
        }
        let mut joined = std::mem::take(&mut self.held);
        joined.extend_from_slice(input);
        Cow::Owned(self.filter(&joined).into_owned())
    }

    fn filter<'a>(&mut self, input: &'a [u8]) -> Cow<'a, [u8]> {
        let mut changed: Option<Vec<u8>> = None;
        let mut done = 0_usize;
        while let Some(rest @ [_, ..]) = input.get(done..) {
            let Some(piece) = self.next_piece(rest) else {
                self.held = rest.to_vec();
                break;
            };
            if let Some(frame) = piece.replacement {
                changed.get_or_insert_with(|| prefix(input, done).to_vec()).extend(frame);
            } else if let Some(changed) = &mut changed {
                changed.extend_from_slice(prefix(rest, piece.length));
            }
            done = done.saturating_add(piece.length);
        }
        changed.map_or(Cow::Borrowed(prefix(input, done)), Cow::Owned)
    }

    /// Returns `None` if it needs more bytes.
    fn next_piece(&mut self, input: &[u8]) -> Option<Piece> {
        match self.position {
            Position::Preface if input.starts_with(PREFACE) => Some(self.skip(PREFACE.len(), input)),
            Position::Preface if PREFACE.starts_with(input) => None,
            Position::Preface | Position::NotHttp2 => {
                self.position = Position::NotHttp2;
                Some(Piece { length: input.len(), replacement: None })
            }
            Position::BetweenFrames => self.next_frame(input),
            Position::Skipping(count) => Some(self.skip(count, input)),
        }
    }

    fn next_frame(&mut self, input: &[u8]) -> Option<Piece> {
        let head = Head::parse(input.first_chunk()?);
        if head.kind == HEADERS {
            match read_block(head.stream, input) {
                Ok((block, length)) => {
                    let replacement = self.fields.repair(&block).map(|block| head.with_block(&block));
                    return Some(Piece { length, replacement });
                }
                Err(Unparsed::Incomplete) => return None,
                // The unread block may move the table's entries.
                Err(Unparsed::Unsupported) => self.fields = FieldFilter::default(),
            }
        }
        Some(self.skip(head.length.saturating_add(HEAD_BYTES), input))
    }

    /// Passes the next `count` bytes, as far as `input` has them.
    fn skip(&mut self, count: usize, input: &[u8]) -> Piece {
        self.position = match count.saturating_sub(input.len()) {
            0 => Position::BetweenFrames,
            missing => Position::Skipping(missing),
        };
        Piece { length: count.min(input.len()), replacement: None }
    }
}

/// The first bytes of a frame.
struct Head {
    /// The size of the payload.
    length: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl Head {
    fn parse(bytes: &[u8; HEAD_BYTES]) -> Self {
        let [high, middle, low, kind, flags, stream @ ..] = *bytes;
        Self { length: u32::from_be_bytes([0, high, middle, low]) as usize, kind, flags, stream }
    }

    /// The part of a HEADERS frame's payload that belongs to the block.
    fn fragment<'a>(&self, mut payload: &'a [u8]) -> Option<&'a [u8]> {
        let padding = if self.flags & PADDED == 0 { 0 } else { *payload.split_off_first()? };
        let start = if self.flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES };
        payload.get(start..payload.len().checked_sub(padding.into())?)
    }

    /// One HEADERS frame with a whole block. It needs no priority, which h2 ignores.
    fn with_block(&self, block: &[u8]) -> Vec<u8> {
        let [_, high, middle, low] = (block.len() as u32).to_be_bytes();
        let flags = (self.flags & END_STREAM) | END_HEADERS;
        [[high, middle, low, HEADERS, flags].as_slice(), &self.stream, block].concat()
    }
}

/// Reads the HEADERS frame at the start of `input`, and its continuations. Returns their block and the size of the frames.
fn read_block(stream: [u8; 4], input: &[u8]) -> Result<(Cow<'_, [u8]>, usize), Unparsed> {
    let mut block = Cow::<[u8]>::default();
    let mut end = 0_usize;
    for number in 0..MAX_BLOCK_FRAMES {
        let head = Head::parse(input.get(end..).and_then(<[u8]>::first_chunk).ok_or(Unparsed::Incomplete)?);
        let start = end.saturating_add(HEAD_BYTES);
        end = start.saturating_add(head.length);
        if end > MAX_HEADER_BYTES as usize || head.stream != stream || (number > 0 && head.kind != CONTINUATION) {
            break;
        }
        let payload = input.get(start..end).ok_or(Unparsed::Incomplete)?;
        if number == 0 {
            block = Cow::Borrowed(head.fragment(payload).ok_or(Unparsed::Unsupported)?);
        } else {
            block.to_mut().extend_from_slice(payload);
        }
        if head.flags & END_HEADERS != 0 {
            return Ok((block, end));
        }
    }
    Err(Unparsed::Unsupported)
}

fn prefix(bytes: &[u8], length: usize) -> &[u8] {
    bytes.get(..length).unwrap_or(bytes)
}

#[cfg(test)]
mod property_tests;

#[cfg(test)]
pub mod tests {
    use super::*;

    const DATA: u8 = 0;
    const SETTINGS: u8 = 4;
    const INVALID: &[u8] = b"\x83\x41\x04/run\x84";
    const REPAIRED: &[u8] = b"\x83\x41\x01-\x84";

    pub fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
    }

    /// A request without a body.
    pub fn headers(stream: u8, block: &[u8]) -> Vec<u8> {
        frame(HEADERS, END_HEADERS | END_STREAM, stream, block)
    }

    /// A client's opening, followed by `frames`.
    pub fn connection(frames: &[Vec<u8>]) -> Vec<u8> {
        [PREFACE.to_vec(), frame(SETTINGS, 0, 0, &[]), frames.concat()].concat()
    }

    fn filtered(input: &[u8], read_bytes: usize) -> Vec<u8> {
        let mut filter = FrameFilter::default();
        let mut output = Vec::new();
        for read in input.chunks(read_bytes) {
            output.extend_from_slice(&filter.push(read));
            assert!(filter.held.len() < (MAX_HEADER_BYTES as usize).saturating_add(HEAD_BYTES));
        }
        output
    }

    /// A connection with every form of a block, and the same after its repair.
    fn sample() -> (Vec<u8>, Vec<u8>) {
        let lookalike = frame(DATA, 0, 1, &headers(1, INVALID));
        let valid = frame(HEADERS, END_HEADERS | PADDED, 5, b"\x01\x41\x01a\0");
        let sent = [
            frame(HEADERS, END_HEADERS, 1, INVALID),
            lookalike.clone(),
            frame(HEADERS, END_STREAM | PADDED | PRIORITY, 3, b"\x02\0\0\0\0\x10\x83\x41\x04/r\0\0"),
            frame(CONTINUATION, 0, 3, b""),
            frame(CONTINUATION, END_HEADERS, 3, b"un\x84"),
            valid.clone(),
        ];
        let repaired = [frame(HEADERS, END_HEADERS, 1, REPAIRED), lookalike, headers(3, REPAIRED), valid];
        (connection(&sent), connection(&repaired))
    }

    #[test]
    fn blocks_are_repaired_however_frames_and_reads_divide_them() {
        let (sent, repaired) = sample();
        for read_bytes in 1..=sent.len() {
            assert_eq!(filtered(&sent, read_bytes), repaired, "{read_bytes}");
        }
    }

    #[test]
    fn the_bytes_of_other_clients_are_not_copied() {
        let (_, valid) = sample();
        for input in [valid.as_slice(), b"POST /v3/kv/put HTTP/1.1\r\n\r\n"] {
            assert!(matches!(FrameFilter::default().push(input), Cow::Borrowed(output) if output == input));
        }
    }

    #[test]
    fn a_block_that_is_malformed_or_exceeds_a_limit_passes_unchanged_and_the_next_is_repaired() {
        let start = frame(HEADERS, 0, 1, INVALID);
        let hostile = [
            frame(HEADERS, END_HEADERS, 1, &vec![0x81; 1 << 20]),
            [start.clone(), frame(CONTINUATION, 0, 1, &[0x81; 5000]).repeat(5)].concat(),
            [start.clone(), frame(CONTINUATION, 0, 1, b"").repeat(MAX_BLOCK_FRAMES)].concat(),
            [start.clone(), frame(CONTINUATION, END_HEADERS, 3, b"")].concat(),
            [start, frame(DATA, END_HEADERS, 1, b"")].concat(),
            frame(HEADERS, END_HEADERS | PADDED, 1, b"\x09\x81"),
        ];
        for (number, frames) in hostile.into_iter().enumerate() {
            let sent = connection(&[frames.clone(), headers(5, INVALID)]);
            assert!(filtered(&sent, 1000) == connection(&[frames, headers(5, REPAIRED)]), "{number}");
        }
    }

    #[test]
    fn damaged_input_gives_the_same_output_however_it_is_read() {
        let (sent, _) = sample();
        for position in 0..sent.len() {
            for bit in [1, 2, 4, 8, 16, 32, 64, 128] {
                let mut damaged = sent.clone();
                damaged[position] ^= bit;
                assert_eq!(filtered(&damaged, 1), filtered(&damaged, damaged.len()), "{position} {bit}");
            }
        }
    }
}
