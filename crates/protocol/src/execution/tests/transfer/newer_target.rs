//! Tests of switching a state transfer to a newer target, and of reusing chunks that are already present.

use super::*;

#[test]
fn r14_a_new_target_keeps_the_fetched_chunks() {
    let mut source = Fixture::new();
    let large = "x".repeat(700_000);
    for key in ["a", "b", "c"] {
        source.run(&[&format!("append {key} {large}")]);
    }
    let first = source.reach_stable();
    let mut fetcher = Fetcher::of(&first, 3);
    fetcher.step(&mut source.executor); // the outline
    fetcher.step(&mut source.executor); // the chunks, one of them in part
    source.run(&["append c y"]);
    let second = source.reach_stable();
    fetcher.transfer.retarget(second.clone());
    fetcher.transfer.retarget(first);
    assert_eq!(fetcher.transfer.target(), &second, "an older target is ignored");
    let installed = fetcher.run(&mut source.executor, honest);
    assert_eq!(installed.state().digest(), second.digest);
    let fetched: Vec<_> = fetcher.fetched.iter().filter(|(part, _)| *part == StatePart::Service).map(|(_, index)| *index).collect();
    let count = |chunk| fetched.iter().filter(|index| **index == chunk).count();
    assert_eq!(count(chunk_of("a")), 1, "{fetched:?}");
    assert_eq!((count(chunk_of("b")), count(chunk_of("c"))), (2, 2), "one was partial, one changed: {fetched:?}");
    let target = install(installed);
    assert_eq!(target.executor.local().state, source.executor.local().state);
}

#[test]
fn r14_chunks_needed_only_for_the_old_target_are_not_fetched() {
    let mut source = Fixture::new();
    source.run(&["set a 1", "set b 1"]);
    source.reach_stable();
    let local = source.executor.local();
    source.run(&["set a 2"]);
    let first = source.reach_stable();
    source.run(&["set a 1", "set b 2"]);
    let second = source.reach_stable();
    let mut fetcher = Fetcher::new(Transfer::new(first, peers(1), local, BTreeSet::new()));
    fetcher.step(&mut source.executor); // the outline
    fetcher.transfer.retarget(second);
    fetcher.run(&mut source.executor, honest);
    fetcher.fetched.retain(|(part, _)| *part == StatePart::Service);
    assert_eq!((fetcher.fetched, fetcher.poisons), (vec![(StatePart::Service, chunk_of("b"))], vec![]));
}

#[test]
fn r14_a_silent_peers_share_of_the_old_target_is_dropped() {
    let (mut source, first) = source();
    let mut fetcher = Fetcher::of(&first, 3);
    fetcher.step(&mut source.executor);
    let requests = fetcher.requests();
    assert_eq!(requests.len(), 3, "all are asked for chunks");
    let dead = requests[0].0;
    let all: Vec<String> = ('a'..='z').map(|key| format!("append {key} newer")).collect();
    source.run(&all.iter().map(String::as_str).collect::<Vec<_>>());
    let newer = source.reach_stable();
    fetcher.transfer.retarget(newer.clone());
    fetcher.answer(&mut source.executor, &requests[1..]);
    fetcher.step(&mut source.executor); // the outline
    fetcher.now += Duration::from_secs(5); // longer than the dead peer's timeout
    let installed = fetcher.run(&mut source.executor, |peer, reply| (peer != dead).then_some(reply));
    assert_eq!((installed.certificate(), fetcher.poisons), (&newer, vec![]));
}

#[test]
fn r14_a_state_equal_to_the_local_one_needs_no_chunks() {
    let (mut source, certificate) = source();
    let local = source.executor.local();
    let mut fetcher = Fetcher::new(Transfer::new(certificate, peers(1), local, BTreeSet::new()));
    fetcher.run(&mut source.executor, honest);
    assert_eq!(fetcher.fetched, []);
}

#[test]
fn r14_a_dead_peer_does_not_stall_a_transfer_whose_target_moves() {
    let (mut source, first) = source();
    let mut fetcher = Fetcher::of(&first, 3);
    let (dead, _) = fetcher.requests()[0];
    for _ in 0..3 {
        source.run(&["append c y"]);
        fetcher.transfer.retarget(source.reach_stable());
        let requests = fetcher.requests();
        assert!(requests.iter().all(|(peer, _)| *peer != dead) && requests.len() == 1, "{requests:?}");
        fetcher.answer(&mut source.executor, &requests);
    }
    fetcher.now += Duration::from_secs(1);
    let installed = fetcher.run(&mut source.executor, |peer, reply| (peer != dead).then_some(reply));
    install(installed);
}
