//! Reads choices from the front of the fuzzer's input. Once the input is exhausted, every choice is 0.

/// The unread input.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *first
    }

    /// A number in `0..limit`, or 0 if `limit` is 0.
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        usize::from(self.byte()) % limit.max(1)
    }

    pub(crate) fn u16(&mut self) -> u16 {
        u16::from_le_bytes([self.byte(), self.byte()])
    }

    /// Usually a small number, sometimes one near `u64::MAX`.
    pub(crate) fn number(&mut self) -> u64 {
        match self.byte() {
            255 => u64::MAX,
            254 => u64::MAX - u64::from(self.byte()),
            253 => u64::from(self.u16()),
            small => u64::from(small),
        }
    }

    /// The next `length` bytes, or fewer if the input ends.
    pub(crate) fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(length.min(self.0.len()));
        self.0 = rest;
        taken
    }

    pub(crate) fn array<const N: usize>(&mut self) -> [u8; N] {
        std::array::from_fn(|_| self.byte())
    }

    /// Corrupts `bytes`: flips bits in one byte, truncates, or appends a byte.
    pub(crate) fn damage(&mut self, bytes: &mut Vec<u8>) {
        let offset = usize::from(self.u16());
        let kind = self.byte();
        match (kind, bytes.len()) {
            (_, 0) | (254, _) => bytes.push(kind),
            (255, length) => bytes.truncate(offset % length),
            (mask, length) => bytes[offset % length] ^= mask,
        }
    }
}
