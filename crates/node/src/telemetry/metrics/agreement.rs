//! Metrics for readiness, views, sequence numbers, requests, timers and evidence.

use crate::shared::core_status::{ReplicaStatus, StatusDetails};
use crate::telemetry::inspector::Inspector;
use crate::telemetry::metrics::writer::Writer;
use crate::telemetry::readiness::{REASONS, Unready};
use pbft_protocol::agreement::{NonVotingReason, Reason, Timer};
use std::collections::BTreeMap;
use std::fmt::Result;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub fn write(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let status = inspector.readers.status.current().clone();
    readiness(inspector, writer, &status)?;
    let details = inspector.readers.status.details().clone();
    if let Some(details) = details {
        view(inspector, writer, &status, &details)?;
        sequence_numbers(writer, &details)?;
        requests(inspector, writer, &details)?;
        fast_path(inspector, writer, &details)?;
        timers(inspector, writer, &details)?;
        held(writer, &details)?;
    }
    evidence(inspector, writer)
}

fn readiness(inspector: &Inspector, writer: &mut Writer<'_>, status: &ReplicaStatus) -> Result {
    writer.gauge("pbft_epoch", "Number of changes to the cluster's configuration.", inspector.chain().epoch().0)?;
    writer.gauge("pbft_replicas", "Number of replicas in the cluster.", inspector.members().replica_count())?;
    writer.gauge("pbft_quorum", "Number of replicas in a quorum.", inspector.members().quorum())?;
    let unready = inspector.unready().map(Unready::name);
    writer.flag("pbft_ready", "Whether the replica is ready, as reported by /readyz.", unready.is_none())?;
    let reasons = REASONS.map(|name| (vec![("reason", name)], u32::from(unready == Some(name))));
    writer.gauges("pbft_unready", "1 for the reason why the replica is not ready.", reasons)?;
    let non_voting = status.non_voting.map(NonVotingReason::name);
    let non_voting_reasons = NonVotingReason::NAMES.map(|name| (vec![("reason", name)], u32::from(non_voting == Some(name))));
    writer.gauges("pbft_silent", "1 for the reason why the replica does not vote.", non_voting_reasons)
}

fn view(inspector: &Inspector, writer: &mut Writer<'_>, status: &ReplicaStatus, details: &StatusDetails) -> Result {
    let progress = &details.progress;
    writer.gauge("pbft_view", "The view that the replica is in or is changing to.", status.view.0)?;
    writer.flag("pbft_view_active", "Whether the replica has entered the view, or is rotating to it.", status.appears_active())?;
    let primary = status.appears_active() && inspector.members().primary(status.view) == inspector.replica();
    writer.flag("pbft_is_primary", "Whether the replica is the primary of the view that it has entered.", primary)?;
    let faults = Reason::ALL.into_iter().filter(|reason| !reason.is_rotation());
    let reasons = faults.map(|reason| (vec![("reason", reason.name())], u32::from(progress.suspicion == Some(reason))));
    writer.gauges("pbft_suspects_primary", "1 for the reason why the replica suspects its primary.", reasons)?;
    let timeout = progress.timeout.as_secs_f64();
    writer.gauge("pbft_view_timeout_seconds", "Current timeout for the primary; local delays and view changes raise it.", timeout)
}

fn sequence_numbers(writer: &mut Writer<'_>, details: &StatusDetails) -> Result {
    let progress = &details.progress;
    let all = [
        (
            "pbft_committed_sequence",
            "Highest sequence number up to which all batches are committed and held locally.",
            progress.committed,
        ),
        ("pbft_executed_sequence", "Last executed sequence number.", progress.executed),
        (
            "pbft_executed_elsewhere_sequence",
            "Highest sequence number that f + 1 other replicas report as executed.",
            progress.executed_elsewhere,
        ),
        ("pbft_stable_checkpoint_sequence", "The stable checkpoint, which is the low watermark.", progress.low_watermark),
        (
            "pbft_high_watermark_sequence",
            "Highest sequence number that may be ordered before the next stable checkpoint.",
            progress.high_watermark,
        ),
    ];
    for (name, help, sequence) in all {
        writer.gauge(name, help, sequence.0)?;
    }
    let transferring = progress.transferring.is_some();
    writer.flag("pbft_state_transferring", "Whether the state of a checkpoint is being fetched.", transferring)
}

fn requests(inspector: &Inspector, writer: &mut Writer<'_>, details: &StatusDetails) -> Result {
    let (progress, now) = (&details.progress, inspector.clock.now().monotonic);
    writer.gauge("pbft_requests_waiting_bytes", "Bytes of requests waiting to be ordered.", progress.request_bytes)?;
    let age = progress.watched_since.map_or(Duration::ZERO, |since| now.saturating_sub(since)).as_secs_f64();
    writer.gauge("pbft_request_watched_seconds", "Age of the oldest request for which the primary is being timed.", age)?;
    writer.delays(
        "pbft_ordering_delay_seconds",
        "Time from receiving a request until its proposal is seen, at this replica.",
        &details.delays.proposed,
    )?;
    writer.delays(
        "pbft_commit_delay_seconds",
        "Time from receiving a request until it and all earlier ones are committed, at this replica.",
        &details.delays.committed,
    )?;
    let ahead = Duration::from_micros(inspector.readers.meters.proposed_time_ahead.load(Ordering::Relaxed).unsigned_abs());
    let behind = inspector.readers.meters.proposed_time_ahead.load(Ordering::Relaxed) < 0;
    let ahead = if behind { -ahead.as_secs_f64() } else { ahead.as_secs_f64() };
    writer.gauge("pbft_proposed_time_ahead_seconds", "Lead of the last batch's timestamp over the local clock.", ahead)?;
    let drift = inspector.clock_drift.as_secs_f64();
    writer.gauge("pbft_clock_drift_limit_seconds", "Maximum lead of a proposal's timestamp before it is deferred.", drift)
}

fn fast_path(inspector: &Inspector, writer: &mut Writer<'_>, details: &StatusDetails) -> Result {
    let (totals, version) = (&details.total_fast_path, u32::from(inspector.members().protocol_version()));
    writer.gauge("pbft_protocol_version", "The protocol version of the current epoch.", version)?;
    let paths = [("fast", totals.fast), ("ordinary", totals.ordinary)].map(|(path, count)| (vec![("path", path)], count));
    writer.counters("pbft_batches_committed", "Batches committed in this epoch with protocol version 2, by path.", paths)?;
    let late: Vec<(String, u64)> = totals.late.iter().map(|(replica, count)| (replica.to_string(), *count)).collect();
    let late = late.iter().map(|(voter, count)| (vec![("voter", voter.as_str())], *count));
    writer.counters("pbft_late_prepares", "Batches that missed the fast path, by replica whose PREPARE had not arrived.", late)
}

fn timers(inspector: &Inspector, writer: &mut Writer<'_>, details: &StatusDetails) -> Result {
    let now = inspector.clock.now().monotonic;
    let running: BTreeMap<Timer, Duration> = details.timers.iter().copied().collect();
    let flags = Timer::ALL.map(|timer| (vec![("timer", timer.name())], u32::from(running.contains_key(&timer))));
    writer.gauges("pbft_timer_running", "Whether the timer is running.", flags)?;
    let left = running.iter().map(|(timer, deadline)| (vec![("timer", timer.name())], deadline.saturating_sub(now).as_secs_f64()));
    writer.gauges("pbft_timer_left_seconds", "Time until a running timer expires.", left)
}

fn held(writer: &mut Writer<'_>, details: &StatusDetails) -> Result {
    let samples = |held: [(&'static str, usize); 8]| held.map(|(what, count)| (vec![("what", what)], count));
    writer.gauges(
        "pbft_held",
        "Items or bytes that the core holds for peers and clients, by kind.",
        samples(details.held.named()),
    )?;
    writer.gauges("pbft_held_limit", "Limit of pbft_held, by kind.", samples(details.bounds.named()))
}

fn evidence(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let mut counts: BTreeMap<(String, &'static str), u64> = BTreeMap::new();
    for (accused, kind, _) in inspector.lies() {
        let count = counts.entry((accused.0.to_string(), kind.name())).or_default();
        *count = count.saturating_add(1);
    }
    let total = counts.values().fold(0_u64, |sum, count| sum.saturating_add(*count));
    writer.gauge("pbft_evidence_held", "Pieces of evidence of Byzantine behaviour that the replica holds.", total)?;
    let samples = counts.iter().map(|((accused, kind), count)| (vec![("accused", accused.as_str()), ("kind", *kind)], *count));
    writer.gauges("pbft_evidence", "Pieces of evidence, by accused replica and kind.", samples)
}
