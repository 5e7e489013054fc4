//! Timestamps that are reserved before their requests are sent.

use super::*;

fn complete(session: &mut Session, request: &Signed<Request>) {
    let correct = reply(session, request, 0, b"correct");
    receive(session, 0, correct.clone());
    assert!(receive(session, 1, correct).is_some());
}

#[test]
fn r08_later_requests_cannot_make_a_reserved_timestamp_too_old() {
    let mut session = session(4);
    let reserved = session.reserve_timestamp(WALL).unwrap();
    for _ in 0..2 {
        let later = submit(&mut session, ms(0));
        complete(&mut session, &later);
    }
    assert_eq!(session.submit(ms(0), WALL, vec![Blob::default()]), Err(SubmitError::TooManyInFlight(3)));
    assert_eq!(session.reserve_timestamp(WALL), Err(SubmitError::TooManyInFlight(3)));

    let request = session.sign(reserved, vec![Blob::default()]).unwrap();
    assert_eq!(session.resubmit(ms(0), request.clone()), Ok(()));
    session.unpin_result(reserved);
    assert!(!session.has_room());
    complete(&mut session, &request);
    assert!(session.has_room());
}
