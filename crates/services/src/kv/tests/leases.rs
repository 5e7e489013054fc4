//! Tests of leases and their expiry (R25).

use super::version_2::{Fixture, SECOND};
use crate::kv::*;
use pbft_protocol::service::Clock;

/// A store with lease 1, of 10 s from second 100, and the keys `a` and `b` attached to it.
fn leased() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.context.time = 100 * SECOND;
    fixture.run(Command::Grant { id: 1, ttl: 10, sent: 0 }).unwrap();
    for key in ["b", "a", "c"] {
        fixture.run(Put { lease: Some(1), ..Put::new(key, "") }).unwrap();
    }
    fixture.put("c", "kept");
    fixture
}

fn lease(fixture: &mut Fixture, command: Command) -> LeaseInfo {
    let ResponseBody::Lease(lease) = fixture.run(command).unwrap().body else { panic!("not a lease") };
    lease
}

#[test]
fn r25_only_the_certified_clock_expires_a_lease_and_its_keys_go_in_one_revision() {
    let mut fixture = leased().restored();
    fixture.context.time = 999 * SECOND;
    fixture.store.advance_clock(110 * SECOND - 1, 999 * SECOND);
    let described = lease(&mut fixture, Command::TimeToLive { id: 1, keys: true });
    assert_eq!(described, LeaseInfo { id: 1, granted_ttl: 10, ttl: 0, keys: vec![b"a"[..].into(), b"b"[..].into()] });
    fixture.store.advance_clock(110 * SECOND, 110 * SECOND);
    assert_eq!((fixture.at(0), fixture.store.revision(), fixture.store.next_deadline()), (vec!["c=kept".to_owned()], 6, None));
    assert_eq!(fixture.run(Command::Renew { id: 1, sent: 0 }), Err(StoreError::LeaseNotFound));
}

#[test]
fn r25_a_frozen_agreed_time_does_not_shorten_a_lease() {
    let mut fixture = leased();
    fixture.run(Command::Renew { id: 1, sent: 108 * SECOND }).unwrap();
    fixture.run(Command::Renew { id: 1, sent: 101 * SECOND }).unwrap();
    assert_eq!(fixture.store.next_deadline(), Some(118 * SECOND));
}

#[test]
fn r25_a_stamp_far_ahead_is_refused_until_the_replicas_clocks_confirm_it() {
    let mut fixture = Fixture::new();
    let grant = Command::Grant { id: 1, ttl: 10, sent: 50 * SECOND };
    assert_eq!((fixture.run(grant.clone()), fixture.store.next_deadline()), (Err(StoreError::ClockAhead), Some(0)));
    fixture.store.advance_clock(1, 1);
    assert_eq!(fixture.store.next_deadline(), Some(0));
    fixture.store.advance_clock(49 * SECOND, 1);
    assert_eq!(fixture.store.next_deadline(), None);
    fixture.run(grant).unwrap();
    assert_eq!(fixture.store.next_deadline(), Some(60 * SECOND));
}

#[test]
fn r25_a_lease_that_fell_due_in_an_outage_gets_one_grace() {
    for (clock, time) in [(200, 0), (110, 200)] {
        let mut fixture = leased();
        fixture.store.advance_clock(clock * SECOND, time * SECOND);
        assert_eq!((fixture.at(0).len(), fixture.store.next_deadline()), (3, Some(210 * SECOND)));
        fixture.store.advance_clock(300 * SECOND, 300 * SECOND);
        assert_eq!(fixture.at(0), ["c=kept"]);
    }
}

#[test]
fn r25_in_version_2_one_report_expires_a_bounded_number_of_leases() {
    let mut fixture = Fixture::of_version(2);
    (1..=5001).for_each(|id| _ = fixture.run(Command::Grant { id, ttl: 2, sent: 0 }));
    fixture.store.advance_clock(2 * SECOND + 1, 0);
    assert_eq!(fixture.run(Command::Leases), Ok(Response { revision: 1, body: ResponseBody::Leases(vec![5001]) }));
}

#[test]
fn grants_follow_etcds_rules() {
    let mut fixture = leased();
    assert_eq!(fixture.run(Command::Grant { id: 1, ttl: 5, sent: 0 }), Err(StoreError::LeaseExists));
    assert_eq!(fixture.run(Command::Grant { id: 2, ttl: 9_000_000_001, sent: 0 }), Err(StoreError::TtlTooLarge));
    let [first, second] = [(); 2].map(|()| lease(&mut fixture, Command::Grant { id: 0, ttl: 1, sent: 0 }));
    assert!(first.ttl == 2 && first.id != second.id && first.id.cast_signed() > 0);
    assert_eq!(fixture.run(Command::Revoke { id: first.id }).map(|response| response.revision), Ok(5));
    assert_eq!(fixture.run(Command::Revoke { id: first.id }), Err(StoreError::LeaseNotFound));
}

#[test]
fn leases_are_listed_by_id_or_by_expiry() {
    let mut fixture = Fixture::new();
    for (id, ttl) in [(1, 30), (2, 10), (3, 20)] {
        fixture.run(Command::Grant { id, ttl, sent: 0 }).unwrap();
    }
    let lists = [Command::Leases, Command::LeasesByExpiry].map(|command| fixture.run(command).unwrap().body);
    assert_eq!(lists, [vec![1, 2, 3], vec![2, 3, 1]].map(ResponseBody::Leases));
}
