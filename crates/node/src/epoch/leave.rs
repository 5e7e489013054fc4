//! Ends a replica whose key a change has removed.

use crate::shared::epoch_state::EpochState;
use pbft_protocol::agreement::Retirement;
use std::time::Duration;
use tokio::time::timeout;

/// The longest time for which a retired replica offers the hand-off to peers that have not confirmed it.
const MAX_LINGER: Duration = Duration::from_secs(60);

/// Completes once the replica has retired and the others no longer need it.
pub async fn retired(epoch: &EpochState) {
    let mut retirement = epoch.watch_retirement();
    // Waiting fails only if the sender is gone, and `epoch` holds it.
    drop(retirement.wait_for(Option::is_some).await);
    drop(timeout(MAX_LINGER, retirement.wait_for(|state| state.as_ref().is_some_and(Retirement::is_complete))).await);
}
