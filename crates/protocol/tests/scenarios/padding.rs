//! Tests of when an idle primary pads the log to the next checkpoint (R9).

use crate::cluster::Cluster;
use pbft_message::{Message, Parameters, SequenceNumber};
use std::time::Duration;

/// A cluster with the default checkpoint interval of 64.
fn cluster() -> Cluster {
    Cluster::with(4, Parameters::default())
}

fn is_stable(cluster: &Cluster) -> bool {
    (0..4).map(|id| cluster.replica(id)).all(|replica| replica.executed() == replica.low_watermark())
}

#[test]
fn r09_a_steady_trickle_of_requests_is_padded_only_once() {
    for pause in [600, 1_000, 3_000, 7_000] {
        let mut cluster = cluster();
        cluster.submit_spaced(11, pause, "");
        assert_eq!(cluster.replica(1).executed().0, 64 + 10, "one request every {pause} ms");
        cluster.run_until(8_100 - pause, is_stable);
    }
}

#[test]
fn r09_an_uneven_trickle_is_not_padded_once_its_longest_pause_is_known() {
    let mut cluster = cluster();
    for pause in [2_000, 100, 10, 900, 2_500, 300, 50, 1_500, 10, 10, 3_000, 10] {
        cluster.submit_spaced(1, pause, "");
    }
    assert_eq!(cluster.replica(1).executed().0, 64 + 11);
}

#[test]
fn r09_a_client_that_waits_for_a_checkpoint_gets_it_after_the_configured_idle_time() {
    let mut cluster = cluster();
    cluster.submit_spaced(3, 3_000, "");
    for _ in 0..3 {
        cluster.submit_batches(1);
        cluster.request_checkpoint();
        cluster.run(480);
        assert!(!is_stable(&cluster));
        cluster.run_until(30, is_stable);
    }
    let before = cluster.replica(1).executed().0;
    cluster.submit_spaced(5, 1_000, "");
    assert_eq!(cluster.replica(1).executed().0, before + 5, "the request applies only once");
}

#[test]
fn r09_padding_is_prompt_again_after_a_long_pause_or_a_busy_period() {
    for (pause, batches) in [(8_000, 1), (0, 100)] {
        let mut cluster = cluster();
        cluster.submit_spaced(3, 1_000, "");
        cluster.run(pause);
        cluster.submit_batches(batches);
        assert!(!is_stable(&cluster));
        cluster.run_until(550, is_stable);
    }
}

/// A cluster whose padding takes four bursts, with one request executed.
fn cluster_with_long_interval() -> Cluster {
    let mut cluster = Cluster::with(4, Parameters { checkpoint_interval: 256, log_window: 512, ..Parameters::default() });
    cluster.submit_batches(1);
    cluster
}

fn proposals(cluster: &Cluster) -> usize {
    cluster.count_sent(|_, to, message| to == 1 && matches!(message, Message::PrePrepare { .. }))
}

#[test]
fn r09_a_request_waits_for_only_one_burst_of_padding_and_ends_it() {
    let mut cluster = cluster_with_long_interval();
    cluster.run_until(600, |cluster| proposals(cluster) > 1);
    cluster.submit_batches(1);
    cluster.run(100);
    assert_eq!((cluster.requests_executed(1), cluster.replica(1).executed().0), (2, 1 + 64 + 1));
    cluster.run_until(1_000, is_stable);
    cluster.run(1_000);
    assert_eq!((cluster.replica(1).executed().0, cluster.views()), (256, vec![0; 4]));
}

#[test]
fn r22_requests_are_ordered_between_the_bursts_that_end_an_epoch() {
    let mut cluster = cluster_with_long_interval();
    for id in 0..4 {
        cluster.with_replica(id, |replica, now| replica.handle_end_of_epoch(now, SequenceNumber(256)));
    }
    assert_eq!(proposals(&cluster), 1 + 64);
    cluster.submit(0, "late").unwrap();
    cluster.run(100);
    assert_eq!((cluster.requests_executed(1), cluster.replica(1).executed().0), (2, 256));
}

#[test]
fn r09_a_client_waits_only_a_second_for_a_checkpoint_however_long_the_idle_time_is() {
    let mut cluster = cluster();
    cluster.config.timing.idle_checkpoint = Duration::from_secs(3600);
    cluster.reboot(1);
    cluster.run(1_500);
    cluster.hand_over(0);
    cluster.run_until(1_000, |cluster| cluster.entered(0..4, 1));
    cluster.submit(1, "only").unwrap();
    cluster.run(2_000);
    assert!(!is_stable(&cluster));
    cluster.request_checkpoint();
    cluster.run_until(50, is_stable);
}
