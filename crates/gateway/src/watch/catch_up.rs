//! Fetches the events that lagging watchers cannot find in memory. Watchers that wait at the same time share their round trips.
//!
//! A long catch-up keeps its feed from one page to the next, so the replicas work ahead while the streams send.

use super::registry::Obstacle;
use super::segment::Segment;
use super::state::{Lagging, Page, State};
use crate::errors::to_status;
use crate::limits::CATCH_UP_BYTES;
use crate::metrics::Metrics;
use crate::mutex::lock;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use pbft_kv::{Error, Feed, Store, Update};
use pbft_services::kv::{RightsVersion, Selection, StoreError, Wait};
use std::collections::VecDeque;
use std::sync::Mutex;

type Group = Vec<Lagging>;

/// A feed, and the keys and rights for which it asks.
struct Source {
    selection: Selection,
    rights: RightsVersion,
    feed: Feed,
}

struct Outcome {
    group: Group,
    fetched: Result<Page, Obstacle>,
    /// The source, if the group will need its next events.
    unfinished: Option<Source>,
}

pub async fn serve(store: &Store, state: &Mutex<State>, metrics: &Metrics) {
    let wake = lock(state).catch_up_wake.clone();
    let max_running = lock(state).budgets.catch_ups;
    let mut left_over: VecDeque<Group> = VecDeque::new();
    let mut running = FuturesUnordered::new();
    // The newest comes first. Each holds the pages that it has fetched ahead, and so counts as a catch-up.
    let mut paused: VecDeque<Source> = VecDeque::new();
    let mut is_turn_of_new = true;
    loop {
        while running.len() < max_running {
            let mut state = lock(state);
            is_turn_of_new = !state.lagging.is_empty() && (!is_turn_of_new || left_over.is_empty());
            let next = if is_turn_of_new { Some(std::mem::take(&mut state.lagging)) } else { left_over.pop_front() };
            let Some(mut group) = next else { break };
            group.retain(|lagging| state.is_waiting(lagging));
            let end = state.ring.end();
            drop(state);
            if let Some(source) = source_for(store, &mut group, &mut paused) {
                running.push(fetch_for(group, source, end));
                paused.truncate(max_running.saturating_sub(running.len()));
            }
        }
        tokio::select! {
            () = wake.notified() => {}
            Some(Outcome { group, fetched, unfinished }) = running.next() => {
                metrics.catch_up_pages.inc_by(fetched.is_ok().into());
                if let Some(source) = unfinished {
                    paused.push_front(source);
                }
                let groups = settle(&mut lock(state), group, fetched);
                left_over.extend(groups.into_iter().filter(|group| !group.is_empty()));
            }
        }
    }
}

/// The source for all keys of a group, from its lowest position and under its oldest rights.
fn source_for(store: &Store, group: &mut [Lagging], paused: &mut VecDeque<Source>) -> Option<Source> {
    group.sort_by_cached_key(|lagging| (lagging.rights, lagging.position, lagging.interest.keys.start.clone()));
    let &Lagging { position, rights, .. } = group.first()?;
    let selection = Selection::of(group.iter().map(|lagging| lagging.interest.selected()));
    let continues =
        |source: &Source| source.feed.position() == position && source.rights == rights && source.selection == selection;
    match paused.iter().position(continues) {
        Some(found) => paused.remove(found),
        None => Some(Source { feed: store.resume_feed(selection.clone(), position, rights), selection, rights }),
    }
}

async fn fetch_for(group: Group, mut source: Source, end: u64) -> Outcome {
    let fetched = fetch(&mut source, end).await;
    let has_more = fetched.is_ok() && source.feed.is_behind() && source.feed.position() < end;
    Outcome { group, fetched, unfinished: has_more.then_some(source) }
}

/// Fetches a page of the revisions before `end`.
async fn fetch(source: &mut Source, end: u64) -> Result<Page, Obstacle> {
    let feed = &mut source.feed;
    let start = feed.position();
    let mut segment = Segment::new(start, source.rights);
    while segment.end() < end && segment.bytes() < CATCH_UP_BYTES {
        match feed.step(Wait::ForRevision).await {
            Ok(Update::Revisions(revisions)) => segment.extend(revisions, feed.position()),
            Ok(Update::Rights(_)) => return Err(Obstacle::RightsChanged),
            // The next catch-up meets the error again.
            Err(_) if segment.end() > start => break,
            Err(Error::Store(StoreError::Compacted { oldest })) => {
                return Err(Obstacle::Compacted { oldest, is_total: feed.has_lost_all() });
            }
            Err(error) => return Err(Obstacle::Failed(to_status(error))),
        }
    }
    Ok(Page { selection: source.selection.clone(), segment })
}

/// Releases the watchers for which the outcome holds, and returns the groups that must try again.
fn settle(state: &mut State, mut group: Group, fetched: Result<Page, Obstacle>) -> Vec<Group> {
    match fetched {
        Ok(page) => {
            for served in group.extract_if(.., |lagging| lagging.position < page.segment.end()) {
                state.release(&served, None);
            }
            state.cache_page(page);
            vec![group]
        }
        // Only some may have lost an event, and halving the group finds them.
        Err(Obstacle::Compacted { is_total, .. }) if !have_all_lost(&group, is_total) => {
            vec![group.split_off(group.len() / 2), group]
        }
        Err(obstacle) => {
            for failed in &group {
                state.release(failed, Some(obstacle.clone()));
            }
            Vec::new()
        }
    }
}

fn have_all_lost(group: &[Lagging], is_total: bool) -> bool {
    group.array_windows().all(|[one, next]| one.position == next.position && (is_total || one.interest.keys == next.interest.keys))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budgets::Budgets;
    use crate::watch::index::WatcherId;
    use crate::watch::registry::Interest;
    use pbft_client::{Client, ClientConfig};
    use pbft_crypto::SecretKey;
    use pbft_message::ReplicaEntry;
    use pbft_samples::first_genesis;
    use pbft_services::kv::Interval;
    use std::net::UdpSocket;
    use std::sync::Arc;

    /// A store whose replicas are these sockets, which never answer.
    fn store_of(silent: &[UdpSocket; 4]) -> Store {
        let key = |seed: u8| SecretKey::from_seed(&[seed; 32]);
        let genesis = first_genesis(
            "test",
            (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(!id).public() }).collect(),
        );
        let addresses = silent.iter().map(|socket| socket.local_addr().unwrap());
        Store::new(Client::connect(ClientConfig::new(genesis.into(), key(100), key(101), addresses)).unwrap())
    }

    fn lagging(prefix: &str, wants_previous: bool, position: u64, policy: u64) -> Lagging {
        let interest = Arc::new(Interest { keys: Interval::prefix(prefix), wants_previous, start: 2 });
        Lagging { watcher: WatcherId { stream: 0, id: 0 }, interest, position, rights: RightsVersion { policy, users: 0 } }
    }

    #[tokio::test]
    async fn r26_a_paused_feed_continues_only_at_its_position_and_for_its_keys_and_rights() {
        let silent = [(); 4].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let store = store_of(&silent);
        let cases = [
            (vec![lagging("a", false, 5, 1)], true),
            (vec![lagging("a", false, 8, 1), lagging("a", false, 5, 1)], true),
            (vec![lagging("a", false, 4, 1)], false),
            (vec![lagging("a", false, 6, 1)], false),
            (vec![lagging("a", false, 5, 2)], false),
            (vec![lagging("a", true, 5, 1)], false),
            (vec![lagging("a", false, 5, 1), lagging("c", false, 5, 1)], false),
        ];
        for (case, (mut group, continues)) in cases.into_iter().enumerate() {
            let first = source_for(&store, &mut [lagging("a", false, 5, 1)], &mut VecDeque::new());
            let mut paused = VecDeque::from_iter(first);
            let source = source_for(&store, &mut group, &mut paused).unwrap();
            assert_eq!(paused.is_empty(), continues, "case {case}");
            assert_eq!((source.feed.position(), source.rights), (group[0].position, group[0].rights), "case {case}");
        }
    }

    #[test]
    fn r26_a_group_is_cancelled_at_once_only_if_each_watcher_has_lost_its_events() {
        let retried = [([2, 2], true), ([2, 2], false), ([2, 8], true)].map(|(starts, is_total)| {
            let mut state = State::new(9, RightsVersion::default(), Budgets::default());
            for (id, start) in (0..).zip(starts) {
                let watcher = WatcherId { stream: 0, id };
                state.add(watcher, Interest { keys: Interval::prefix(id.to_string()), wants_previous: false, start });
                assert!(state.read(watcher, &(start..9), RightsVersion::default()).is_err());
            }
            let group = std::mem::take(&mut state.lagging);
            settle(&mut state, group, Err(Obstacle::Compacted { oldest: 7, is_total })).len()
        });
        assert_eq!(retried, [0, 2, 2]);
    }
}
