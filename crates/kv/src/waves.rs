//! [`Waves`], which decides how many commands of a bulk load are sent at once.

use pbft_client::Client;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

const MIN_BYTES: usize = 128 << 10;
const MAX_BYTES: usize = 8 << 20;
/// A wave should take less than the timeout divided by this, so that a narrow link or a busy store fails no command.
const TIMEOUT_DIVISOR: u32 = 6;

/// Within a site, a wave is one command. Over long links, the waves grow for as long as they are answered quickly.
pub struct Waves {
    client: Client,
    bytes: usize,
    /// The start and the size of the last wave.
    last: Option<(Instant, usize)>,
}

impl Waves {
    /// The limit on a wave of several commands.
    pub const MAX_BYTES: usize = MAX_BYTES;

    /// Starts with a small wave.
    pub fn new(client: &Client) -> Self {
        Self { client: client.clone(), bytes: MIN_BYTES, last: None }
    }

    /// The bytes that the next wave may have, once the last one has been answered. A wave has at least one command.
    pub fn limit(&mut self) -> usize {
        if let Some((began, sent)) = self.last.take() {
            self.bytes = next_bytes(self.bytes, sent, began.elapsed(), self.client.timeout());
        }
        if self.client.distance().is_zero() { 0 } else { self.bytes }
    }

    /// Takes the next wave, once the last one has been answered. Returns `None` if nothing waits.
    pub fn take<T>(&mut self, waiting: &mut VecDeque<T>, size: impl Fn(&T) -> usize) -> Option<Vec<T>> {
        let limit = self.limit();
        let first = waiting.pop_front()?;
        let mut bytes = size(&first);
        let mut wave = vec![first];
        while let Some(next) = waiting.pop_front_if(|next| bytes.saturating_add(size(next)) <= limit) {
            bytes = bytes.saturating_add(size(&next));
            wave.push(next);
        }
        self.last = Some((Instant::now(), bytes));
        Some(wave)
    }
}

fn next_bytes(allowed: usize, sent: usize, time: Duration, timeout: Duration) -> usize {
    let was_quick = time.saturating_mul(TIMEOUT_DIVISOR) < timeout;
    let bytes = if was_quick { allowed.max(sent.saturating_mul(5) / 2) } else { sent / 2 };
    bytes.clamp(MIN_BYTES, MAX_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wave_grows_only_by_what_has_passed_quickly() {
        let next = |(sent, seconds)| next_bytes(2_000_000, sent, Duration::from_secs(seconds), Duration::from_secs(10));
        let cases = [(2_000_000, 1), (100, 1), (2_000_000, 2), (MAX_BYTES, 1), (100, 2)];
        assert_eq!(cases.map(next), [5_000_000, 2_000_000, 1_000_000, MAX_BYTES, MIN_BYTES]);
    }
}
