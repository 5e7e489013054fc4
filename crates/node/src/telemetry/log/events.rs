//! Turns the events of the replica state machine into log lines and metrics.

use crate::shared::core_status::CoreStatus;
use crate::shared::meters::Meters;
use crate::shared::refusals::{Refusals, Source};
use pbft_message::TimeoutReport;
use pbft_protocol::agreement::Event;
use std::sync::Arc;

/// The handles with which the core and the journal thread report events.
pub struct EventLog {
    status: Arc<CoreStatus>,
    meters: Arc<Meters>,
    refusals: Arc<Refusals>,
}

impl EventLog {
    pub const fn new(status: Arc<CoreStatus>, meters: Arc<Meters>, refusals: Arc<Refusals>) -> Self {
        Self { status, meters, refusals }
    }

    /// Counts a step of rotation apart from the view changes, on which operators set alerts.
    pub fn log_rotation(&self, event: &Event) {
        if let Event::ViewEntered { view, primary } = event {
            self.meters.rotations.inc();
            tracing::debug!(event = "rotation", view = view.0, primary = primary.0, "the next primary takes its turn");
        }
    }

    /// Logs an event and updates its counter.
    pub fn log(&self, event: &Event) {
        let meters = &self.meters;
        let in_view = self.status.current().view.0;
        match event {
            Event::ViewChange { view, reason } => {
                meters.view_changes.add(reason.name(), 1);
                tracing::warn!(event = "view_change", view = view.0, %reason, "left the view");
            }
            Event::ViewEntered { view, primary } => {
                meters.views_entered.inc();
                tracing::info!(event = "view_entered", view = view.0, primary = primary.0, "entered a view");
            }
            Event::StableCheckpoint { sequence } => {
                meters.checkpoints.inc();
                tracing::info!(event = "stable_checkpoint", sequence = sequence.0, view = in_view, "a checkpoint is stable");
            }
            Event::Evidence { accused, kind } => {
                let kind = kind.name();
                tracing::error!(
                    event = "evidence",
                    accused = accused.0,
                    kind,
                    view = in_view,
                    "found evidence that a replica is Byzantine"
                );
            }
            Event::Recovered => {
                tracing::info!(
                    event = "recovered",
                    view = in_view,
                    "the journal holds every vote that peers reported: rejoining agreement"
                );
            }
            Event::Repaired { sequence } => {
                let sequence = sequence.0;
                tracing::warn!(
                    event = "repaired",
                    sequence,
                    view = in_view,
                    "a certified state has taken the place of the diverged one"
                );
            }
            Event::EpochEntered(chain) => {
                let (epoch, replicas) = (chain.epoch().0, chain.head().amended().replica_count());
                tracing::info!(event = "epoch_entered", epoch, replicas, sequence = chain.start().0, "a change has taken effect");
            }
            Event::Retired(chain) => tracing::warn!(
                event = "retired",
                epoch = chain.epoch().0,
                "a change has removed this replica's keys: it stops once the others have the hand-off, unless it has new keys; \
                 destroy the old signing key"
            ),
            Event::InvalidVote { peer, reason } => self.refusals.count(reason.name(), Source::Replica(*peer)),
            Event::Alarm(alarm) => {
                meters.alarms.add(alarm.name(), 1);
                tracing::error!(event = "alarm", alarm = alarm.name(), view = in_view, "{alarm}");
            }
        }
    }
}

/// Warns once each time that the timeout rises above `timing.max_timeout`.
pub fn log_timeout(before: Option<&TimeoutReport>, report: &TimeoutReport) {
    if !has_passed_max(before, report) {
        return;
    }
    let names: Vec<&str> = report.causes.iter().map(|cause| cause.name()).collect();
    let causes = names.join(",");
    tracing::warn!(
        event = "timeout_above_max",
        timeout_ms = report.timeout,
        max_timeout_ms = report.max_timeout,
        %causes,
        "view changes have raised the timeout above timing.max_timeout: run pbft doctor"
    );
}

fn has_passed_max(before: Option<&TimeoutReport>, report: &TimeoutReport) -> bool {
    report.exceeds_max() && !before.is_some_and(TimeoutReport::exceeds_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_step_that_passes_the_maximum_is_logged() {
        let report = |timeout| TimeoutReport { timeout, base_timeout: 500, max_timeout: 4_000, sync_time: 0, causes: Vec::new() };
        assert!(has_passed_max(None, &report(8_000)));
        assert!(has_passed_max(Some(&report(4_000)), &report(8_000)));
        for (before, after) in [(2_000, 4_000), (8_000, 8_000), (8_000, 16_000), (8_000, 4_000)] {
            assert!(!has_passed_max(Some(&report(before)), &report(after)), "from {before} to {after}");
        }
    }
}
