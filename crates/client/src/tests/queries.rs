//! Queries, which are not ordered: each replica answers from its own state.

use super::cluster::{Cluster, LONG};
use crate::ClientError;
use pbft_crypto::Digest;
use pbft_message::{
    Blobs, ClientMessage, Condition, Outcome, ReplicaId, ReplicaMessage, ReplicaReport, RequestState, SequenceNumber, TimeoutCause,
    TimeoutReport, Timestamp, View, codec,
};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::time::timeout;

fn executed(result: &[u8]) -> RequestState {
    RequestState::Executed {
        sequence: SequenceNumber(7),
        request: Digest::from_bytes([1; 32]),
        outcome: Outcome::Executed(Blobs::new(&[result])),
    }
}

fn report(replica: u32) -> ReplicaReport {
    ReplicaReport {
        replica: ReplicaId(replica),
        pid: 1,
        version: "test".into(),
        view: View(2),
        active: true,
        learner: false,
        alarm: None,
        executed: SequenceNumber(7),
        stable_checkpoint: SequenceNumber(0),
        state_root: Digest::from_bytes([0; 32]),
        peers_up: vec![],
        view_changes: 2,
        requests_executed: 7,
        evidence: 0,
        disk_full: false,
        refused: vec![],
        condition: Condition::default(),
    }
}

/// Calls `request_state` while `respond(cluster, replica, query)` handles each query that arrives, including retries.
async fn request_state(respond: impl Fn(&Cluster, u32, u64)) -> Result<RequestState, ClientError> {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let mut state = pin!(timeout(LONG, client.request_state(client.id(), Timestamp(5), LONG * 100)));
    loop {
        let (at, message) = tokio::select! {
            state = &mut state => return state.expect("the query ends before its timeout"),
            received = cluster.message() => received,
        };
        let ClientMessage::RequestStatus { query, timestamp: Timestamp(5), .. } = message else { panic!("{message:?}") };
        respond(&cluster, at, query);
    }
}

#[tokio::test]
async fn the_state_of_a_request_needs_a_weak_quorum_of_matching_answers() {
    let state = request_state(|cluster, at, query| {
        let states = match at {
            0 => vec![executed(b"lie"); 3],
            1 => vec![RequestState::NotExecuted],
            _ => vec![executed(b"truth")],
        };
        states.into_iter().for_each(|state| cluster.send(at, &ReplicaMessage::RequestStatus { query, state }));
    });
    assert_eq!(state.await.unwrap(), executed(b"truth"));
}

#[tokio::test]
async fn a_dropped_query_is_retried_and_late_answers_to_it_are_ignored() {
    let first_query = OnceCell::new();
    let state = request_state(|cluster, at, query| {
        let dropped = *first_query.get_or_init(|| query);
        if query != dropped {
            cluster.send(at, &ReplicaMessage::RequestStatus { query: dropped, state: RequestState::NotExecuted });
            cluster.send(at, &ReplicaMessage::RequestStatus { query, state: executed(b"found") });
        }
    });
    assert_eq!(state.await.unwrap(), executed(b"found"));
}

#[tokio::test]
async fn replicas_that_all_disagree_give_no_state() {
    let states = [executed(b"lie"), executed(b"truth"), RequestState::NotExecuted, RequestState::TooOld];
    let state = request_state(|cluster, at, query| {
        cluster.send(at, &ReplicaMessage::RequestStatus { query, state: states[at as usize].clone() });
    });
    assert!(matches!(state.await, Err(ClientError::NoAgreement)));
}

#[tokio::test]
async fn reports_are_attributed_by_connection_and_silent_replicas_have_none() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 3], 256).await;
    // Replica 1 is silent, so each call lasts its full timeout. Double the timeout until the other two answer within it.
    let mut time = Duration::from_millis(500);
    let reports = loop {
        let respond = async {
            for _ in 0..3 {
                let (at, message) = cluster.query().await;
                let ClientMessage::Report { query } = message else { panic!("{message:?}") };
                if at != 1 {
                    cluster.send(at, &ReplicaMessage::Report { query: query + 100, report: Box::new(report(9)) });
                    // Replica 3 claims to be replica 0.
                    cluster.send(at, &ReplicaMessage::Report { query, report: Box::new(report(0)) });
                }
            }
        };
        let (reports, ()) = tokio::join!(client.reports(time), respond);
        if reports.iter().filter(|(_, report)| report.is_some()).count() >= 2 || time > LONG {
            break reports;
        }
        time *= 2;
    };
    let expected = [(0, Some(report(0))), (1, None), (2, None), (3, Some(report(3)))];
    assert_eq!(reports, expected.map(|(replica, report)| (ReplicaId(replica), report)));
}

#[tokio::test]
async fn evidence_is_collected_from_all_replicas() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let pending = tokio::spawn(async move { client.evidence(LONG).await });
    for _ in 0..4 {
        let (at, message) = cluster.query().await;
        let ClientMessage::Evidence { query } = message else { panic!("{message:?}") };
        cluster.send(at, &ReplicaMessage::Evidence { query, evidence: vec![] });
    }
    let expected: Vec<_> = (0..4).map(|replica| (ReplicaId(replica), vec![])).collect();
    assert_eq!(pending.await.unwrap(), expected);
}

#[tokio::test]
async fn prompt_reports_wait_for_a_slow_quorum_but_not_for_a_silent_replica() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let pending = tokio::spawn(async move { client.prompt_reports(LONG * 100).await });
    let mut queries = Vec::new();
    for _ in 0..4 {
        queries.push(cluster.query().await);
    }
    // Longer than the minimum grace.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    for (at, message) in queries.into_iter().filter(|(at, _)| *at != 3) {
        let ClientMessage::Report { query } = message else { panic!("{message:?}") };
        cluster.send(at, &ReplicaMessage::Report { query, report: Box::new(report(at)) });
    }
    let expected: Vec<_> = (0..4).map(|id| (ReplicaId(id), (id != 3).then(|| report(id)))).collect();
    assert_eq!(timeout(LONG, pending).await.unwrap().unwrap(), expected);
}

#[tokio::test]
async fn timeout_reports_omit_the_empty_answer_of_a_starting_replica() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let pending = tokio::spawn(async move { client.timeout_reports(LONG).await });
    let raised = TimeoutReport {
        timeout: 800,
        base_timeout: 500,
        max_timeout: 4_000,
        sync_time: 0,
        causes: vec![TimeoutCause::SlowDisk(200)],
    };
    let mut queries = Vec::new();
    for _ in 0..4 {
        queries.push(cluster.query().await);
    }
    for (at, message) in queries {
        let ClientMessage::Timeout { query } = message else { panic!("{message:?}") };
        let answer = match at {
            2 => ReplicaMessage::Timeout { query, report: raised.clone() },
            _ => ReplicaMessage::Timeout { query, report: TimeoutReport::default() },
        };
        cluster.send(at, &answer);
    }
    assert_eq!(Vec::from_iter(pending.await.unwrap()), [(ReplicaId(2), raised)]);
}

#[tokio::test]
async fn r19_queries_that_replicas_drop_are_repeated() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2, 3], 256).await;
    let mut calls = pin!(async { tokio::join!(client.reports(LONG), client.evidence(LONG), client.confirm_chain(LONG)) });
    let mut dropped = BTreeSet::new();
    let began = Instant::now();
    let (reports, evidence, is_confirmed) = loop {
        let (at, message) = tokio::select! {
            results = &mut calls => break results,
            received = cluster.message() => received,
        };
        let is_first_copy = dropped.insert((at, codec::encode(&message)));
        match message {
            _ if is_first_copy => {}
            ClientMessage::Evidence { query } => {
                assert!(began.elapsed() >= Duration::from_secs(3), "large evidence would be sent twice");
                cluster.send(at, &ReplicaMessage::Evidence { query, evidence: vec![] });
            }
            ClientMessage::HandOffs { query, .. } => cluster.send(at, &ReplicaMessage::HandOffs { query, hand_offs: vec![] }),
            ClientMessage::Report { query } => cluster.send(at, &ReplicaMessage::Report { query, report: Box::new(report(at)) }),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(reports, Vec::from_iter((0..4).map(|id| (ReplicaId(id), Some(report(id))))));
    assert_eq!(evidence, Vec::from_iter((0..4).map(|id| (ReplicaId(id), vec![]))));
    assert!(is_confirmed);
}
