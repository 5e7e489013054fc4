//! Tests of a session whose primary is unreachable, ignores it, or lies to it (R2).

use super::*;

/// Submits a request, and returns it with its recipients.
fn submit_at(session: &mut Session, millis: u64) -> (Signed<Request>, usize) {
    session.submit(ms(millis), WALL, vec![Blob::from(&b"put"[..])]).unwrap();
    let sent = sent(session);
    (sent[0].1.clone(), sent.len())
}

/// Submits a request that is answered after `latency`, and returns the number of its first recipients.
fn round(session: &mut Session, at: u64, latency: u64, view: u64) -> usize {
    let (request, recipients) = submit_at(session, at);
    session.handle_timeout(ms(at + latency));
    sent(session);
    for from in [1, 2] {
        let replies = ReplicaMessage::Replies(vec![reply(session, &request, view, b"")]);
        session.handle_message(ms(at + latency), ReplicaId(from), replies);
    }
    recipients
}

#[test]
fn r02_requests_are_broadcast_while_the_primary_is_unreachable() {
    let mut session = session(4);
    session.handle_disconnected(ReplicaId(3));
    assert_eq!(round(&mut session, 10, 1, 0), 1);
    session.handle_disconnected(ReplicaId(0));
    assert_eq!(round(&mut session, 20, 1, 0), 4);
    session.handle_connected(ReplicaId(0));
    assert_eq!(round(&mut session, 30, 1, 0), 1);
}

#[test]
fn r02_two_timeouts_in_a_row_start_ten_seconds_of_broadcasts_that_a_new_view_ends() {
    let mut session = session(4);
    assert_eq!([0, 400, 800].map(|at| round(&mut session, at, 300, 0)), [1, 1, 4]);
    let mut in_next_view = session.clone();
    assert_eq!([10_600, 10_699, 10_700].map(|at| round(&mut session, at, 1, 0)), [4, 4, 1]);
    assert_eq!([1_200, 1_300].map(|at| round(&mut in_next_view, at, 1, 1)), [4, 1]);
}

#[test]
fn r02_delays_that_backups_cannot_see_do_not_raise_the_timeout() {
    let mut session = session(4);
    for number in 0..9 {
        round(&mut session, number * 220, 220, 0);
    }
    assert_eq!(session.first_delay(), RETRY_INITIAL);
}

#[test]
fn r08_the_refusal_of_another_request_with_the_same_timestamp_does_not_count() {
    for refusal in [RequestRefusal::TimestampReused, RequestRefusal::TooOld, RequestRefusal::UnknownClient] {
        let (mut session, request) = with_request(4);
        let own = reply(&session, &request, 0, b"ran");
        let other = Reply { request: Digest::ZERO, outcome: Outcome::Refused(refusal), ..own.clone() };
        assert_eq!(receive_refusal(&mut session, ms(0), 0, &request, RequestRefusal::TimestampReused), None);
        assert_eq!([1, 2, 3].map(|from| receive(&mut session, from, other.clone())), [None, None, None]);
        assert_eq!([1, 2].map(|from| receive(&mut session, from, own.clone())), [None, Some(accepted(&request, b"ran"))]);
    }
}
