//! Completes the replica's own snapshot while a state transfer makes no progress, because every peer lacks some file too (R14).

use super::ExecutionStage;
use super::messages::{ExecutionEffect, ExecutionError};
use pbft_message::Message;
use pbft_protocol::execution::FileRepair;
use pbft_protocol::service::Service;
use pbft_storage::{Disk, DiskError};
use std::time::Duration;

/// A transfer gets this long to deliver a chunk. It is preferred, because it needs no restart and no replay.
const TRANSFER_PATIENCE: Duration = Duration::from_secs(2);

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// Prepares the repair that accompanies a transfer.
    pub(super) fn begin_repair(&mut self, now: Duration) {
        self.fetched.lost.take_if(|lost| lost.sequence <= self.executor.executed().0);
        self.repair = self.fetched.lost.as_ref().map(|lost| {
            let missing = lost.digests.iter().copied().filter(|digest| self.fetched.in_file(digest).is_none());
            FileRepair::new(missing.collect(), &self.others, self.bandwidth)
        });
        self.defer_repair(now);
    }

    pub(super) fn defer_repair(&mut self, now: Duration) {
        if let Some(repair) = &mut self.repair {
            repair.pause_until(now.saturating_add(TRANSFER_PATIENCE));
        }
    }

    /// The requests to send. Once the snapshot is whole, this ends the run: only recovery can replay the journal from there.
    pub(super) fn poll_repair(&mut self, now: Duration) -> Result<Vec<ExecutionEffect>, ExecutionError> {
        let Some(repair) = &mut self.repair else { return Ok(Vec::new()) };
        if repair.is_complete() && !repair.is_paused(now) {
            return Err(DiskError::repaired().into());
        }
        let requests = repair.poll(now).into_iter();
        Ok(requests.map(|(peer, request)| ExecutionEffect::Send(peer, Message::FetchState(request))).collect())
    }
}
