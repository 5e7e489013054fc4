//! The send queues of a link with limited bandwidth: prioritised FIFO lanes and cancellable transfers, as in the daemon (R24).

use pbft_crypto::Digest;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The queues of a link, from the highest priority to the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    Votes,
    Bodies,
    /// A large body, named by its digest.
    Transfer(Digest),
    Bulk,
}

impl Lane {
    const fn priority(self) -> usize {
        match self {
            Self::Votes => 0,
            Self::Bodies => 1,
            Self::Transfer(_) => 2,
            Self::Bulk => 3,
        }
    }
}

/// Frames of this size or more count as payload. Smaller ones are mostly votes and status messages, whose number depends on time.
pub const PAYLOAD_BYTES: usize = 1 << 10;

struct Queued<T> {
    item: T,
    lane: Lane,
    bytes: usize,
    /// The transmission time that the frame still needs.
    remaining: Duration,
}

/// One direction of a link. A frame in a higher lane interrupts the frame that is being sent.
pub struct Link<T> {
    bytes_per_milli: u64,
    /// The capacity of each lane, in bytes.
    capacity: usize,
    lanes: [VecDeque<Queued<T>>; 4],
    /// The transfers that have left, and the time at which each is acknowledged.
    unacknowledged: BTreeMap<Digest, Duration>,
    /// The time up to which transmission has been accounted for.
    updated: Duration,
    payload_time: Duration,
}

impl<T> Link<T> {
    pub fn new(bytes_per_milli: u64, capacity: usize) -> Self {
        let (lanes, unacknowledged, updated, payload_time) = Default::default();
        Self { bytes_per_milli, capacity, lanes, unacknowledged, updated, payload_time }
    }

    /// Queues a frame, unless its lane is full or it repeats an unfinished transfer.
    pub fn push(&mut self, now: Duration, lane: Lane, bytes: usize, item: T) {
        self.advance(now);
        let queue = &mut self.lanes[lane.priority()];
        if let Lane::Transfer(digest) = lane {
            self.unacknowledged.retain(|_, until| *until > now);
            if self.unacknowledged.contains_key(&digest) || queue.iter().any(|queued| queued.lane == lane) {
                return;
            }
        }
        if queue.iter().map(|queued| queued.bytes).sum::<usize>() + bytes <= self.capacity {
            let remaining = Duration::from_micros((bytes as u64 * 1000).div_ceil(self.bytes_per_milli));
            queue.push_back(Queued { item, lane, bytes, remaining });
        }
    }

    /// Drops or aborts a transfer, unless its last byte has left.
    pub fn cancel(&mut self, now: Duration, digest: Digest) {
        self.advance(now);
        self.unacknowledged.remove(&digest);
        let lane = Lane::Transfer(digest);
        self.lanes[lane.priority()].retain(|queued| queued.lane != lane);
    }

    /// Drops all frames, as the loss of the connection does.
    pub fn clear(&mut self, now: Duration) {
        self.advance(now);
        (self.lanes, self.unacknowledged) = Default::default();
    }

    /// The time at which the current frame will have left, unless it is interrupted.
    pub fn next_departure(&self) -> Option<Duration> {
        self.lanes.iter().find_map(VecDeque::front).map(|current| self.updated + current.remaining)
    }

    /// Takes a frame whose last byte has left. The owner must call this at each [`Self::next_departure`].
    pub fn pop(&mut self, now: Duration, round_trip: Duration) -> Option<T> {
        self.advance(now);
        let sent = self.lanes.iter_mut().find_map(|queue| queue.pop_front_if(|first| first.remaining.is_zero()))?;
        if let Lane::Transfer(digest) = sent.lane {
            self.unacknowledged.insert(digest, now + round_trip);
        }
        Some(sent.item)
    }

    /// The payload sent so far, including the sent parts of aborted transfers.
    pub const fn payload_bytes(&self) -> u64 {
        self.payload_time.as_micros() as u64 * self.bytes_per_milli / 1000
    }

    fn advance(&mut self, now: Duration) {
        let elapsed = now - std::mem::replace(&mut self.updated, now);
        let Some(current) = self.lanes.iter_mut().find_map(VecDeque::front_mut) else { return };
        let spent = elapsed.min(current.remaining);
        current.remaining -= spent;
        if current.bytes >= PAYLOAD_BYTES {
            self.payload_time += spent;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(100);
    const TRANSFER: Lane = Lane::Transfer(Digest::ZERO);

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Each frame with its departure time in milliseconds.
    fn drain(link: &mut Link<&'static str>) -> Vec<(u128, &'static str)> {
        std::iter::from_fn(|| link.next_departure().map(|now| (now.as_millis(), link.pop(now, ROUND_TRIP).unwrap()))).collect()
    }

    #[test]
    fn lanes_are_fifo_and_bounded_and_higher_ones_interrupt_lower_ones() {
        let mut link = Link::new(100, 5000);
        link.push(at(0), Lane::Bulk, 1000, "state");
        link.push(at(0), TRANSFER, 5000, "large");
        for (name, bytes) in [("first", 2000), ("second", 2000), ("dropped", 2000)] {
            link.push(at(10), Lane::Bodies, bytes, name);
        }
        link.push(at(15), Lane::Votes, 100, "vote");
        assert_eq!(drain(&mut link), [(16, "vote"), (31, "first"), (51, "second"), (91, "large"), (101, "state")]);
        assert_eq!(link.payload_bytes(), 9000);
    }

    #[test]
    fn a_transfer_is_repeated_only_once_it_is_cancelled_or_acknowledged() {
        let mut link = Link::new(100, 50_000);
        link.push(at(0), TRANSFER, 5000, "aborted");
        link.cancel(at(20), Digest::ZERO);
        link.push(at(20), TRANSFER, 5000, "sent");
        link.push(at(30), TRANSFER, 5000, "queued twice");
        assert_eq!(drain(&mut link), [(70, "sent")]);
        link.push(at(169), TRANSFER, 5000, "unacknowledged");
        link.push(at(170), TRANSFER, 5000, "repeated");
        assert_eq!(drain(&mut link), [(220, "repeated")]);
        assert_eq!(link.payload_bytes(), 12_000);
    }
}
