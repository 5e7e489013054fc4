//! The executor's part in rounds: it queues requests, passes on reports, and records the results that come later (R40).

use super::{BatchExecutor, Ordered};
use crate::Now;
use crate::execution::client_entry::Remembered;
use crate::service::{Capabilities, Finished, RunnerOutput, RunnerSetup, Service};
use pbft_crypto::Digest;
use pbft_message::round::Report;
use pbft_message::{ClientId, ClientStatus, ProgramObstacle, Reply, Request, Timestamp, View};
use std::time::Duration;

impl<S: Service> BatchExecutor<S> {
    /// Offers a request to the service's queue. Returns whether it took it.
    pub(super) fn queue(&mut self, request: &Request, digest: Digest) -> bool {
        self.service.as_rounds_mut().is_some_and(|rounds| rounds.queue(request, digest))
    }

    /// Whether a request waits for its results. The queue keeps it even if later requests push it out of the client table.
    pub(super) fn is_queued(&self, client: ClientId, timestamp: Timestamp) -> bool {
        self.service.as_rounds().is_some_and(|rounds| rounds.is_queued(client, timestamp))
    }

    pub(super) fn handle_round_report(&mut self, request: &Request) {
        let replica = self.configuration().replica_with(request.client.0);
        if let Some(rounds) = self.service.as_rounds_mut()
            && let Some(replica) = replica
            && let Some(report) = request.operations.each().next().and_then(Report::decode)
        {
            rounds.handle_report(replica, report);
        }
    }

    pub(super) fn cancel_revoked_calls(&mut self) {
        if let Some(rounds) = self.service.as_rounds_mut() {
            rounds.cancel(&|client| !matches!(self.clients.status(client), Some(ClientStatus::Client { .. })));
        }
    }

    /// Refuses all queued calls. A successor cluster must not run them, because their clients will send them again.
    pub fn cancel_calls(&mut self) {
        if let Some(rounds) = self.service.as_rounds_mut() {
            rounds.cancel(&|_| true);
        }
    }

    /// Records the results that queued requests have got in this batch, after its own `requests`, and returns their replies.
    pub(super) fn finish_queued(&mut self, ordered: &Ordered, requests: usize) -> Vec<Reply> {
        let Ordered { view, sequence, .. } = *ordered;
        let Some(rounds) = self.service.as_rounds_mut() else { return Vec::new() };
        let finished = rounds.end_batch(sequence, self.time);
        let epoch = self.configuration().epoch();
        let mut replies = Vec::with_capacity(finished.len());
        for (index, Finished { client, timestamp, request, results }) in (0_u32..).skip(requests).zip(finished) {
            let executed = Remembered { request, sequence, index, results: Some(results) };
            replies.push(Reply { epoch, view, client, timestamp, request, sequence, outcome: executed.outcome() });
            if self.clients.remembered(client, timestamp).is_some() {
                self.clients.remember(client, timestamp, executed);
            }
        }
        replies
    }

    /// Starts this replica's own part in rounds, if the service has them.
    #[doc(hidden)]
    pub fn start_runner(&mut self, runner: RunnerSetup) {
        if let Some(rounds) = self.service.as_rounds_mut() {
            rounds.start(runner);
        }
    }

    /// Does this replica's part in rounds. `view` is that of the last batch.
    #[doc(hidden)]
    pub fn poll_runner(&mut self, now: Now, view: View) -> RunnerOutput {
        let Some(rounds) = self.service.as_rounds_mut() else { return RunnerOutput::default() };
        let output = rounds.poll(now, self.genesis.primary(view));
        // A program that was given entries from a damaged disk has computed nothing of value.
        if self.storage_failure().is_some() { RunnerOutput::default() } else { output }
    }

    /// The monotonic time at which to call [`poll_runner`](Self::poll_runner).
    #[doc(hidden)]
    pub fn runner_timeout(&self) -> Option<Duration> {
        self.service.as_rounds()?.poll_timeout()
    }

    /// The reason why this replica cannot run rounds, if there is one.
    #[doc(hidden)]
    pub fn program_obstacle(&self) -> Option<ProgramObstacle> {
        self.service.as_rounds()?.obstacle()
    }
}
