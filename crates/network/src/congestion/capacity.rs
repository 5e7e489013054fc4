//! Measures the capacity of a path: the bytes that it delivers in one minimum round trip.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The capacity is the highest of this many samples, so it falls within as many round trips when the path slows down.
const SAMPLES: usize = 10;
/// A path's queue overflows if it loses a byte for every this many that it delivers. Random loss is far lower.
const OVERFLOW_RATIO: u64 = 4;
/// The share of a sample that counts after an overflow. Twice this still fills the path, but lets the queue drain.
const OVERFLOW_SHARE: f64 = 0.625;
/// A loss is remembered for this time.
const LOSS_MEMORY: Duration = Duration::from_secs(10);

/// The recent samples of a path's capacity, each taken over at least a round trip.
#[derive(Clone, Debug)]
pub(super) struct Capacity {
    samples: VecDeque<u64>,
    started: Instant,
    bytes: u64,
    lost_bytes: u64,
    /// Whether the sender ran out of data during the current sample, which then understates the capacity.
    was_idle: bool,
    /// The end of the last sample with a loss, while that is remembered.
    last_loss: Option<Instant>,
}

impl Capacity {
    pub fn new(now: Instant, initial_bytes: u64) -> Self {
        Self { samples: VecDeque::from([initial_bytes]), started: now, bytes: 0, lost_bytes: 0, was_idle: true, last_loss: None }
    }

    pub fn bytes(&self) -> u64 {
        self.samples.iter().copied().max().unwrap_or(0)
    }

    pub const fn has_recent_loss(&self) -> bool {
        self.lost_bytes > 0 || self.last_loss.is_some()
    }

    pub const fn on_loss(&mut self, bytes: u64) {
        self.lost_bytes = self.lost_bytes.saturating_add(bytes);
    }

    pub fn on_ack(&mut self, now: Instant, bytes: u64, is_idle: bool, min_round_trip: Duration) {
        let within_round_trip = self.bytes;
        self.bytes = self.bytes.saturating_add(bytes);
        self.was_idle |= is_idle;
        let elapsed = now.saturating_duration_since(self.started);
        if elapsed < min_round_trip {
            return;
        }
        // A pause after a burst lowers the average, but the path has still carried the burst.
        let average = (self.bytes as f64 * min_round_trip.div_duration_f64(elapsed)) as u64;
        let sample = average.max(within_round_trip);
        self.last_loss.take_if(|last| now.saturating_duration_since(*last) >= LOSS_MEMORY);
        if self.lost_bytes > 0 {
            self.last_loss = Some(now);
        }
        if !self.was_idle && self.lost_bytes.saturating_mul(OVERFLOW_RATIO) > self.bytes {
            // Waiting for the old samples to expire would lose votes and their retransmissions for seconds.
            self.samples = VecDeque::from([(sample as f64 * OVERFLOW_SHARE) as u64]);
        } else if !self.was_idle || sample > self.bytes() {
            self.samples.push_front(sample);
            self.samples.truncate(SAMPLES);
        }
        (self.started, self.bytes, self.lost_bytes, self.was_idle) = (now, 0, 0, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_capacity_rises_at_once_and_falls_only_while_there_is_data_to_send() {
        let (mut now, round_trip) = (Instant::now(), Duration::from_millis(100));
        let mut capacity = Capacity::new(now, 500);
        let mut after = |samples, bytes, is_idle| {
            for _ in 0..samples {
                now = now.checked_add(round_trip.saturating_mul(2)).unwrap();
                capacity.on_ack(now, bytes, is_idle, round_trip);
            }
            capacity.bytes()
        };
        assert_eq!(after(50, 10, true), 500);
        assert_eq!(after(1, 4_000, true), 2_000);
        assert_eq!(after(9, 600, false), 2_000);
        assert_eq!(after(1, 600, false), 300);
    }

    #[test]
    fn a_pause_does_not_hide_the_burst_before_it() {
        let (start, round_trip) = (Instant::now(), Duration::from_millis(100));
        let mut capacity = Capacity::new(start, 500);
        for (millis, bytes) in [(10, 4_000), (20, 4_000), (400, 0)] {
            capacity.on_ack(start.checked_add(Duration::from_millis(millis)).unwrap(), bytes, true, round_trip);
        }
        assert_eq!(capacity.bytes(), 8_000);
    }

    #[test]
    fn a_loss_is_forgotten_after_a_while() {
        let start = Instant::now();
        let mut capacity = Capacity::new(start, 500);
        capacity.on_loss(1);
        let is_remembered = [1, 10, 11].map(|seconds| {
            capacity.on_ack(start.checked_add(Duration::from_secs(seconds)).unwrap(), 1, true, Duration::from_millis(100));
            capacity.has_recent_loss()
        });
        assert_eq!(is_remembered, [true, true, false]);
    }

    #[test]
    fn the_capacity_falls_at_once_when_a_busy_path_overflows() {
        let (mut now, round_trip) = (Instant::now(), Duration::from_millis(100));
        let mut capacity = Capacity::new(now, 5_000);
        let mut after = |lost, is_idle| {
            now = now.checked_add(round_trip).unwrap();
            capacity.on_loss(lost);
            capacity.on_ack(now, 800, is_idle, round_trip);
            capacity.bytes()
        };
        assert_eq!([after(800, true), after(200, false), after(201, false), after(0, false)], [5_000, 5_000, 500, 800]);
    }
}
