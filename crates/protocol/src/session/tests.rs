//! Tests of the client session: reply matching, retransmission, timestamps and limits.

#![allow(clippy::arithmetic_side_effects)]

mod large_requests;
mod lying_primary;
mod overload;
mod reservations;
mod rotation;

use super::*;
use pbft_crypto::PublicKey;
use pbft_message::{Blobs, ClientEntry, Epoch, Parameters, ReplicaEntry, RequestState, SequenceNumber, sign_request};
use pbft_samples::first_genesis;

const WALL: u64 = 1_700_000_000_000_000;

fn secret(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

fn key(number: u8) -> PublicKey {
    secret(number).public()
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A session of client 200, limited to 3 requests in flight, in a cluster of `n` replicas. Its last sample was at time 0, so the
/// next requests go to the primary only.
fn session(n: u8) -> Session {
    let mut session = fresh_session(n);
    session.routing.record_sample(Duration::ZERO);
    session
}

fn fresh_session(n: u8) -> Session {
    let mut genesis = first_genesis(
        "test",
        (0..n).map(|id| ReplicaEntry { signing_key: key(2 * id + 1), transport_key: key(2 * id + 2) }).collect(),
    );
    genesis.parameters = Parameters { requests_in_flight: 3, max_request_bytes: 1024, max_operations: 2, ..Parameters::default() };
    genesis.clients = vec![ClientEntry { signing_key: ClientId(key(200)), transport_key: key(201) }];
    genesis.check().unwrap();
    Session::new(Authenticator::new(Arc::new(genesis)), secret(200))
}

fn allow_large_requests(session: &mut Session) {
    Arc::make_mut(&mut session.genesis).parameters.max_request_bytes = 2 << 20;
    session.authenticator = Authenticator::new(session.genesis.clone());
}

fn submit(session: &mut Session, now: Duration) -> Signed<Request> {
    session.submit(now, WALL, vec![Blob::from(&b"put"[..])]).unwrap();
    let mut sent = sent(session);
    assert_eq!(sent.len(), 1, "one replica, the primary, gets a new request");
    sent.remove(0).1
}

/// A session in a cluster of `n` replicas, and a request that it sent to the primary at time 0.
fn with_request(n: u8) -> (Session, Signed<Request>) {
    let mut session = session(n);
    let request = submit(&mut session, ms(0));
    (session, request)
}

/// Drains the queued requests, each with its recipient.
fn sent(session: &mut Session) -> Vec<(u32, Signed<Request>)> {
    let mut sent = Vec::new();
    while let Some((replica, message)) = session.poll_transmit() {
        let ClientMessage::Request(request) = message else { panic!("a session sends only requests") };
        sent.push((replica.0, request));
    }
    sent
}

fn receivers(session: &mut Session) -> Vec<u32> {
    sent(session).into_iter().map(|(replica, _)| replica).collect()
}

#[test]
fn r18_the_first_request_and_periodic_samples_are_broadcast() {
    let mut session = fresh_session(4);
    let mut receivers_at = |millis| {
        session.submit(ms(millis), WALL, vec![Blob::from(&b"put"[..])]).unwrap();
        let receivers = receivers(&mut session);
        session.abandon(session.client(), session.last_timestamp);
        receivers
    };
    assert_eq!(receivers_at(50), [0, 1, 2, 3], "no view is known yet");
    assert_eq!(receivers_at(2049), [0]);
    assert_eq!(receivers_at(2050), [0, 1, 2, 3]);
    assert_eq!(receivers_at(2051), [0]);
    assert_eq!(receivers_at(9000), [0, 1, 2, 3]);
    assert_eq!(receivers_at(10_999), [0]);
}

/// A reply with this view and result, at sequence number 7.
fn reply(session: &Session, request: &Signed<Request>, view: u64, result: &[u8]) -> Reply {
    Reply {
        epoch: Epoch(0),
        view: View(view),
        client: request.client,
        timestamp: request.timestamp,
        request: request.digest(session.authenticator.domain()),
        sequence: SequenceNumber(7),
        outcome: Outcome::Executed(Blobs::new(&[result])),
    }
}

fn receive(session: &mut Session, from: u32, reply: Reply) -> Option<Completed> {
    session.handle_message(ms(0), ReplicaId(from), ReplicaMessage::Replies(vec![reply]));
    session.poll_completed()
}

fn receive_refusal(
    session: &mut Session,
    now: Duration,
    from: u32,
    request: &Signed<Request>,
    refusal: RequestRefusal,
) -> Option<Completed> {
    let (client, timestamp) = (request.client, request.timestamp);
    session.handle_message(now, ReplicaId(from), ReplicaMessage::Refused { client, timestamp, view: View(0), refusal });
    session.poll_completed()
}

fn accepted(request: &Signed<Request>, result: &[u8]) -> Completed {
    let results = vec![Blob::from(result)];
    let accepted = Accepted { timestamp: request.timestamp, sequence: SequenceNumber(7), results };
    Completed { client: request.client, timestamp: request.timestamp, result: Ok(accepted) }
}

fn refused(request: &Signed<Request>, refusal: RequestRefusal) -> Completed {
    Completed { client: request.client, timestamp: request.timestamp, result: Err(RequestError::Refused(refusal)) }
}

#[test]
fn r02_matching_wrong_replies_from_f_replicas_are_never_accepted() {
    for (n, f) in [(4, 1), (5, 1), (6, 1), (7, 2), (10, 3)] {
        let (mut session, request) = with_request(n);
        for faulty in 0..f {
            let wrong = reply(&session, &request, 0, b"wrong");
            assert_eq!(receive(&mut session, faulty, wrong), None);
        }
        for honest in f..2 * f {
            let correct = reply(&session, &request, 0, b"correct");
            assert_eq!(receive(&mut session, honest, correct), None, "n = {n}");
        }
        let correct = reply(&session, &request, 0, b"correct");
        assert_eq!(receive(&mut session, 2 * f, correct), Some(accepted(&request, b"correct")), "n = {n}");
        assert_eq!(session.in_flight(), 0);
    }
}

#[test]
fn r02_replies_must_match_in_everything_but_the_view() {
    let (mut session, request) = with_request(4);
    let correct = reply(&session, &request, 3, b"correct");
    assert_eq!(receive(&mut session, 0, correct.clone()), None);
    let elsewhere = Reply { sequence: SequenceNumber(8), ..correct.clone() };
    assert_eq!(receive(&mut session, 1, elsewhere), None, "another sequence number");
    let later = Reply { epoch: Epoch(1), ..correct.clone() };
    assert_eq!(receive(&mut session, 2, later), None, "another epoch");
    assert_eq!(receive(&mut session, 3, Reply { view: View(4), ..correct }), Some(accepted(&request, b"correct")));
}

#[test]
fn r02_replies_of_one_replica_count_once() {
    let (mut session, request) = with_request(4);
    let wrong = reply(&session, &request, 0, b"wrong");
    for _ in 0..10 {
        assert_eq!(receive(&mut session, 3, wrong.clone()), None);
    }
    session.handle_message(ms(0), ReplicaId(3), ReplicaMessage::Replies(vec![wrong.clone(), wrong.clone()]));
    assert_eq!(session.poll_completed(), None, "a reply repeated in one message counts once");
    assert_eq!(receive(&mut session, 4, wrong), None, "an unknown replica does not count");
    assert_eq!(session.in_flight(), 1);
}

#[test]
fn r02_a_later_answer_does_not_cancel_a_replicas_earlier_one() {
    let (mut session, request) = with_request(4);
    let correct = reply(&session, &request, 0, b"correct");
    let gone = Reply { outcome: Outcome::ExecutedResultGone, ..correct.clone() };
    assert_eq!(receive(&mut session, 0, correct.clone()), None);
    assert_eq!(receive(&mut session, 0, gone), None, "a correct replica evicts its result and answers a retry");
    assert_eq!(receive_refusal(&mut session, ms(0), 0, &request, RequestRefusal::Busy { retry_after_ms: 50 }), None);
    assert_eq!(receive(&mut session, 1, correct), Some(accepted(&request, b"correct")));
}

#[test]
fn r19_answers_stored_per_replica_are_bounded() {
    let (mut session, request) = with_request(4);
    let correct = reply(&session, &request, 0, b"correct");
    assert_eq!(receive(&mut session, 1, correct.clone()), None);
    for wrong in 0_u64..100 {
        let wrong = reply(&session, &request, wrong, &wrong.to_le_bytes());
        assert_eq!(receive(&mut session, 0, wrong), None);
    }
    let answers = &session.outstanding[&(request.client, request.timestamp)].answers;
    assert_eq!(answers.len(), 1 + MAX_ANSWERS_PER_REPLICA);
    assert_eq!(receive(&mut session, 2, correct), Some(accepted(&request, b"correct")));
}

#[test]
fn r02_replies_to_another_request_are_ignored() {
    let (mut session, request) = with_request(4);
    let correct = reply(&session, &request, 0, b"correct");
    for from in 0..4 {
        let timestamp = Reply { timestamp: Timestamp(correct.timestamp.0 + 1), ..correct.clone() };
        assert_eq!(receive(&mut session, from, timestamp), None);
        let client = Reply { client: ClientId(key(100)), ..correct.clone() };
        assert_eq!(receive(&mut session, from, client), None);
        let state = ReplicaMessage::RequestStatus { query: 1, state: RequestState::NotExecuted };
        session.handle_message(ms(0), ReplicaId(from), state);
        assert_eq!(session.poll_completed(), None);
    }
    assert_eq!(session.in_flight(), 1);
    assert!(session.outstanding.values().all(|outstanding| outstanding.answers.is_empty()));
}

#[test]
fn r08_a_timestamp_that_weak_quorum_replicas_remember_for_another_request_is_reused() {
    let (mut session, request) = with_request(4);
    let other = Reply { request: Digest::from_bytes([1; 32]), ..reply(&session, &request, 0, b"of the other") };
    assert_eq!(receive(&mut session, 0, other.clone()), None);
    assert_eq!(receive(&mut session, 0, other.clone()), None, "one replica counts once");
    assert_eq!(receive(&mut session, 2, other), Some(refused(&request, RequestRefusal::TimestampReused)));
}

#[test]
fn r02_a_single_refusal_is_not_accepted_but_triggers_a_broadcast() {
    let (mut session, request) = with_request(4);
    assert_eq!(receive_refusal(&mut session, ms(5), 0, &request, RequestRefusal::UnknownClient), None);
    assert_eq!(sent(&mut session), [0, 1, 2, 3].map(|replica| (replica, request.clone())));
    assert_eq!(receive_refusal(&mut session, ms(6), 0, &request, RequestRefusal::UnknownClient), None);
    assert_eq!(receive_refusal(&mut session, ms(7), 1, &request, RequestRefusal::TooOld), None, "another reason does not add up");
    assert_eq!(receivers(&mut session), [0; 0], "a second refusal sends nothing");
    let correct = reply(&session, &request, 0, b"correct");
    assert_eq!(receive(&mut session, 2, correct.clone()), None);
    assert_eq!(receive(&mut session, 3, correct), Some(accepted(&request, b"correct")));
}

#[test]
fn r02_the_refusal_of_weak_quorum_replicas_is_final() {
    let (mut session, request) = with_request(7);
    assert_eq!(receive_refusal(&mut session, ms(1), 0, &request, RequestRefusal::TooOld), None);
    assert_eq!(receive_refusal(&mut session, ms(1), 6, &request, RequestRefusal::TooOld), None);
    let end = receive_refusal(&mut session, ms(1), 3, &request, RequestRefusal::TooOld);
    assert_eq!(end, Some(refused(&request, RequestRefusal::TooOld)));
    assert_eq!(receivers(&mut session), [0; 0], "a completed request is not sent, even if queued");
    assert_eq!(session.poll_timeout(), None);
}

#[test]
fn r08_an_ordered_refusal_and_a_lost_result_are_accepted_like_results() {
    let (mut session, request) = with_request(4);
    let outcome = Outcome::Refused(RequestRefusal::TimestampReused);
    let no_op = Reply { outcome, ..reply(&session, &request, 0, b"") };
    assert_eq!(receive(&mut session, 0, no_op.clone()), None);
    assert_eq!(receive(&mut session, 1, no_op), Some(refused(&request, RequestRefusal::TimestampReused)));

    let request = submit(&mut session, ms(0));
    let gone = Reply { outcome: Outcome::ExecutedResultGone, ..reply(&session, &request, 0, b"") };
    assert_eq!(receive(&mut session, 0, gone.clone()), None);
    let end = receive(&mut session, 1, gone).unwrap();
    assert_eq!(end.result, Err(RequestError::ResultGone(SequenceNumber(7))));
}

#[test]
fn r02_f_faulty_replicas_cannot_raise_the_presumed_view() {
    let (mut session, request) = with_request(7);
    let mut report = |from, view| {
        let other = Reply { timestamp: Timestamp(1), ..reply(&session, &request, view, b"") };
        receive(&mut session, from, other);
        session.view()
    };
    assert_eq!(report(5, u64::MAX), View(0));
    assert_eq!(report(6, u64::MAX), View(0));
    assert_eq!(report(5, u64::MAX - 1), View(0), "the same faulty replica again");
    assert_eq!(report(1, 2), View(2), "the third highest: a correct replica is or was there");
    assert_eq!(report(2, 3), View(3));
    assert_eq!(report(2, 1), View(3), "an older report does not lower the view");
    assert_eq!(report(3, 3), View(3));
    assert_eq!(receivers(&mut session), [2, 3], "the unanswered request follows the view");
    let next = session.submit(ms(0), WALL, vec![Blob::from(&b"get"[..])]).unwrap();
    let to: Vec<_> = sent(&mut session).into_iter().map(|(replica, request)| (replica, request.timestamp)).collect();
    assert_eq!(to, [(3, next)], "the primary of view 3");
}

#[test]
fn r02_an_unanswered_request_is_rebroadcast_with_backoff() {
    let mut session = session(4);
    let mut now = ms(1000);
    let request = submit(&mut session, now);
    for wait in [300, 600, 1200, 2400, 4000, 4000, 4000] {
        let due = session.poll_timeout().unwrap();
        assert!(due > now + ms(wait) * 3 / 4 && due <= now + ms(wait), "{:?} is not about {wait} ms", due - now);
        session.handle_timeout(due - Duration::from_nanos(1));
        assert_eq!(receivers(&mut session), [0; 0], "the deadline has not passed");
        assert_eq!(session.poll_timeout(), Some(due));
        session.handle_timeout(due);
        let all = [0, 1, 2, 3].map(|replica| (replica, request.clone()));
        assert_eq!(sent(&mut session), all, "the same request, signature and timestamp");
        now = due;
    }
}

/// Every replica relays a broadcast request to all others, so early retransmissions would add to the load.
#[test]
fn r02_a_client_whose_requests_are_large_gives_the_primary_more_time() {
    let mut large = session(4);
    let request = Request { client: large.client, timestamp: Timestamp(1), operations: Blobs::new(&[vec![0; 1 << 20]]) };
    large.resubmit(ms(0), sign_request(request, large.authenticator.domain(), large.key.as_ref().unwrap())).unwrap();
    let due = large.poll_timeout().unwrap();
    assert!(due > ms(800) * 3 / 4 && due <= ms(801), "half a second more for a MiB: {due:?}");
}

#[test]
fn r02_bytes_in_flight_extend_later_retries_but_the_first_is_capped() {
    let mut session = session(4);
    session.bytes_in_flight = 32 << 20;
    submit(&mut session, ms(0));
    session.handle_timeout(ms(500));
    assert_eq!(receivers(&mut session), [0, 1, 2, 3], "it is the oldest");
    let mut now = ms(0);
    for wait in [4000, 8000, 16_301, 16_301] {
        let due = session.poll_timeout().unwrap();
        assert!(due > now + ms(wait) * 3 / 4 && due <= now + ms(wait), "{:?} is not about {wait} ms", due - now);
        session.handle_timeout(due);
        assert_eq!(receivers(&mut session), [0, 1, 2, 3]);
        now = due;
    }
}

#[test]
fn r02_the_timer_of_a_completed_request_fires_at_most_once_and_sends_nothing() {
    let mut session = session(4);
    let first = submit(&mut session, ms(0));
    let early = session.poll_timeout().unwrap();
    let second = submit(&mut session, ms(200));
    assert_eq!(session.poll_timeout(), Some(early), "the earliest deadline");
    for replica in [0, 1] {
        let reply = reply(&session, &first, 0, b"done");
        receive(&mut session, replica, reply);
    }
    session.handle_timeout(early);
    assert_eq!(receivers(&mut session), [0; 0]);
    let due = session.poll_timeout().unwrap();
    assert!(due > ms(200) + ms(300) * 3 / 4 && due <= ms(500), "{due:?} is not the second request's deadline");
    session.handle_timeout(due);
    assert_eq!(sent(&mut session), [0, 1, 2, 3].map(|replica| (replica, second.clone())));
}

#[test]
fn r02_the_first_retry_delay_adapts_to_latency() {
    let mut session = fresh_session(4);
    let mut now = ms(0);
    let mut first_delay = |idle, latency| {
        now += ms(idle);
        session.submit(now, WALL, vec![Blob::from(&b"put"[..])]).unwrap();
        let request = sent(&mut session).remove(0).1;
        let due = session.outstanding[&(request.client, request.timestamp)].deadline.saturating_sub(now);
        now += ms(latency);
        for replica in [0, 1] {
            let message = ReplicaMessage::Replies(vec![reply(&session, &request, 0, b"done")]);
            session.handle_message(now, ReplicaId(replica), message);
        }
        assert!(session.poll_completed().is_some());
        due
    };
    assert!(first_delay(0, 200) <= ms(300));
    (0..30).for_each(|_| _ = first_delay(0, 200));
    assert!(first_delay(0, 200) > ms(600) * 3 / 4 && first_delay(0, 200) <= ms(600));
    (0..30).for_each(|_| _ = first_delay(0, 2_000));
    assert!(first_delay(0, 2_000) > ms(1_500));
    assert!(first_delay(2_001, 2_000) <= ms(900), "an idle period resets the latency");
    first_delay(0, 600_000);
    (0..15).for_each(|_| _ = first_delay(0, 1));
    assert!(first_delay(0, 1) <= ms(300), "an outage is soon forgotten");
}

#[test]
fn r02_retry_jitter_is_reproducible_and_differs_between_requests() {
    let times = |timestamp| {
        let mut session = session(4);
        session.submit(ms(0), timestamp, vec![Blob::from(&b"put"[..])]).unwrap();
        let mut times = vec![session.poll_timeout().unwrap()];
        for _ in 0..5 {
            session.handle_timeout(*times.last().unwrap());
            times.push(session.poll_timeout().unwrap());
        }
        times
    };
    assert_eq!(times(WALL), times(WALL));
    assert_ne!(times(WALL), times(WALL + 1));
}

#[test]
fn r02_timestamps_grow_even_if_the_wall_clock_steps_back() {
    let mut session = session(4);
    let mut next = |wall| session.submit(ms(0), wall, vec![Blob::from(&b"put"[..])]).unwrap();
    assert_eq!(next(WALL), Timestamp(WALL));
    assert_eq!(next(WALL - 1_000_000), Timestamp(WALL + 1));
    assert_eq!(next(WALL + 500), Timestamp(WALL + 500));

    session.abandon(session.client(), Timestamp(WALL));
    let old = session.sign(Timestamp(WALL + 9000), vec![Blob::from(&b"put"[..])]).unwrap();
    session.resubmit(ms(0), old).unwrap();
    session.abandon(session.client(), Timestamp(WALL + 1));
    assert_eq!(session.submit(ms(0), WALL, vec![Blob::default()]), Ok(Timestamp(WALL + 9001)), "above what was resubmitted");

    session.abandon(session.client(), Timestamp(WALL + 500));
    let last = session.sign(Timestamp(u64::MAX), vec![Blob::default()]).unwrap();
    session.resubmit(ms(0), last).unwrap();
    session.abandon(session.client(), Timestamp(WALL + 9000));
    assert_eq!(session.submit(ms(0), WALL, vec![Blob::default()]), Err(SubmitError::NoTimestampLeft));
}

#[test]
fn r08_no_more_than_w_requests_are_in_flight() {
    let mut session = session(4);
    let requests: Vec<_> = (0..3).map(|_| submit(&mut session, ms(0))).collect();
    let one_more = session.submit(ms(0), WALL, vec![Blob::default()]);
    assert_eq!(one_more, Err(SubmitError::TooManyInFlight(3)));
    let old = session.sign(Timestamp(1), vec![Blob::default()]).unwrap();
    assert_eq!(session.resubmit(ms(0), old), Err(SubmitError::TooManyInFlight(3)));
    assert_eq!(sent(&mut session), []);
    session.abandon(session.client(), requests[0].timestamp);
    assert_eq!(session.in_flight(), 2);
    submit(&mut session, ms(0));
    assert_eq!(session.in_flight(), 3);
}

#[test]
fn r08_later_requests_cannot_push_one_in_flight_out_of_the_window() {
    let mut session = session(4);
    let requests = [0, 1, 2].map(|_| submit(&mut session, ms(0)));
    for done in [&requests[1], &requests[2]] {
        let correct = reply(&session, done, 0, b"correct");
        receive(&mut session, 0, correct.clone());
        assert!(receive(&mut session, 1, correct).is_some());
    }
    assert_eq!(session.in_flight(), 1);
    assert!(!session.has_room());
    let one_more = session.submit(ms(0), WALL, vec![Blob::default()]);
    assert_eq!(one_more, Err(SubmitError::TooManyInFlight(3)), "a fourth request could make the first too old");
    let correct = reply(&session, &requests[0], 0, b"correct");
    receive(&mut session, 0, correct.clone());
    assert!(receive(&mut session, 1, correct).is_some());
    for _ in 0..3 {
        submit(&mut session, ms(0));
    }
    assert_eq!(session.in_flight(), 3);
}

#[test]
fn r27_later_requests_cannot_push_a_pinned_result_out_of_the_window() {
    let mut session = session(4);
    let requests = [0, 1, 2].map(|_| submit(&mut session, ms(0)));
    [0, 0, 1].into_iter().for_each(|index| session.pin_result(requests[index].timestamp));
    for request in &requests {
        let correct = reply(&session, request, 0, b"correct");
        receive(&mut session, 0, correct.clone());
        assert!(receive(&mut session, 1, correct).is_some());
    }
    let mut room_after_unpinning = |index: usize| {
        session.unpin_result(requests[index].timestamp);
        let mut trial = session.clone();
        std::iter::from_fn(|| trial.submit(ms(0), WALL, vec![Blob::default()]).ok()).count()
    };
    assert_eq!([2, 0, 0, 1].map(&mut room_after_unpinning), [0, 0, 1, 3]);
}

#[test]
fn r02_a_request_over_a_genesis_limit_is_refused_before_it_is_sent() {
    let mut session = session(4);
    let mut refusal = |operations| match session.submit(ms(0), WALL, operations) {
        Err(SubmitError::Refused(refusal)) => refusal,
        other => panic!("{other:?}"),
    };
    let limit = "the number of operations in a request".to_owned();
    assert_eq!(refusal(vec![Blob::default(); 3]), RequestRefusal::TooLarge { limit, maximum: 2 });
    let limit = "the request's size in bytes".to_owned();
    assert_eq!(refusal(vec![Blob::from(vec![0; 1024])]), RequestRefusal::TooLarge { limit, maximum: 1024 });
    assert_eq!(refusal(vec![]), RequestRefusal::Malformed);
    assert_eq!((session.in_flight(), receivers(&mut session)), (0, vec![]));
    assert_eq!(submit(&mut session, ms(0)).timestamp, Timestamp(WALL), "no timestamp was spent");
}

#[test]
fn r19_busy_is_never_final_and_pauses_only_its_sender() {
    let (mut session, request) = with_request(4);
    let timer = session.poll_timeout().unwrap();
    let busy = |retry_after_ms| RequestRefusal::Busy { retry_after_ms };
    for from in [0, 1, 2, 3] {
        assert_eq!(receive_refusal(&mut session, ms(10), from, &request, busy(100)), None);
    }
    assert_eq!(receivers(&mut session), [0; 0], "Busy does not send to all");
    assert_eq!(session.poll_timeout(), Some(ms(110)));
    session.handle_timeout(ms(109));
    assert_eq!(receivers(&mut session), [0; 0]);
    session.handle_timeout(ms(110));
    assert_eq!(receivers(&mut session), [0, 1, 2, 3], "each replica is retried after its pause");

    assert_eq!(receive_refusal(&mut session, ms(110), 0, &request, busy(u64::MAX)), None);
    assert_eq!(session.poll_timeout(), Some(timer), "a huge pause does not delay the broadcast");
    session.handle_timeout(timer);
    assert_eq!(receivers(&mut session), [1, 2, 3]);
    session.handle_timeout(ms(4109));
    assert_eq!(receivers(&mut session), [1, 2, 3]);
    session.handle_timeout(ms(4110));
    assert_eq!(receivers(&mut session), [0], "the maximum pause is 4 s");

    assert_eq!(receive_refusal(&mut session, ms(5000), 0, &request, busy(0)), None);
    session.handle_timeout(ms(5019));
    assert_eq!(receivers(&mut session), [0; 0]);
    session.handle_timeout(ms(5020));
    assert_eq!(receivers(&mut session), [0], "the minimum pause is 20 ms");
    assert_eq!(session.in_flight(), 1);
}

#[test]
fn r19_busy_cannot_trigger_a_retry_before_a_large_request_has_arrived() {
    let mut session = session(4);
    allow_large_requests(&mut session);
    session.submit(ms(0), WALL, vec![Blob::from(vec![0; 1 << 20])]).unwrap();
    let request = sent(&mut session).remove(0).1;
    assert_eq!(receive_refusal(&mut session, ms(0), 0, &request, RequestRefusal::Busy { retry_after_ms: 0 }), None);
    session.handle_timeout(ms(500));
    assert_eq!(receivers(&mut session), [0; 0]);
    session.handle_timeout(ms(501));
    assert_eq!(receivers(&mut session), [0]);
}

#[test]
fn r02_pipelined_requests_complete_in_any_order() {
    let mut session = session(4);
    let [first, second, third] = [0, 1, 2].map(|_| submit(&mut session, ms(0)));
    let [one, two, three] = [&first, &second, &third].map(|request| reply(&session, request, 0, b"done"));
    session.handle_message(ms(1), ReplicaId(2), ReplicaMessage::Replies(vec![three.clone(), one.clone(), two.clone()]));
    assert_eq!(session.poll_completed(), None);
    session.handle_message(ms(2), ReplicaId(1), ReplicaMessage::Replies(vec![three, two.clone()]));
    let ends: Vec<_> = std::iter::from_fn(|| session.poll_completed()).collect();
    assert_eq!(ends, [accepted(&third, b"done"), accepted(&second, b"done")]);
    assert_eq!(receive(&mut session, 0, two), None, "a late reply completes nothing again");
    assert_eq!(receive(&mut session, 0, one), Some(accepted(&first, b"done")));
}

#[test]
fn r02_a_resubmitted_request_goes_to_all_with_its_old_timestamp() {
    let (mut session, request) = with_request(4);
    assert_eq!(session.resubmit(ms(0), request.clone()), Err(SubmitError::AlreadyInFlight(request.timestamp)));
    session.abandon(request.client, request.timestamp);
    let correct = reply(&session, &request, 0, b"correct");
    assert_eq!(receive(&mut session, 0, correct.clone()), None);
    assert_eq!(receive(&mut session, 1, correct.clone()), None, "abandoned");

    let again = session.sign(request.timestamp, vec![Blob::from(&b"put"[..])]).unwrap();
    assert_eq!(again, request);
    session.resubmit(ms(0), again).unwrap();
    assert_eq!(sent(&mut session), [0, 1, 2, 3].map(|replica| (replica, request.clone())));
    assert_eq!(receive(&mut session, 0, correct.clone()), None);
    assert_eq!(receive(&mut session, 1, correct), Some(accepted(&request, b"correct")));
}

#[test]
fn a_request_of_another_client_gets_its_refusal() {
    let mut session = session(4);
    let operations = Blobs::new(&[b"put"]);
    let body = Request { client: ClientId(key(100)), timestamp: Timestamp(u64::MAX), operations };
    let request = sign_request(body, session.authenticator.domain(), &secret(100));
    session.resubmit(ms(0), request.clone()).unwrap();
    assert_eq!(receivers(&mut session), [0, 1, 2, 3]);
    assert_eq!(receive_refusal(&mut session, ms(0), 0, &request, RequestRefusal::UnknownClient), None);
    let end = receive_refusal(&mut session, ms(0), 1, &request, RequestRefusal::UnknownClient);
    assert_eq!(end, Some(refused(&request, RequestRefusal::UnknownClient)));
    assert_eq!(submit(&mut session, ms(0)).timestamp, Timestamp(WALL), "its timestamps are not ours");
}

#[test]
fn a_new_connection_gets_the_requests_addressed_to_its_replica() {
    let (mut session, request) = with_request(4);
    session.handle_connected(ReplicaId(1));
    assert_eq!(receivers(&mut session), [0; 0]);
    session.handle_connected(ReplicaId(0));
    assert_eq!(sent(&mut session), [(0, request)]);
    session.handle_timeout(ms(300));
    assert_eq!(receivers(&mut session), [0, 1, 2, 3]);
    session.handle_connected(ReplicaId(1));
    assert_eq!(receivers(&mut session), [1]);
}
