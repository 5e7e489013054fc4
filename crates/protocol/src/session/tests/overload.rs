//! Tests of a session whose requests wait in the primary's queue (R2).

use super::rotation::{answer, to_all};
use super::*;

fn session_with_requests(count: usize) -> (Session, Vec<Signed<Request>>) {
    let mut session = session(4);
    Arc::make_mut(&mut session.genesis).parameters.requests_in_flight = 256;
    let requests = (0..count).map(|_| submit(&mut session, ms(0))).collect();
    (session, requests)
}

#[test]
fn r02_no_request_is_repeated_while_those_ahead_of_it_are_answered() {
    let (mut session, requests) = session_with_requests(20);
    for (step, request) in (1..).zip(&requests[..19]) {
        answer(&mut session, step * 200, request);
        session.handle_timeout(ms(step * 200 + 199));
        assert_eq!(sent(&mut session), []);
    }
    session.handle_timeout(ms(19 * 200 + 301));
    assert_eq!(sent(&mut session), to_all(&requests[19]));
}

#[test]
fn r18_answers_to_later_requests_do_not_delay_a_broadcast() {
    let (mut session, requests) = session_with_requests(4);
    answer(&mut session, 100, &requests[0]);
    answer(&mut session, 290, &requests[3]);
    session.handle_timeout(ms(301));
    assert_eq!(sent(&mut session), [to_all(&requests[1]), to_all(&requests[2])].concat());
}

#[test]
fn r02_late_answers_keep_further_requests_in_the_client_until_it_has_been_idle() {
    let (mut session, requests) = session_with_requests(40);
    for (number, request) in (0..).zip(&requests) {
        // The cluster answers ten requests a second.
        answer(&mut session, 100 * (number + 1), request);
        let is_late = number >= 11;
        assert_eq!(session.is_congested(), is_late && session.in_flight() >= 11, "after {number}");
    }
    for _ in 0..40 {
        session.submit(ms(7000), WALL, vec![Blob::default()]).unwrap();
    }
    assert!(!session.is_congested());
}
