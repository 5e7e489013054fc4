//! Notices that nothing arrives on a connection, long before QUIC's idle timeout.
//!
//! The side that dialled sends a packet at least every 500 ms, and the other side acknowledges it. Silence therefore means that
//! the peer is down or that the path is broken, for example by a firewall that has forgotten the connection.

use quinn::Connection;
use std::time::Duration;
use tokio::time::sleep;

/// The interval at which a connection is examined.
pub(super) const TICK: Duration = Duration::from_millis(250);
/// A connection is silent after this time without a packet, in addition to four round trips.
const SILENCE: Duration = Duration::from_secs(2);

/// The time for which nothing has arrived on a connection.
#[derive(Default)]
pub(super) struct Silence {
    /// The number of datagrams that had arrived at the last tick.
    received: u64,
    /// It is counted in ticks, so that a pause of this process does not look like one of the peer.
    lasted: Duration,
}

impl Silence {
    /// Completes when the connection is silent.
    pub async fn begins(&mut self, connection: &Connection) {
        loop {
            sleep(TICK).await;
            let stats = connection.stats();
            if self.tick(stats.udp_rx.datagrams, stats.path.rtt) {
                return;
            }
        }
    }

    /// Completes when a packet has arrived again.
    pub async fn ends(&self, connection: &Connection) {
        while self.holds(connection) {
            sleep(TICK).await;
        }
    }

    /// Whether still nothing has arrived.
    pub fn holds(&self, connection: &Connection) -> bool {
        connection.stats().udp_rx.datagrams == self.received
    }

    /// Returns whether the connection is silent, given the number of datagrams that have arrived so far.
    fn tick(&mut self, received: u64, round_trip: Duration) -> bool {
        self.lasted = if received == self.received { self.lasted.saturating_add(TICK) } else { Duration::ZERO };
        self.received = received;
        self.lasted >= SILENCE.saturating_add(round_trip.saturating_mul(4))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_link_may_be_quiet_for_longer_and_one_packet_ends_the_silence() {
        for (round_trip, ticks) in [(0, 8), (250, 12), (1000, 24)] {
            let round_trip = Duration::from_millis(round_trip);
            let mut silence = Silence::default();
            for received in [1, 2] {
                assert_eq!((0..100).position(|_| silence.tick(received, round_trip)), Some(ticks));
            }
        }
    }
}
