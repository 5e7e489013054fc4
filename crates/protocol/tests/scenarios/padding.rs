//! Tests of when an idle primary pads the log to the next checkpoint (R9).

use crate::cluster::Cluster;
use pbft_message::Parameters;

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
