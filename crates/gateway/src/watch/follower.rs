//! Fills the ring with the events of all watched keys (R26).

use super::state::State;
use crate::mutex::lock;
use pbft_kv::{Error, Feed, Store, Update};
use pbft_services::kv::{Selection, StoreError, Wait};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause after the feed has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Narrowing the selection visits every watcher, so it then rests for this time for each.
const NARROWING_PAUSE: Duration = Duration::from_micros(100);

pub async fn follow(store: &Store, state: &Mutex<State>) {
    let wake = lock(state).follower_wake.clone();
    let mut feed = feed_after_ring(store, &lock(state));
    let mut narrowed_at = Instant::now();
    let mut pause = Duration::ZERO;
    loop {
        if narrowed_at.elapsed() >= pause {
            pause = NARROWING_PAUSE.saturating_mul(lock(state).narrow() as u32);
            narrowed_at = Instant::now();
        }
        let wait = lock(state).begin_step();
        feed.select(&lock(state).selection);
        // A step that needs no further write is finished first. Otherwise a stream of new watchers would keep any from ending.
        let may_interrupt = wait == Wait::ForEvent && !feed.is_behind();
        let update = tokio::select! {
            biased;
            () = wake.notified(), if may_interrupt => continue,
            update = feed.step(wait) => update,
        };
        match update {
            Ok(Update::Revisions(revisions)) => lock(state).finish_step(revisions, feed.position()),
            Ok(Update::Rights(rights)) => lock(state).restart(feed.position(), rights.version),
            Err(Error::Store(StoreError::Compacted { oldest })) if oldest > feed.position() => {
                let mut state = lock(state);
                let rights = state.ring.rights;
                state.restart(oldest, rights);
                feed = feed_after_ring(store, &state);
            }
            Err(error) => {
                tracing::warn!(event = "feed_failed", %error, "cannot follow the cluster's events; retrying");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

fn feed_after_ring(store: &Store, state: &State) -> Feed {
    store.resume_feed(Selection::default(), state.ring.end(), state.ring.rights)
}
