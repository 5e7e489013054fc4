//! Tests of the idempotency keys in the replicated state (R40).

use super::cluster::Cluster;
use super::fixture::{client, key, shown};
use super::rounds::history;
use pbft_crypto::Digest;
use pbft_services::kv::program::{GatewayAnswer, GatewayCall, IdempotencyKey};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

fn keyed(key: &str, operation: &str) -> Vec<u8> {
    let key = Some(IdempotencyKey { id: Digest::of("test", &[key.as_bytes()]), origin: None });
    GatewayCall { login: None, key, operation }.encode()
}

fn answers(answers: &[GatewayAnswer<'_>]) -> Vec<String> {
    shown(&Vec::from_iter(answers.iter().map(GatewayAnswer::encode)))
}

#[test]
fn r40_a_key_runs_once_in_one_request_in_the_queue_and_after_a_restart() {
    let mut cluster = Cluster::new();
    let call = [keyed("k", "set a 1")];
    let twice = [call[0].clone(), call[0].clone(), keyed("k", "set a 2")];
    let requests = cluster.send_all(&[(client(), &twice[..]), (client(), &call)]);
    let settled = GatewayAnswer::Settled(2, b"ok");
    assert_eq!(cluster.wait(requests[0]), answers(&[settled, settled, GatewayAnswer::KeyReused]));
    assert_eq!(cluster.wait(requests[1]), answers(&[GatewayAnswer::KeyInUse]));
    cluster.restore(1);
    assert_eq!((cluster.call(&call), history(&mut cluster, "a").len()), (answers(&[settled]), 1));

    let of_another_caller = cluster.send(key(2), &call);
    assert_eq!(cluster.wait(of_another_caller), answers(&[GatewayAnswer::Settled(3, b"ok")]));
}

#[test]
fn r40_a_key_is_remembered_for_a_day() {
    let mut cluster = Cluster::new();
    let call = [keyed("k", "set a 1")];
    for (pause, number) in [(HOUR, 3), (23 * HOUR, 3), (2 * HOUR, 6)] {
        cluster.idle(pause);
        // Keys are forgotten when a round ends.
        cluster.call(&["time"]);
        assert_eq!(cluster.call(&call), answers(&[GatewayAnswer::Settled(number, b"ok")]));
    }
}

#[test]
fn r40_a_result_that_does_not_fit_beside_others_gets_no_number_and_leaves_its_key_unused() {
    let mut cluster = Cluster::new();
    let calls = ["a", "b"].map(|key| keyed(key, "fill 40000"));
    let settled = |number| answers(&[GatewayAnswer::Settled(number, &[b'x'; 40_000])]);
    let first_only = [settled(2), vec!["!the result is too large".to_owned()]].concat();
    assert_eq!(
        [cluster.call(&calls), cluster.call(&calls[1..]), cluster.call(&calls)],
        [first_only.clone(), settled(3), first_only]
    );
}
