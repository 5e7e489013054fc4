//! The model of one direction of a link: a bounded FIFO queue, a transmitter of limited bandwidth, and a path with delay and loss.

use pbft_crypto::seeded::Rng;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

/// The largest packet, as on Ethernet.
pub const MTU: usize = 1500;
/// The IPv4 and UDP headers of a packet.
const HEADER_BYTES: usize = 28;
/// Minimum capacity of the queue. Otherwise it holds one round trip of traffic, the usual size of a router's buffer.
const MIN_QUEUE_BYTES: usize = 64 << 10;

/// The properties of one direction of a link. The default is a perfect link, except for its MTU of 1,500 bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    /// The one-way delay: half of the round-trip time.
    pub delay: Duration,
    /// The maximum random extra delay, which reorders datagrams.
    pub jitter: Duration,
    /// The percentage of datagrams that are lost.
    pub loss: f64,
    /// The percentage of datagrams that are duplicated.
    pub duplication: f64,
    /// The bandwidth in bytes a second, if it is limited.
    pub bandwidth: Option<NonZeroU64>,
}

impl Link {
    /// A link that loses everything.
    pub const CUT: Self = Self { delay: Duration::ZERO, jitter: Duration::ZERO, loss: 100.0, duplication: 0.0, bandwidth: None };

    /// The round-trip time, if the opposite direction has the same delay.
    pub const fn round_trip(&self) -> Duration {
        self.delay.saturating_mul(2)
    }

    fn transmission_time(&self, bytes: usize) -> Duration {
        self.bandwidth.map_or(Duration::ZERO, |bandwidth| Duration::from_secs_f64(bytes as f64 / bandwidth.get() as f64))
    }
}

/// The state of one direction of a link.
#[derive(Debug)]
pub struct Direction {
    pub link: Link,
    /// The time at which the queue will be empty.
    busy_until: Instant,
    sent_bytes: u64,
    random: Rng,
}

impl Direction {
    pub fn new(random: Rng) -> Self {
        Self { link: Link::default(), busy_until: Instant::now(), sent_bytes: 0, random }
    }

    /// The bytes of all datagrams that fitted the MTU.
    pub const fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }

    /// Sends a datagram of `length` bytes, and returns the arrival times of the datagram and its duplicate, if they arrive.
    pub fn send(&mut self, now: Instant, length: usize) -> [Option<Instant>; 2] {
        let Some(transmitted) = self.transmit(now, length) else { return [None; 2] };
        let duplicate = self.chance(self.link.duplication).then(|| self.propagate(transmitted));
        [self.propagate(transmitted), duplicate.flatten()]
    }

    /// Queues a datagram and returns the end of its transmission, unless it is too large or the queue is full.
    fn transmit(&mut self, now: Instant, length: usize) -> Option<Instant> {
        let packet = length.checked_add(HEADER_BYTES).filter(|packet| *packet <= MTU)?;
        self.sent_bytes = self.sent_bytes.saturating_add(length as u64);
        let capacity = self.link.round_trip().max(self.link.transmission_time(MIN_QUEUE_BYTES));
        let end = self.busy_until.max(now).checked_add(self.link.transmission_time(packet))?;
        if end.duration_since(now) > capacity {
            return None;
        }
        self.busy_until = end;
        Some(end)
    }

    fn propagate(&mut self, transmitted: Instant) -> Option<Instant> {
        let delay = self.link.delay.saturating_add(self.link.jitter.mul_f64(self.fraction()));
        transmitted.checked_add(delay).filter(|_| !self.chance(self.link.loss))
    }

    fn chance(&mut self, percent: f64) -> bool {
        self.fraction() * 100.0 < percent
    }

    /// A random number in `0.0..1.0`.
    fn fraction(&mut self) -> f64 {
        self.random.below(1_000_000) as f64 / 1e6
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects, reason = "tests")]
mod tests {
    use super::*;

    const FULL: usize = MTU - HEADER_BYTES;
    const MILLISECOND: Duration = Duration::from_millis(1);

    /// The arrival times of `count` full datagrams that are sent at once.
    fn burst(link: Link, count: usize) -> Vec<Duration> {
        let mut direction = Direction { link, ..Direction::new(Rng::new(1)) };
        let now = Instant::now();
        let arrivals = (0..count).flat_map(|_| direction.send(now, FULL)).flatten().map(|arrival| arrival - now).collect();
        assert_eq!(direction.send(now, FULL + 1), [None; 2]);
        assert_eq!(direction.sent_bytes(), (count * FULL) as u64);
        arrivals
    }

    #[test]
    fn a_burst_is_spaced_by_the_bandwidth_and_cut_off_by_the_queue() {
        let link = |delay| Link { delay: delay * MILLISECOND, bandwidth: NonZeroU64::new(1_500_000), ..Link::default() };
        assert_eq!(burst(link(50), 500), (51..=150).map(|time| time * MILLISECOND).collect::<Vec<_>>());
        assert_eq!(burst(link(0), 500).len(), MIN_QUEUE_BYTES / MTU);
        assert_eq!(burst(Link { bandwidth: None, ..link(50) }, 500), [50 * MILLISECOND; 500]);
    }

    #[test]
    fn loss_and_duplication_follow_their_percentages() {
        let arrived = |loss, duplication| burst(Link { loss, duplication, ..Link::default() }, 100_000).len();
        assert!((99_400..99_600).contains(&arrived(0.5, 0.0)));
        assert!((104_700..105_300).contains(&arrived(0.0, 5.0)));
        assert_eq!(burst(Link::CUT, 1000), []);
    }

    #[test]
    fn jitter_reorders_within_its_bound() {
        let arrivals = burst(Link { delay: MILLISECOND, jitter: MILLISECOND, ..Link::default() }, 100);
        assert!(!arrivals.is_sorted() && arrivals.iter().all(|time| (MILLISECOND..2 * MILLISECOND).contains(time)));
    }
}
