//! Congestion control: Cubic within a site, BBR between sites.
//!
//! Cubic takes every lost packet for congestion, so random loss on a long path leaves it a small fraction of the bandwidth. BBR
//! measures the path instead. Within a site the round trip is so short that Cubic recovers at once.
//!
//! quinn's BBR overestimates a narrow path and never lowers its estimate, so most of its packets overflow the path's queue. Its
//! window is therefore limited to twice the measured capacity.
//!
//! quinn also spreads each window over a round trip. The capacity of a path that is never full is only the sender's own traffic, so
//! a large message would take most of a round trip to leave, however wide the path is. While a path loses nothing, quinn is therefore
//! told a larger window until the real one is nearly used.

mod capacity;

use capacity::Capacity;
use quinn::congestion::{BbrConfig, Controller, ControllerFactory, ControllerMetrics, CubicConfig};
use quinn_proto::RttEstimator;
use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A path is within a site once a round trip has taken less than this.
const SITE_ROUND_TRIP: Duration = Duration::from_millis(5);

/// The limit on the window never falls below this, which leaves room for votes.
const MIN_LIMIT_BYTES: u64 = 8 << 10;
/// Cubic's window and the limit on BBR's always hold this many packets. A receiver acknowledges only every fifth packet at once, so a
/// smaller window would wait for delayed acknowledgements. It would also measure too little capacity ever to grow.
const MIN_LIMIT_PACKETS: u64 = 6;
/// A path without losses is paced this many times faster than its window implies.
const PACING_GAIN: u64 = 4;
/// quinn sends up to this many packets before it reports them.
const UNREPORTED_PACKETS: u64 = 10;

/// Creates the controller of each connection.
pub(crate) struct ByDistanceFactory;

impl ControllerFactory for ByDistanceFactory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let current = Arc::new(BbrConfig::default()).build(now, mtu);
        let capacity = Some(Capacity::new(now, current.initial_window() / 2));
        Box::new(ByDistance { current, capacity, mtu, in_flight: 0 })
    }
}

/// Starts as BBR, and changes to Cubic for good when the path proves short.
struct ByDistance {
    current: Box<dyn Controller>,
    /// Measured while the controller is BBR.
    capacity: Option<Capacity>,
    mtu: u16,
    /// At least the bytes in flight. Until the next acknowledgement, it includes the packets that need none.
    in_flight: u64,
}

/// The limit on BBR's window, in bytes.
fn window_limit(capacity: &Capacity, mtu: u16) -> u64 {
    capacity.bytes().saturating_mul(2).max(window_floor(mtu))
}

fn window_floor(mtu: u16) -> u64 {
    MIN_LIMIT_PACKETS.saturating_mul(mtu.into()).max(MIN_LIMIT_BYTES)
}

impl Controller for ByDistance {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.in_flight = self.in_flight.saturating_add(bytes);
        self.current.on_sent(now, bytes, last_packet_number);
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        if self.capacity.take_if(|_| rtt.min() < SITE_ROUND_TRIP).is_some() {
            self.current = Arc::new(CubicConfig::default()).build(now, self.mtu);
        }
        if let Some(capacity) = &mut self.capacity {
            capacity.on_ack(now, bytes, app_limited, rtt.min());
        }
        self.current.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, app_limited: bool, largest_acked: Option<u64>) {
        self.in_flight = in_flight;
        self.current.on_end_acks(now, in_flight, app_limited, largest_acked);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        if let Some(capacity) = &mut self.capacity {
            capacity.on_loss(lost_bytes);
        }
        self.current.on_congestion_event(now, sent, is_persistent, lost_bytes);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.current.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        let Some(capacity) = &self.capacity else { return self.current.window().max(window_floor(self.mtu)) };
        let window = self.current.window().min(window_limit(capacity, self.mtu));
        let unreported = UNREPORTED_PACKETS.saturating_mul(self.mtu.into());
        let has_room = self.in_flight.saturating_add(unreported) < window;
        if has_room && !capacity.has_recent_loss() { window.saturating_mul(PACING_GAIN) } else { window }
    }

    fn metrics(&self) -> ControllerMetrics {
        self.current.metrics()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { current: self.current.clone_box(), capacity: self.capacity.clone(), ..*self })
    }

    fn initial_window(&self) -> u64 {
        self.current.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_again_from_its_floor_at_every_packet_size() {
        let round_trip = Duration::from_millis(20);
        for mtu in [1_200, 1_452, 4_096, 6_500] {
            let (mut now, packet) = (Instant::now(), u64::from(mtu));
            let mut capacity = Capacity::new(now, 0);
            for _ in 0..20 {
                // quinn sends a packet only if the window is larger than the bytes then in flight.
                let packets = (window_limit(&capacity, mtu) - 1) / packet;
                // A receiver acknowledges every fifth packet at once, and fewer only after a delay.
                now += round_trip + if packets < 5 { Duration::from_millis(25) } else { Duration::ZERO };
                capacity.on_ack(now, packets * packet, false, round_trip);
            }
            assert!(window_limit(&capacity, mtu) > 1 << 20, "{} bytes with packets of {mtu}", window_limit(&capacity, mtu));
        }
    }

    #[test]
    fn a_path_is_paced_faster_only_while_its_window_has_room_and_it_loses_nothing() {
        let now = Instant::now();
        let current = Arc::new(BbrConfig::default()).build(now, 1_200);
        let mut controller = ByDistance { current, capacity: Some(Capacity::new(now, 50_000)), mtu: 1_200, in_flight: 0 };
        controller.on_sent(now, 87_999, 1);
        assert_eq!(controller.window(), 400_000);
        controller.on_sent(now, 1, 2);
        assert_eq!(controller.window(), 100_000);
        controller.on_end_acks(now, 0, true, None);
        assert_eq!(controller.window(), 400_000);
        controller.on_congestion_event(now, now, false, 1_200);
        assert_eq!(controller.window(), 100_000);
    }

    #[test]
    fn within_a_site_the_window_always_holds_enough_packets_to_be_acknowledged_at_once() {
        let now = Instant::now();
        let current = Arc::new(CubicConfig::default()).build(now, 1_200);
        let mut controller = ByDistance { current, capacity: None, mtu: 1_200, in_flight: 0 };
        assert_eq!(controller.window(), 12_000);
        controller.on_congestion_event(now, now, true, 1_200);
        assert_eq!(controller.window(), 8 << 10);
        controller.on_mtu_update(6_500);
        assert_eq!(controller.window(), 6 * 6_500);
    }

    #[test]
    fn the_floor_follows_the_discovered_packet_size() {
        let now = Instant::now();
        let current = Arc::new(BbrConfig::default()).build(now, 1_200);
        let mut controller = ByDistance { current, capacity: Some(Capacity::new(now, 0)), mtu: 1_200, in_flight: 0 };
        assert_eq!(controller.window(), 8 << 10);
        controller.on_mtu_update(6_500);
        assert_eq!(controller.window(), 6 * 6_500);
    }
}
