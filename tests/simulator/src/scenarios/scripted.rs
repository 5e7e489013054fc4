//! Selects and runs the scripted scenarios.
//!
//! Each scenario injects one fault into an idle cluster and checks the exact response and its timing (R2, R10, R18, R23). Random
//! faults cannot test this, because another mechanism of the protocol would eventually reach the same result.

use crate::world::World;

/// The number of scenarios per run. They are cheap compared with the phases before them.
const SCENARIOS_PER_RUN: usize = 4;
/// Most scenarios time requests that are relayed whole. Larger ones are only offered, and have longer deadlines (R24).
const MAX_RELAYED_VALUE_BYTES: usize = 200;

/// A scripted fault. The position of each variant is part of the trace hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// A client can reach only one backup.
    OneBackupReachable,
    /// A client can reach only one backup, and the request that the backup relays is lost.
    LostRelay,
    /// As `LostRelay`, and the next primary does not receive the request until it takes over.
    RelayToNextPrimary,
    /// A client can reach only one backup, and the primary receives only the first of its two requests.
    SecondRequestDropped,
    /// The primary receives no requests while a client submits several in a row.
    RequestsDropped,
    /// The primary is isolated, or its outgoing messages are dropped, several times in a row.
    LostPrimaries,
    /// The primary is cut off, and a backup falsely reports that it is far ahead.
    InflatedStatus,
    /// The primary is cut off, and every view-change message must be retransmitted.
    LostViewChanges,
    /// Exactly f + 1 backups receive nothing from the primary, which is enough for a view change.
    WeakQuorumSuspects,
    /// Only f backups receive nothing from the primary, which is not enough for a view change.
    TooFewSuspect,
    /// The primary's last proposal reaches only one backup, and the client can reach no other replica.
    OmittedProposal,
    /// The primary is cut off, and later receives only the batches that were committed without it.
    StalePrimary,
    /// The primary crashes and restarts.
    PrimaryRestart,
    /// The primary is asked to shut down.
    Handover,
    /// All messages of one type are lost for a while.
    DroppedMessageType,
    /// All checkpoint messages are lost, and then all replicas restart.
    LostCheckpoints,
    /// A replica misses fewer batches than its peers retain.
    ShortAbsence,
    /// A replica misses more batches than its peers retain, and holds a request that was ordered meanwhile.
    LongAbsence,
    /// The primary's clock is ahead by more than the allowed drift.
    FastClock,
    /// The primary delays each proposal by less than the timeout.
    DelayedProposals,
    /// The primary receives none of one client's requests while it serves another client.
    UnfairPrimary,
    /// The batches that a new view proposes again are not committed.
    StalledNewView,
    /// The next primary lacks the body of a batch that it must propose again.
    MissingBody,
    /// Two replicas have prepared different batches for one sequence number, in different views.
    TwoCertificates,
    /// A replica misses several view changes, and is then needed for the next.
    LateJoin,
    /// The wishes of f replicas reach only some backups.
    PartialWishes,
    /// A client submits one request a second.
    Trickle,
    /// A batch gets too few commits in one view, and needs the same senders' commits in the next.
    RepeatedCommits,
    /// No new-view arrives for more than a quorum of views.
    LostNewViews,
    /// A client keeps a correct primary busy for a whole term.
    Rotation,
}

impl Scenario {
    const ALL: [Self; 30] = [
        Self::OneBackupReachable,
        Self::LostRelay,
        Self::RelayToNextPrimary,
        Self::SecondRequestDropped,
        Self::RequestsDropped,
        Self::LostPrimaries,
        Self::InflatedStatus,
        Self::LostViewChanges,
        Self::WeakQuorumSuspects,
        Self::TooFewSuspect,
        Self::OmittedProposal,
        Self::StalePrimary,
        Self::PrimaryRestart,
        Self::Handover,
        Self::DroppedMessageType,
        Self::LostCheckpoints,
        Self::ShortAbsence,
        Self::LongAbsence,
        Self::FastClock,
        Self::DelayedProposals,
        Self::UnfairPrimary,
        Self::StalledNewView,
        Self::MissingBody,
        Self::TwoCertificates,
        Self::LateJoin,
        Self::PartialWishes,
        Self::Trickle,
        Self::RepeatedCommits,
        Self::LostNewViews,
        Self::Rotation,
    ];
}

impl World {
    /// Runs some randomly chosen scenarios, if the cluster is healthy and no clock drifts.
    pub fn run_scenarios(&mut self) {
        if self.plan.clocks.iter().any(|clock| *clock != (1000, 0)) {
            return;
        }
        let mut scenarios = Scenario::ALL;
        self.rng.shuffle(&mut scenarios);
        for scenario in scenarios.into_iter().take(SCENARIOS_PER_RUN) {
            if !self.is_healthy() || self.verdict.violation().is_some() {
                return;
            }
            self.reset_pacemakers();
            self.trace.event(self.now, [16, scenario as u64, 0], &[], || format!("scenario {scenario:?}"));
            self.run_scenario(scenario);
            self.reconverge();
            self.expect_idle();
        }
    }

    fn run_scenario(&mut self, scenario: Scenario) {
        let is_any_size = matches!(scenario, Scenario::ShortAbsence | Scenario::LongAbsence | Scenario::DelayedProposals);
        let value_bytes = if is_any_size { self.plan.value_bytes } else { self.plan.value_bytes.min(MAX_RELAYED_VALUE_BYTES) };
        self.clients.iter_mut().for_each(|client| client.operations.value_bytes = value_bytes);
        match scenario {
            Scenario::OneBackupReachable => self.one_backup_reachable(),
            Scenario::LostRelay => self.lost_relay(),
            Scenario::RelayToNextPrimary => self.relay_to_next_primary(),
            Scenario::SecondRequestDropped => self.second_request_dropped(),
            Scenario::RequestsDropped => self.requests_dropped(),
            Scenario::LostPrimaries => self.lost_primaries(),
            Scenario::InflatedStatus => self.inflated_status(),
            Scenario::LostViewChanges => self.lost_view_changes(),
            Scenario::WeakQuorumSuspects => self.weak_quorum_suspects(),
            Scenario::TooFewSuspect => self.too_few_suspect(),
            Scenario::OmittedProposal => self.omitted_proposal(),
            Scenario::StalePrimary => self.stale_primary(),
            Scenario::PrimaryRestart => self.primary_restart(),
            Scenario::Handover => self.handover(),
            Scenario::DroppedMessageType => self.dropped_message_type(),
            Scenario::LostCheckpoints => self.lost_checkpoints(),
            Scenario::ShortAbsence => self.short_absence(),
            Scenario::LongAbsence => self.long_absence(),
            Scenario::FastClock => self.fast_clock(),
            Scenario::DelayedProposals => self.delayed_proposals(),
            Scenario::UnfairPrimary => self.unfair_primary(),
            Scenario::StalledNewView => self.stalled_new_view(),
            Scenario::MissingBody => self.missing_body(),
            Scenario::TwoCertificates => self.two_certificates(),
            Scenario::LateJoin => self.late_join(),
            Scenario::PartialWishes => self.partial_wishes(),
            Scenario::Trickle => self.trickle(),
            Scenario::RepeatedCommits => self.repeated_commits(),
            Scenario::LostNewViews => self.lost_new_views(),
            Scenario::Rotation => self.rotation(),
        }
    }
}
