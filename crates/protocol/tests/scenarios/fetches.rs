//! Tests the client's rules for fetches (R34).

use crate::cluster::Cluster;
use pbft_message::{FetchAnswer, ReplicaId};
use pbft_protocol::session::{FetchSources, FetchTally, Fetched};
use std::time::Duration;

fn page(text: &str) -> FetchAnswer {
    FetchAnswer::Page(text.as_bytes().into())
}

#[test]
fn r34_a_page_needs_its_bytes_and_two_replicas_of_four() {
    let genesis = Cluster::new(4).genesis;
    let digest = || FetchAnswer::Digest(FetchAnswer::digest_of(b"true"));
    for lie in [page("false"), digest(), FetchAnswer::Declined] {
        let mut tally = FetchTally::new(&genesis);
        for (from, answer) in [(0, lie.clone()), (0, lie), (1, digest())] {
            assert_eq!(tally.add(ReplicaId(from), answer), None);
        }
        let Some(Fetched::Page { page, vouchers }) = tally.add(ReplicaId(3), page("true")) else { panic!("no page") };
        assert_eq!((&*page, vouchers[0]), (&b"true"[..], ReplicaId(3)));
    }
    let mut tally = FetchTally::new(&genesis);
    assert_eq!([0, 1].map(|from| tally.add(ReplicaId(from), FetchAnswer::Declined)), [None, Some(Fetched::Declined)]);
}

#[test]
fn r34_a_late_source_loses_its_place_and_cannot_raise_the_usual_time() {
    let genesis = Cluster::new(4).genesis;
    let mut sources = FetchSources::new(ReplicaId(2));
    let mut fetch = |vouchers: [u32; 2], millis| {
        let plan = sources.plan(&genesis);
        sources.record(&plan, vouchers.map(ReplicaId).to_vec(), Duration::from_millis(millis));
        (plan.source.0, plan.patience.as_millis())
    };
    assert_eq!(fetch([3, 0], 180), (2, 100));
    assert_eq!(fetch([2, 0], 80), (3, 0));
    assert_eq!(fetch([3, 0], 159), (3, 160));
    assert_eq!(fetch([3, 0], 159), (3, 160));
}

#[test]
fn r34_a_source_that_is_slow_but_never_late_loses_its_place_at_the_next_measurement() {
    let genesis = Cluster::new(4).genesis;
    let mut sources = FetchSources::new(ReplicaId(2));
    let mut slow = 0;
    for _ in 0..100 {
        let plan = sources.plan(&genesis);
        let is_slow = plan.source == ReplicaId(2) && !plan.patience.is_zero();
        let (source, millis) = if is_slow { (2, 95) } else { (1, 5) };
        sources.record(&plan, vec![ReplicaId(source), ReplicaId(0)], Duration::from_millis(millis));
        slow += u32::from(is_slow);
    }
    assert_eq!(slow, 16);
}
