//! Checks the filter on connections that are generated from fixed seeds: well-formed ones, and damaged ones.

#![allow(clippy::arithmetic_side_effects)]

use super::super::fields::tests::{huffman, plain};
use super::tests::{connection, frame, headers};
use super::*;
use pbft_crypto::Digest;

const SEEDS: u64 = 1000;
const VALID: &[&str] = &["localhost", "store.test:2379", "127.0.0.1:2379", "[::1]:2379"];
const INVALID: &[&str] = &["#initially=[https://a:1;https://b:2]", "run%2Fetcd.sock", "/run/etcd.sock", "é", ""];

/// The choices of one seed.
struct Choices {
    seed: u64,
    drawn: u64,
}

impl Choices {
    fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        while bytes.len() < length {
            self.drawn += 1;
            bytes.extend_from_slice(Digest::of("choices", &[&self.seed.to_le_bytes(), &self.drawn.to_le_bytes()]).as_bytes());
        }
        bytes.truncate(length);
        bytes
    }

    /// A number in `0..limit`, for a limit of at most 65,536.
    fn below(&mut self, limit: usize) -> usize {
        let bytes = self.bytes(2);
        usize::from(u16::from_le_bytes([bytes[0], bytes[1]])) % limit
    }

    fn bytes_below(&mut self, limit: usize) -> Vec<u8> {
        let length = self.below(limit);
        self.bytes(length)
    }

    /// An encoded string with arbitrary contents, which may claim to be a Huffman code.
    fn literal(&mut self) -> Vec<u8> {
        let contents = self.bytes_below(20);
        let huffman_bit = [0, 0x80][self.below(2)];
        [vec![huffman_bit | contents.len() as u8], contents].concat()
    }
}

/// A client that encodes its requests in arbitrary ways.
struct Sender {
    choices: Choices,
    /// The number of entries that the dynamic table has received since its newest authority.
    authority_age: Option<u8>,
}

impl Sender {
    fn new(seed: u64) -> Self {
        Self { choices: Choices { seed, drawn: 0 }, authority_age: None }
    }

    /// A connection whose requests name some of `authorities`, and the output that the filter must give for it.
    fn connection(&mut self, authorities: &[&str]) -> (Vec<u8>, Vec<u8>) {
        let mut sent = Vec::new();
        let mut expected = Vec::new();
        for stream in [1, 3, 5, 7] {
            let authority = authorities[self.choices.below(authorities.len())];
            let value = if self.choices.below(2) == 0 { plain(authority) } else { huffman(authority) };
            let before = [self.other_fields(), self.authority_name()].concat();
            let after = self.other_fields();
            let block = |value: Vec<u8>| [before.clone(), value, after.clone()].concat();
            let request = self.frames(stream, &block(value));
            expected.push(if VALID.contains(&authority) { request.clone() } else { headers(stream, &block(plain("-"))) });
            sent.push(request);

            // DATA, SETTINGS, PING or an unknown kind.
            let kind = [0, 4, 6, 0xf0][self.choices.below(4)];
            let other = frame(kind, self.choices.below(256) as u8, stream, &self.choices.bytes_below(100));
            expected.push(other.clone());
            sent.push(other);
        }
        (connection(&sent), connection(&expected))
    }

    fn other_fields(&mut self) -> Vec<u8> {
        let mut fields = Vec::new();
        for _ in 0..self.choices.below(4) {
            let static_index = 2 + self.choices.below(13) as u8;
            let field = match self.choices.below(4) {
                0 => vec![0x80 | static_index],
                1 => [vec![static_index], self.choices.literal()].concat(),
                2 => [vec![0x10], plain("authority"), self.choices.literal()].concat(),
                _ => {
                    self.authority_age = self.authority_age.map(|age| age + 1);
                    [vec![0x40 | static_index], self.choices.literal()].concat()
                }
            };
            fields.extend(field);
        }
        fields
    }

    fn authority_name(&mut self) -> Vec<u8> {
        let name = match (self.choices.below(6), self.authority_age) {
            // The index is 62 plus the age, of which the first byte holds 15.
            (0 | 1, Some(age)) => vec![0x0f, 47 + age],
            (2, _) => [vec![0x40], plain(":authority")].concat(),
            (3, _) => [vec![0x10], huffman(":authority")].concat(),
            (4, _) => vec![0x01],
            _ => vec![0x41],
        };
        if name[0] & 0x40 != 0 {
            self.authority_age = Some(0);
        }
        name
    }

    /// Divides a block among a HEADERS frame, which may have padding and a priority, and its continuations.
    fn frames(&mut self, stream: u8, block: &[u8]) -> Vec<u8> {
        let continuations = self.choices.below(MAX_BLOCK_FRAMES);
        let mut rest = block;
        let mut frames = Vec::new();
        for number in 0..=continuations {
            let is_last = number == continuations;
            let length = if is_last { rest.len() } else { self.choices.below(rest.len() + 1) };
            let mut payload = rest.split_off(..length).unwrap().to_vec();
            let mut flags = if is_last { END_HEADERS } else { 0 };
            if number > 0 {
                frames.extend(frame(CONTINUATION, flags, stream, &payload));
                continue;
            }
            if self.choices.below(2) == 0 {
                flags |= PRIORITY;
                payload = [self.choices.bytes(PRIORITY_BYTES), payload].concat();
            }
            if self.choices.below(2) == 0 {
                flags |= PADDED;
                let padding = self.choices.below(10);
                payload = [vec![padding as u8], payload, vec![0; padding]].concat();
            }
            frames.extend(frame(HEADERS, flags | END_STREAM, stream, &payload));
        }
        frames
    }
}

/// Replaces, inserts or removes some bytes after the preface.
fn damage(choices: &mut Choices, bytes: &mut Vec<u8>) {
    let position = PREFACE.len() + choices.below(bytes.len() - PREFACE.len());
    match choices.below(4) {
        0 => *bytes = [&bytes[..position], choices.bytes_below(12).as_slice(), &bytes[position..]].concat(),
        1 => _ = bytes.remove(position),
        2 => bytes[position] = [0, 0x3f, 0x40, 0x7f, 0x80, 0xff][choices.below(6)],
        _ => bytes[position] = choices.below(256) as u8,
    }
}

/// Filters `input` in reads of the sizes that `next_size` gives, and checks the memory that is kept between them.
fn filtered(seed: u64, input: &[u8], mut next_size: impl FnMut() -> usize) -> Vec<u8> {
    let mut filter = FrameFilter::default();
    let mut rest = input;
    let mut output = Vec::new();
    while !rest.is_empty() {
        let (read, unread) = rest.split_at(next_size().min(rest.len()));
        rest = unread;
        let released = filter.push(read);
        assert!(matches!(released, Cow::Owned(_)) || read.starts_with(&released), "seed {seed}");
        assert!(filter.held.capacity() < MAX_HEADER_BYTES as usize + HEAD_BYTES, "seed {seed}");
        output.extend_from_slice(&released);
    }
    // A block grows by at most one byte, and has a head of its own.
    assert!(output.len() <= input.len() + input.len() / HEAD_BYTES, "seed {seed}");
    output
}

/// The output for `input`, which must be the same in one read and in reads of arbitrary sizes.
fn filtered_however_split(choices: &mut Choices, input: &[u8]) -> Vec<u8> {
    let seed = choices.seed;
    let whole = filtered(seed, input, || usize::MAX);
    for divisor in [4, 50] {
        let split = filtered(seed, input, || 1 + choices.below(1 + input.len() / divisor));
        assert!(split == whole, "seed {seed}");
    }
    whole
}

#[test]
fn a_connection_with_valid_authorities_passes_unchanged() {
    for seed in 0..SEEDS {
        let mut sender = Sender::new(seed);
        let (sent, _) = sender.connection(VALID);
        assert_eq!(filtered_however_split(&mut sender.choices, &sent), sent, "seed {seed}");
    }
}

#[test]
fn exactly_the_invalid_authorities_are_replaced() {
    for seed in 0..SEEDS {
        let mut sender = Sender::new(seed);
        let (sent, expected) = sender.connection(&[VALID, INVALID].concat());
        assert_eq!(filtered_however_split(&mut sender.choices, &sent), expected, "seed {seed}");
    }
}

#[test]
fn a_damaged_connection_gives_one_output_in_bounded_memory() {
    for seed in 0..SEEDS {
        let mut sender = Sender::new(seed);
        let (mut sent, _) = sender.connection(&[VALID, INVALID].concat());
        let choices = &mut sender.choices;
        // An arbitrary authority, an arbitrary block, and a block that never ends and may exceed the limit.
        sent.extend(headers(9, &[vec![0x41], choices.literal()].concat()));
        sent.extend(headers(11, &choices.bytes_below(60)));
        sent.extend(frame(HEADERS, 0, 13, &[0x81]));
        let filler = frame(CONTINUATION, 0, 13, &vec![0x81; choices.below(MAX_HEADER_BYTES as usize)]);
        for _ in 0..choices.below(5) {
            damage(choices, &mut sent);
        }
        sent.extend(filler.repeat(3));
        filtered_however_split(choices, &sent);
    }
}
