//! Tests of when the primary proposes a batch and how many requests it includes.

use crate::cluster::{Cluster, MS, key};
use pbft_message::*;
use pbft_protocol::agreement::*;

fn last_proposed(cluster: &Cluster) -> Option<SequenceNumber> {
    let proposals = cluster.sent.iter().filter_map(|(_, _, message)| match message {
        Message::PrePrepare { header, .. } => Some(header.sequence),
        _ => None,
    });
    proposals.max()
}

fn submit(cluster: &mut Cluster, count: usize) {
    for number in 0..count {
        cluster.submit(0, &format!("{number}")).unwrap();
    }
}

/// A cluster whose third batch, of 128 requests, has just been proposed. The batch limit is 130.
fn with_a_large_batch_in_flight() -> Cluster {
    let mut cluster =
        Cluster::with_limits(4, Parameters::default(), Limits { batch_requests: 130, pipeline: 2, ..Limits::default() });
    submit(&mut cluster, 130);
    cluster.run_until(50, |cluster| cluster.requests_executed(0) == 2);
    assert_eq!(last_proposed(&cluster), Some(SequenceNumber(3)));
    cluster
}

#[test]
fn requests_that_come_while_batches_are_in_flight_share_a_batch() {
    let mut cluster = Cluster::new(4);
    submit(&mut cluster, 50);
    cluster.run(50);
    assert!(cluster.all_executed(50));
    assert_eq!(cluster.replica(0).executed(), SequenceNumber(3), "two lone requests, then one batch of all the others");
}

#[test]
fn r19_large_batches_fill_the_pipeline_and_go_no_further() {
    let limits = Limits { batch_requests: 8, pipeline: 4, ..Limits::default() };
    let mut cluster = Cluster::with_limits(4, Parameters::default(), limits);
    submit(&mut cluster, 50);
    assert_eq!(last_proposed(&cluster), Some(SequenceNumber(4)), "two lone requests, a quarter of a batch, and a full one");
    cluster.run(50);
    assert!(cluster.all_executed(50));
    assert_eq!(cluster.replica(0).executed(), SequenceNumber(9), "five batches more for the other 38");
}

#[test]
fn requests_accumulate_until_a_large_batch_in_flight_commits() {
    let mut cluster = with_a_large_batch_in_flight();
    submit(&mut cluster, 10);
    assert_eq!(last_proposed(&cluster), Some(SequenceNumber(3)));
    cluster.run_until(11, |cluster| cluster.requests_executed(0) == 130);
    assert_eq!(last_proposed(&cluster), Some(SequenceNumber(4)));
}

#[test]
fn a_full_batch_is_proposed_at_once() {
    let mut cluster = with_a_large_batch_in_flight();
    submit(&mut cluster, 129);
    assert_eq!(last_proposed(&cluster), Some(SequenceNumber(3)));
    submit(&mut cluster, 1);
    assert_eq!(last_proposed(&cluster), Some(SequenceNumber(4)));
}

#[test]
fn the_batching_delay_is_bounded_on_a_slow_network() {
    let mut cluster = with_a_large_batch_in_flight();
    cluster.delay = Box::new(|_, _, _| MS * 200);
    // The primary waits for at most a fifth of the timeout, scaled by 128/130: about 98 ms.
    for (milliseconds, last) in [(96, 3), (3, 4)] {
        cluster.run(milliseconds);
        submit(&mut cluster, 1);
        assert_eq!(last_proposed(&cluster), Some(SequenceNumber(last)));
    }
}

#[test]
fn requests_also_accumulate_behind_the_batch_after_a_large_one() {
    let mut cluster = with_a_large_batch_in_flight();
    cluster.run_until(11, |cluster| cluster.requests_executed(0) == 130);
    submit(&mut cluster, 10);
    assert_eq!(last_proposed(&cluster), Some(SequenceNumber(4)), "the first request is proposed at once and the rest wait");
    cluster.run(50);
    assert!(cluster.all_executed(140));
}

#[test]
fn a_larger_cluster_accumulates_requests_behind_smaller_batches() {
    for (replicas, last) in [(4, 4), (7, 3)] {
        let mut cluster = Cluster::with_limits(replicas, Parameters::default(), Limits::default());
        submit(&mut cluster, 50);
        cluster.run_until(50, |cluster| cluster.requests_executed(0) == 2);
        submit(&mut cluster, 1);
        assert_eq!(last_proposed(&cluster), Some(SequenceNumber(last)), "{replicas} replicas, 48 requests in flight");
    }
}

#[test]
fn r40_a_report_waits_for_the_one_that_completes_it_but_only_for_three_milliseconds() {
    let proposed_after = |reporters: &[u64], milliseconds| {
        let mut cluster = Cluster::new(4).with_program();
        for reporter in reporters {
            let report = cluster.request_signed_by(key(*reporter), 1, &["report"]);
            cluster.send_request(0, &report).unwrap();
        }
        cluster.run(milliseconds);
        last_proposed(&cluster).map_or(0, |sequence| sequence.0)
    };
    assert_eq!([proposed_after(&[1], 2), proposed_after(&[1], 4), proposed_after(&[1, 2], 0)], [0, 1, 1]);
}
