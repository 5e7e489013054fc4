//! Signs this replica's reports about the rounds that its program has run (R40).

use super::ExecutionStage;
use super::messages::RunnerEffects;
use pbft_crypto::SecretKey;
use pbft_message::{Authenticator, ClientId, ProgramObstacle};
use pbft_protocol::Now;
use pbft_protocol::service::{RunnerOutput, RunnerSetup, Service};
use pbft_storage::Disk;
use std::time::Duration;

/// The last report's clock can be this many microseconds ahead only because reports need different timestamps.
const MAX_BORROWED_MICROS: u64 = 1000;

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// Starts this replica's own part in rounds, if the service has them.
    pub fn start_runner(&mut self, runner: RunnerSetup) {
        self.executor.start_runner(runner);
    }

    /// Does this replica's part in rounds. Call it after each command and wake-up, and at the time that
    /// [`runner_timeout`](Self::runner_timeout) gives. `key` is this replica's signing key.
    pub fn poll_runner(&mut self, now: Now, authenticator: &Authenticator, key: &SecretKey) -> RunnerEffects {
        let RunnerOutput { report, has_read } = self.executor.poll_runner(now, self.view);
        // The open round of a state that is about to be replaced has ended long ago.
        let Some(report) = report.filter(|_| self.transfer.is_none()) else { return RunnerEffects { report: None, has_read } };
        let sent = self.reporter.and_then(|reporter| reporter.sent).map_or(0, |(sent, _)| self.executor.reported_clock(sent));
        let is_taken = (now.wall..now.wall.saturating_add(MAX_BORROWED_MICROS)).contains(&sent);
        let clock = if is_taken { sent.saturating_add(1) } else { now.wall };
        let request = self.executor.report_with(ClientId(key.public()), clock, &report.encode());
        RunnerEffects { report: self.sign_report(now, request, authenticator, key), has_read }
    }

    /// The monotonic time at which to call [`poll_runner`](Self::poll_runner).
    pub fn runner_timeout(&self) -> Option<Duration> {
        self.executor.runner_timeout()
    }

    /// The reason why this replica cannot run rounds, if there is one.
    pub fn program_obstacle(&self) -> Option<ProgramObstacle> {
        self.executor.program_obstacle()
    }
}
