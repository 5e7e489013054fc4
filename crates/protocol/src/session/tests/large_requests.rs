//! Retransmission of large requests on a wide-area link (R24).

use super::{WALL, allow_large_requests, ms, receivers, session};
use crate::Bandwidth;
use crate::session::Session;
use pbft_message::{Blob, ReplicaId, ReplicaMessage, View};

/// A session on a wide-area link that sent the primary a request of one MiB, which takes 8 s, at time 0.
fn with_large_request() -> Session {
    let mut session = session(4);
    session.set_min_bandwidth(Bandwidth::WAN);
    allow_large_requests(&mut session);
    session.submit(ms(0), WALL, vec![Blob::from(vec![0; 1 << 20])]).unwrap();
    assert_eq!(receivers(&mut session), [0]);
    session
}

/// Fires the timer until something is sent. Returns the time in seconds and the receivers.
fn next_retransmission(session: &mut Session) -> (u64, Vec<u32>) {
    loop {
        let due = session.poll_timeout().unwrap();
        session.handle_timeout(due);
        let receivers = receivers(session);
        if !receivers.is_empty() {
            return (due.as_secs(), receivers);
        }
    }
}

#[test]
fn r24_a_large_request_is_broadcast_after_its_transit_and_repeated_rarely() {
    let mut session = with_large_request();
    assert_eq!(next_retransmission(&mut session), (24, vec![1, 2, 3]));
    let (seconds, receivers) = next_retransmission(&mut session);
    assert!((68..77).contains(&seconds) && receivers == [0], "{receivers:?} after {seconds} s");
}

#[test]
fn r24_a_large_request_does_not_wait_for_an_unreachable_primary() {
    let mut session = with_large_request();
    session.handle_disconnected(ReplicaId(0));
    assert_eq!(next_retransmission(&mut session), (3, vec![1, 2, 3]));
}

#[test]
fn r24_a_request_waits_for_the_large_ones_ahead_of_it() {
    let mut session = with_large_request();
    // Too slow for a sample on this link, although it has less than 64 KiB.
    session.submit(ms(0), WALL, vec![Blob::from(vec![0; 16 << 10])]).unwrap();
    assert_eq!(receivers(&mut session), [0]);
    assert_eq!(next_retransmission(&mut session).0, 24);
}

#[test]
fn r24_a_large_request_goes_to_a_new_primary_only_after_its_transit() {
    let mut session = with_large_request();
    for from in [1, 2] {
        session.handle_message(ms(100), ReplicaId(from), ReplicaMessage::View(View(1)));
    }
    assert_eq!(receivers(&mut session), [0; 0]);
    assert_eq!(next_retransmission(&mut session), (24, vec![1]));
    assert_eq!(next_retransmission(&mut session), (48, vec![2, 3]));
}
