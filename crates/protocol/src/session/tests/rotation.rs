//! Tests of a session whose primaries take turns (R2).

use super::*;

fn announce(session: &mut Session, millis: u64, view: u64, replicas: &[u32]) {
    for from in replicas {
        session.handle_message(ms(millis), ReplicaId(*from), ReplicaMessage::View(View(view)));
    }
}

pub(super) fn answer(session: &mut Session, millis: u64, request: &Signed<Request>) {
    for from in [1, 2] {
        session.handle_message(ms(millis), ReplicaId(from), ReplicaMessage::Replies(vec![reply(session, request, 0, b"")]));
    }
    assert!(session.poll_completed().is_some());
}

pub(super) fn to_all(request: &Signed<Request>) -> [(u32, Signed<Request>); 4] {
    [0, 1, 2, 3].map(|replica| (replica, request.clone()))
}

/// A session whose latency is so high that no request times out within 1.5 s.
fn slow_session() -> Session {
    let mut session = session(4);
    session.average_latency = ms(1_000);
    session.routing.record_latency(ms(1_000));
    session
}

#[test]
fn r02_unanswered_small_requests_follow_the_view_that_a_weak_quorum_announces() {
    let mut session = session(4);
    let requests = [0, 1].map(|_| submit(&mut session, ms(0)));
    announce(&mut session, 10, 2, &[3, 3]);
    assert_eq!(sent(&mut session), [], "one replica may lie");
    announce(&mut session, 10, 2, &[1]);
    assert_eq!(sent(&mut session), requests.map(|request| (2, request)));
    announce(&mut session, 10, 2, &[0, 2]);
    announce(&mut session, 10, 6, &[0, 2]);
    assert_eq!(sent(&mut session), [], "the primary is the same");
    session.submit(ms(10), WALL, vec![Blob::default()]).unwrap();
    assert_eq!(receivers(&mut session), [2]);
}

#[test]
fn r02_a_new_view_does_not_repeat_a_request_that_was_broadcast() {
    let (mut session, request) = with_request(4);
    session.handle_timeout(ms(300));
    assert_eq!(sent(&mut session), to_all(&request));
    announce(&mut session, 310, 1, &[1, 2]);
    assert_eq!(sent(&mut session), []);
}

#[test]
fn r02_requests_go_to_all_if_the_new_primary_is_unreachable() {
    let (mut session, request) = with_request(4);
    session.handle_disconnected(ReplicaId(1));
    announce(&mut session, 10, 1, &[2, 3]);
    assert_eq!(sent(&mut session), to_all(&request));
}

#[test]
fn r02_a_new_view_restarts_the_timers_but_not_the_wait_of_the_oldest_request() {
    let mut session = session(4);
    let requests = [0, 1, 2].map(|_| submit(&mut session, ms(0)));
    announce(&mut session, 200, 1, &[1, 2]);
    announce(&mut session, 400, 2, &[1, 2]);
    assert_eq!(receivers(&mut session), [1, 2, 1, 2, 1, 2]);
    assert_eq!(session.poll_timeout(), Some(ms(500)));
    session.handle_timeout(ms(500));
    assert_eq!(sent(&mut session), to_all(&requests[0]));
}

#[test]
fn r18_the_oldest_small_request_is_broadcast_half_a_second_after_it_became_the_oldest() {
    let mut session = slow_session();
    let [first, second, third] = [0, 1, 2].map(|_| submit(&mut session, ms(0)));
    answer(&mut session, 400, &first);
    session.handle_timeout(ms(899));
    assert_eq!((sent(&mut session), session.poll_timeout()), (vec![], Some(ms(900))));
    session.handle_timeout(ms(900));
    assert_eq!(sent(&mut session), to_all(&second));

    session.abandon(second.client, second.timestamp);
    assert_eq!(session.poll_timeout(), Some(ms(500)), "an abandoned request does not delay the next");
    session.handle_timeout(ms(901));
    assert_eq!(sent(&mut session), to_all(&third));
}

#[test]
fn r18_broadcasts_of_the_oldest_request_do_not_count_as_timeouts() {
    let mut session = slow_session();
    for start in [0, 600, 1_200] {
        let request = submit(&mut session, ms(start));
        session.handle_timeout(ms(start + 500));
        assert_eq!(sent(&mut session), to_all(&request));
        answer(&mut session, start + 590, &request);
    }
}
