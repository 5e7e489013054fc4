//! Tests of leases after all clocks were wrong for a while (R25).

use super::version_2::{Fixture, SECOND};
use crate::kv::*;
use pbft_crypto::SecretKey;
use pbft_message::{ClientId, Epoch, SequenceNumber};
use pbft_protocol::service::{Clock, ClockReading};

/// The true time at the start of each test, and an hour, in seconds.
const NOW: u64 = 10_000;
const HOUR: u64 = 3600;

impl Fixture {
    /// Begins a batch whose primary's clock reads `seconds`.
    fn propose(&mut self, seconds: u64) {
        self.context.sequence = self.context.sequence.next();
        self.context.time = (seconds * SECOND).max(self.context.time + 1);
        self.store.observe_clock(ClockReading::Proposal {
            sequence: self.context.sequence,
            clock: seconds * SECOND,
            agreed: self.context.time,
        });
    }

    /// Grants lease 1 when the primary's and the sender's clocks read `seconds`.
    fn grant_at(&mut self, seconds: u64, ttl: u64) {
        self.propose(seconds);
        self.run(Command::Grant { id: 1, ttl, sent: seconds * SECOND }).unwrap();
    }

    fn report(&mut self, replica: u8, seconds: u64, executed: SequenceNumber, epoch: u64) {
        let replica = ClientId(SecretKey::from_seed(&[replica; 32]).public());
        self.store.observe_clock(ClockReading::Report {
            replica,
            clock: seconds * SECOND,
            executed,
            epoch: Epoch(epoch),
            max_faulty: 1,
        });
    }

    /// Three replicas that are up to date report these clocks.
    fn reports(&mut self, clocks: [u64; 3]) {
        (0..).zip(clocks).for_each(|(replica, seconds)| self.report(replica, seconds, self.context.sequence, 0));
    }

    fn deadline(&self) -> Option<u64> {
        self.store.next_deadline().map(|deadline| deadline / SECOND)
    }
}

/// A store in which a lease was granted an hour ahead, and whose primary's clock has just been corrected.
fn after_the_correction(ttl: u64) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.grant_at(NOW + HOUR, ttl);
    fixture.propose(NOW);
    fixture
}

#[test]
fn r25_a_lease_that_is_granted_after_the_correction_ignores_the_agreed_time_from_version_3_on() {
    let deadlines = [2, 3].map(|version| {
        let mut fixture = Fixture::of_version(version);
        fixture.propose(NOW + HOUR);
        fixture.grant_at(NOW, 3);
        fixture.deadline()
    });
    assert_eq!(deadlines, [Some(NOW + HOUR + 3), Some(NOW + 3)]);
}

#[test]
fn r25_a_deadline_from_a_wrong_clock_is_counted_again_from_fresh_reports() {
    for liar in [0, u64::MAX / SECOND] {
        let mut fixture = after_the_correction(10).restored();
        assert_eq!(fixture.deadline(), Some(0), "the store asks for reports");
        fixture.reports([NOW + 1, liar, NOW + 1]);
        fixture.report(3, NOW + 1, fixture.context.sequence, 0);
        assert_eq!(fixture.deadline(), Some(NOW + 11));
    }
}

#[test]
fn r25_a_certified_clock_that_goes_back_starts_the_correction_too() {
    let mut fixture = Fixture::new();
    fixture.grant_at(NOW + HOUR, 10);
    fixture.store.advance_clock(NOW * SECOND, fixture.context.time);
    fixture.reports([NOW; 3]);
    assert_eq!(fixture.deadline(), Some(NOW + 10));
}

#[test]
fn r25_old_reports_that_a_primary_held_back_shorten_no_lease() {
    let mut fixture = Fixture::new();
    let before = fixture.context.sequence;
    fixture.grant_at(NOW, 10);
    fixture.propose(NOW - HOUR);
    (0..4).for_each(|replica| fixture.report(replica, NOW - HOUR, before, 0));
    assert_eq!(fixture.deadline(), Some(0));
    fixture.reports([NOW + 1, NOW - HOUR, NOW + 1]);
    assert_eq!(fixture.deadline(), Some(NOW + 10));
}

#[test]
fn r25_a_liar_and_one_slow_clock_shorten_no_lease() {
    let mut fixture = Fixture::new();
    fixture.grant_at(NOW, 60);
    fixture.propose(NOW - 600);
    fixture.reports([NOW - 600, NOW - 600, NOW]);
    assert_eq!(fixture.deadline(), Some(0));
    fixture.report(3, NOW, fixture.context.sequence, 0);
    assert_eq!(fixture.deadline(), Some(NOW + 60));
}

#[test]
fn r25_a_successor_does_not_wait_for_the_survey_of_its_predecessor() {
    let mut fixture = after_the_correction(10).restored();
    fixture.context.sequence = SequenceNumber::GENESIS;
    fixture.propose(NOW);
    assert_eq!(fixture.deadline(), Some(NOW + HOUR + 10));
}

#[test]
fn r25_the_correction_needs_2f_plus_1_distinct_replicas_of_one_epoch() {
    let mut fixture = after_the_correction(10);
    for (replica, epoch) in [(0, 0), (0, 0), (1, 0), (2, 1), (3, 1)] {
        fixture.report(replica, NOW, fixture.context.sequence, epoch);
    }
    assert_eq!(fixture.deadline(), Some(0));
    fixture.report(4, NOW, fixture.context.sequence, 1);
    assert_eq!(fixture.deadline(), Some(NOW + 10));
}

#[test]
fn r25_a_renewal_that_is_ordered_before_delayed_reports_keeps_its_time_to_live() {
    let mut fixture = after_the_correction(10);
    fixture.propose(NOW + 500);
    fixture.run(Command::Renew { id: 1, sent: (NOW + 500) * SECOND }).unwrap();
    fixture.reports([NOW; 3]);
    assert_eq!(fixture.deadline(), Some(NOW + 510));
}

#[test]
fn r25_clocks_that_fall_behind_and_return_end_no_lease_early() {
    for (ttl, expected) in [(60, NOW + 2 + 60), (61, NOW + 61), (2 * HOUR, NOW + 2 * HOUR)] {
        let mut fixture = Fixture::new();
        fixture.grant_at(NOW, ttl);
        for returned in [NOW + 1, NOW + 2] {
            fixture.propose(NOW - HOUR);
            fixture.reports([NOW - HOUR; 3]);
            fixture.propose(returned);
            fixture.store.advance_clock(returned * SECOND, fixture.context.time);
        }
        assert_eq!(fixture.deadline(), Some(expected), "{ttl}");
    }
}
