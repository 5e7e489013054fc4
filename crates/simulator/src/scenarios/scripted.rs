//! Drills: one thing goes wrong in a cluster that is at rest, and it must do about it exactly what it should, as soon as it
//! should (R2, R10, R18, R23). Elsewhere another of the protocol's means would come to the same in the end.

use crate::world::World;

/// How many one cluster goes through: they cost little beside what comes before.
const SCENARIOS_PER_RUN: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// A client reaches one backup only.
    OneBackupReachable,
    /// The same, and what the backup passes on is lost.
    LostRelay,
    /// The same, and the next primary does not get it either, before it is the primary.
    RelayToNextPrimary,
    /// A client reaches one backup only, and the primary gets only the first of its two requests.
    SecondRequestDropped,
    /// The primary gets no request, and a client sends one after the other.
    RequestsDropped,
    /// The primary is cut off, or goes on without being heard.
    LostPrimaries,
    /// The primary is cut off, and a backup says that it is far ahead.
    InflatedStatus,
    /// The primary is cut off, and each view-change has to be sent again.
    LostViewChanges,
    /// Just so many backups do not hear the primary that it is to be left.
    WeakQuorumSuspects,
    /// One too few.
    TooFewSuspect,
    /// Only one backup, and no client, has what the primary proposed last.
    OmittedProposal,
    /// The primary is cut off, and hears later only what was committed without it.
    StalePrimary,
    /// The primary starts again.
    PrimaryRestart,
    /// The primary is told to stop.
    Handover,
    /// All messages of one type are lost for a while.
    DroppedMessageType,
    /// No checkpoint is heard of, and all start again.
    LostCheckpoints,
    /// A replica is away for less than others serve.
    ShortAbsence,
    /// A replica is away for more than others serve, and has a request that was ordered meanwhile.
    LongAbsence,
    /// The primary's clock is ahead by more than it may be.
    FastClock,
    /// The primary holds each proposal, for less than the time-out.
    DelayedProposals,
    /// The primary passes over one client's requests, for less than the time-out, and serves another.
    UnfairPrimary,
    /// What a new view begins with is not committed.
    StalledNewView,
    /// The next primary has no body of what its view begins with.
    MissingBody,
    /// Two replicas have each prepared something else for one number, in two views.
    TwoCertificates,
    /// No new-view arrives, and then one of those who waited for it is gone.
    LateJoin,
}

impl Scenario {
    const ALL: [Self; 25] = [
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
    ];
}

impl World {
    /// A cluster at rest, all of whose replicas are correct and whose clocks run alike, goes through some drills.
    pub fn run_scenarios(&mut self) {
        if self.plan.clocks.iter().any(|clock| *clock != (1000, 0)) {
            return;
        }
        let mut scenarios = Scenario::ALL;
        self.rng.shuffle(&mut scenarios);
        // It is only possible while time-outs have not grown, and most of the others make them grow.
        let first = self.rng.percent(50).then_some(Scenario::UnfairPrimary);
        for scenario in first.into_iter().chain(scenarios.into_iter().take(SCENARIOS_PER_RUN)) {
            if !self.is_healthy() || self.checker.violation().is_some() {
                return;
            }
            self.trace.event(self.now, [16, scenario as u64, 0], &[], || format!("a drill: {scenario:?}"));
            self.run_scenario(scenario);
            self.reconverge();
            self.expect_idle();
        }
    }

    fn run_scenario(&mut self, scenario: Scenario) {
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
        }
    }
}
