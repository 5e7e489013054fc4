//! Tests of the state from which a cluster starts (R40).

use super::cluster::Cluster;
use super::fixture::{client, genesis};
use pbft_crypto::Digest;
use pbft_message::{SequenceNumber, codec};
use pbft_protocol::service::{Context, Service};
use pbft_services::kv::program::{Changes, StatePage};

fn page(key: &str, next: Option<&StatePage>) -> StatePage {
    let changes: Changes = vec![(key.as_bytes().into(), Some(b"1".as_slice().into()))];
    StatePage { entries: codec::encode(&changes).into(), next: next.map(StatePage::digest) }
}

/// Returns the page that the cluster lacks afterwards.
fn offer(cluster: &mut Cluster, page: &StatePage) -> Option<Digest> {
    let context = Context { client: client(), time: 0, sequence: SequenceNumber(1), max_result_bytes: 4096 };
    let results = Vec::from_iter(cluster.services.iter_mut().map(|service| service.execute(&context, &page.encode())));
    codec::decode(&results[0]).unwrap()
}

#[test]
fn r40_a_cluster_takes_only_the_pages_that_its_genesis_names_in_order_and_no_call_before_the_last() {
    let last = page("b", None);
    let first = page("a", Some(&last));
    let mut genesis = genesis(4);
    genesis.service.first_state = Some(first.digest());
    let mut cluster = Cluster::with(&genesis, |_| {});
    for wrong in [&last, &page("a", None), &page("x", Some(&last))] {
        assert_eq!(offer(&mut cluster, wrong), Some(first.digest()));
    }
    assert_eq!([offer(&mut cluster, &first), offer(&mut cluster, &first)], [Some(last.digest()); 2]);
    cluster.restore(1);
    assert_eq!(cluster.call(&["set c 1"]), ["!the cluster lacks its first state: run pbft service load"]);
    assert_eq!(offer(&mut cluster, &last), None);
    assert_eq!(cluster.call(&["remove a"]), ["ok"]);
    assert_eq!((offer(&mut cluster, &first), cluster.entries()), (None, vec!["b=1".to_owned()]));
}
