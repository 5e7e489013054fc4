//! Tests that the size of a reply follows the link.

use super::*;

#[test]
fn r14_a_distant_peer_sends_longer_replies_unless_its_link_is_narrow() {
    let mut source = Fixture::new();
    for _ in 0..3 {
        source.run(&[&format!("append a {}", "x".repeat(2_000_000))]);
    }
    let certificate = source.reach_stable();
    let pieces = [1, 150, 600].map(|millis| {
        let mut fetcher = Fetcher::of(&certificate, 1);
        while !fetcher.transfer.is_complete() {
            let requests = fetcher.requests();
            fetcher.now += Duration::from_millis(millis);
            fetcher.answer(&mut source.executor, &requests);
        }
        fetcher.fetched.iter().filter(|chunk| **chunk == (StatePart::Service, chunk_of("a"))).count()
    });
    assert_eq!(pieces, [6, 3, 6]);
}
