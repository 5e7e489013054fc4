//! Lets the watchers that a gateway creates in quick succession share one read of the status and the rights (R26).

use super::{Api, WatchStart};
use crate::mutex::lock;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use tonic::Status;

/// A read serves for this many round trips, which is about as long as an ordered one would take.
const ROUND_TRIPS: u32 = 2;
/// Within a site, it serves for as long as it took, up to this time.
const MAX_LOCAL_LIFETIME: Duration = Duration::from_millis(5);

impl Api {
    pub async fn read_watch_start(&self) -> Result<Arc<WatchStart>, Status> {
        let administrative_changes = self.common.administrative_changes.load(Ordering::Relaxed);
        let began = Instant::now();
        let (status, rights) = tokio::try_join!(self.store_status(), self.rights())?;
        let between_sites = self.store.client().distance().saturating_mul(ROUND_TRIPS);
        let lifetime = began.elapsed().min(MAX_LOCAL_LIFETIME).max(between_sites);
        let read = Arc::new(WatchStart {
            status,
            rights,
            zones: OnceCell::new(),
            read_at: Instant::now(),
            lifetime,
            administrative_changes,
        });
        *lock(&self.last_watch_start) = Some(read.clone());
        Ok(read)
    }

    pub fn recent_watch_start(&self) -> Option<Arc<WatchStart>> {
        let last = lock(&self.last_watch_start).clone()?;
        let is_recent = last.read_at.elapsed() < last.lifetime;
        let is_overtaken = last.administrative_changes != self.common.administrative_changes.load(Ordering::Relaxed);
        (is_recent && !is_overtaken).then_some(last)
    }

    /// Makes the next watcher see a compaction or a change of users that this gateway is about to acknowledge.
    pub(super) fn expire_watch_starts(&self) {
        self.common.administrative_changes.fetch_add(1, Ordering::Relaxed);
    }
}
