//! Turns the events of the replica state machine into log lines and metrics.

use crate::shared::Shared;
use crate::shared::refusals::Source;
use pbft_protocol::agreement::Event;

/// Logs an event and updates its counter.
pub fn log_event(event: &Event, shared: &Shared) {
    let meters = &shared.meters;
    let in_view = shared.status().view.0;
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
        Event::PeerStranded { peer, view } => {
            tracing::warn!(event = "peer_stranded", %peer, view = view.0, "a replica waits alone in the next view: moving up to it");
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
        Event::InvalidVote { peer, reason } => shared.refusals.count(reason.name(), Source::Replica(*peer)),
        Event::Alarm(alarm) => {
            meters.alarms.add(alarm.name(), 1);
            tracing::error!(event = "alarm", alarm = alarm.name(), view = in_view, "{alarm}");
        }
    }
}
