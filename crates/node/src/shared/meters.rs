//! Counters and histograms that the threads update as they work. They never influence the protocol.

use pbft_protocol::agreement::{Alarm, Reason, Timer};
use pbft_protocol::service::Usage;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// A stage of processing to which CPU time is attributed. The remainder of the process's time is QUIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Verifying signatures and computing the digests that they cover.
    Verify,
    /// Encoding and decoding messages.
    Codec,
    /// Computing the Merkle trees of checkpoints.
    Hash,
    /// Running the replica state machine.
    Agreement,
    /// Encoding and writing journal records.
    Journal,
    /// Running the service and serving state to peers.
    Execute,
    /// Writing snapshots.
    Snapshot,
}

impl Stage {
    pub const ALL: [Self; 7] =
        [Self::Verify, Self::Codec, Self::Hash, Self::Agreement, Self::Journal, Self::Execute, Self::Snapshot];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Verify => "verify",
            Self::Codec => "codec",
            Self::Hash => "hash",
            Self::Agreement => "agreement",
            Self::Journal => "journal",
            Self::Execute => "execute",
            Self::Snapshot => "snapshot",
        }
    }
}

/// A family of counters with one label.
#[derive(Clone, Debug)]
pub struct Counters {
    label: &'static str,
    family: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Counters {
    /// Creates the family. The `known` label values are exported as 0 from the start.
    fn new(label: &'static str, known: impl IntoIterator<Item = &'static str>) -> Self {
        let counters = Self { label, family: Family::default() };
        known.into_iter().for_each(|name| counters.add(name, 0));
        counters
    }

    pub fn add(&self, name: &'static str, amount: u64) {
        self.family.get_or_create(&[(self.label, name)]).inc_by(amount);
    }
}

/// All counters of one replica.
#[derive(Debug)]
pub struct Meters {
    stages: [AtomicU64; Stage::ALL.len()],

    /// Messages received from replicas, by type.
    pub messages_received: Counters,
    /// Messages sent to replicas, by type, counted once per recipient.
    pub messages_sent: Counters,
    /// Requests received from clients.
    pub requests_received: Counter,
    /// Replies sent to clients.
    pub replies_sent: Counter,
    /// Operations answered without ordering.
    pub unordered_reads: Counter,
    /// Messages and requests with valid signatures.
    pub verified: Counters,
    /// Groups of signatures verified together.
    pub verify_bursts: Counter,

    /// Messages that had no effect, such as late and duplicate ones, by reason.
    pub ignored: Counters,
    /// Iterations of the core's loop.
    pub core_turns: Counter,
    /// Timers that expired, by name.
    pub timers_expired: Counters,
    /// Views left other than by rotation, by reason.
    pub view_changes: Counters,
    /// Views entered other than by rotation.
    pub views_entered: Counter,
    /// Views entered by rotation.
    pub rotations: Counter,
    /// Checkpoints that became stable.
    pub checkpoints: Counter,
    /// Alarms, by name.
    pub alarms: Counters,
    /// Lead of the last executed batch's timestamp over the local clock, in microseconds.
    pub proposed_time_ahead: AtomicI64,

    /// Fsyncs of journal files and directories.
    pub journal_syncs: Counter,
    /// Bytes written for the journal, including the zeros that fill new segments.
    pub journal_written_bytes: Counter,
    /// Records made durable.
    pub journal_records: Counter,
    /// Time to make a group of records durable.
    pub journal_groups: Histogram,

    /// Batches executed, excluding null requests.
    pub batches_executed: Counter,
    /// Null requests executed.
    pub null_requests_executed: Counter,
    /// Requests in executed batches.
    pub requests_executed: Counter,
    /// Operations in executed batches.
    pub operations_executed: Counter,
    /// Time to execute a batch, including hashing at checkpoints.
    pub executions: Histogram,
    /// State transfers started.
    pub transfers: Counter,
    /// Fetched states installed.
    pub installed: Counter,
    /// Bytes of chunks fetched for installed states.
    pub fetched_bytes: Counter,
    /// The size of the service's state.
    pub usage: UsageGauges,

    /// Time to make a snapshot durable.
    pub snapshots: Histogram,
    /// Size of the last snapshot.
    pub snapshot_bytes: AtomicU64,
    pub unmigrated_entries: AtomicU64,
}

/// The service's last reported [`Usage`].
#[derive(Debug, Default)]
pub struct UsageGauges {
    bytes: AtomicU64,
    quota: AtomicU64,
    history_bytes: AtomicU64,
}

impl UsageGauges {
    /// Publishes the usage.
    pub fn set(&self, usage: Option<Usage>) {
        let Usage { bytes, quota, history_bytes } = usage.unwrap_or_default();
        self.bytes.store(bytes, Ordering::Relaxed);
        self.quota.store(quota, Ordering::Relaxed);
        self.history_bytes.store(history_bytes, Ordering::Relaxed);
    }

    /// The usage, or `None` if the service reports none.
    pub fn get(&self) -> Option<Usage> {
        let [bytes, quota, history_bytes] =
            [&self.bytes, &self.quota, &self.history_bytes].map(|gauge| gauge.load(Ordering::Relaxed));
        (quota > 0).then_some(Usage { bytes, quota, history_bytes })
    }
}

/// A histogram with buckets from 20 microseconds to 10 seconds.
fn durations() -> Histogram {
    let decades = [1e-5, 1e-4, 1e-3, 1e-2, 1e-1, 1.0];
    Histogram::new(decades.into_iter().flat_map(|decade| [2.0 * decade, 5.0 * decade, 10.0 * decade]))
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            stages: Default::default(),
            messages_received: Counters::new("type", []),
            messages_sent: Counters::new("type", []),
            requests_received: Counter::default(),
            replies_sent: Counter::default(),
            unordered_reads: Counter::default(),
            verified: Counters::new("kind", ["message", "request"]),
            verify_bursts: Counter::default(),
            ignored: Counters::new("reason", []),
            core_turns: Counter::default(),
            timers_expired: Counters::new("timer", Timer::ALL.map(Timer::name)),
            view_changes: Counters::new("reason", Reason::ALL.into_iter().filter(|reason| !reason.is_rotation()).map(Reason::name)),
            views_entered: Counter::default(),
            rotations: Counter::default(),
            checkpoints: Counter::default(),
            alarms: Counters::new("alarm", Alarm::NAMES),
            proposed_time_ahead: AtomicI64::new(0),
            journal_syncs: Counter::default(),
            journal_written_bytes: Counter::default(),
            journal_records: Counter::default(),
            journal_groups: durations(),
            batches_executed: Counter::default(),
            null_requests_executed: Counter::default(),
            requests_executed: Counter::default(),
            operations_executed: Counter::default(),
            executions: durations(),
            transfers: Counter::default(),
            installed: Counter::default(),
            fetched_bytes: Counter::default(),
            usage: UsageGauges::default(),
            snapshots: durations(),
            snapshot_bytes: AtomicU64::new(0),
            unmigrated_entries: AtomicU64::new(0),
        }
    }
}

impl Meters {
    /// Adds CPU time to a stage.
    pub fn add_cpu_time(&self, stage: Stage, time: Duration) {
        if let Some(cpu_times) = self.stages.get(stage as usize) {
            cpu_times.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
        }
    }

    /// The CPU time spent on each stage since the start.
    pub fn cpu_times(&self) -> impl Iterator<Item = (Stage, Duration)> {
        let cpu_times = self.stages.iter().map(|cpu_times| Duration::from_nanos(cpu_times.load(Ordering::Relaxed)));
        Stage::ALL.into_iter().zip(cpu_times)
    }

    /// Registers the metrics. The registry appends `_total` to counter names and a full stop to help texts.
    pub fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("pbft");
        self.register_messages(registry);
        self.register_agreement(registry);
        self.register_journal(registry);
        self.register_execution(registry);
    }

    fn register_messages(&self, registry: &mut Registry) {
        let received = self.messages_received.family.clone();
        registry.register("messages_received", "Messages received from replicas and decoded, by type", received);
        let sent = self.messages_sent.family.clone();
        registry.register("messages_sent", "Messages sent to replicas, once per recipient, by type", sent);
        let requests = self.requests_received.clone();
        registry.register("requests_received", "Requests received from clients and decoded, including refused ones", requests);
        registry.register("replies_sent", "Replies to clients", self.replies_sent.clone());
        registry.register("unordered_reads", "Operations answered without ordering", self.unordered_reads.clone());
        registry.register("verified", "Messages and requests with valid signatures", self.verified.family.clone());
        let bursts = self.verify_bursts.clone();
        registry.register("verify_bursts", "Groups of messages or requests verified together", bursts);
    }

    fn register_agreement(&self, registry: &mut Registry) {
        let ignored = self.ignored.family.clone();
        let help = "Replica messages that had no effect, such as late and duplicate ones, by reason";
        registry.register("messages_ignored", help, ignored);
        registry.register("core_turns", "Iterations of the core's loop, one per burst of messages", self.core_turns.clone());
        registry.register("timers_expired", "Timers that expired, by timer", self.timers_expired.family.clone());
        registry.register(
            "view_changes",
            "Views that this replica left other than by rotation, by reason",
            self.view_changes.family.clone(),
        );
        registry.register("views_entered", "Views that this replica entered other than by rotation", self.views_entered.clone());
        registry.register("rotations", "Views that this replica entered by rotation", self.rotations.clone());
        registry.register("checkpoints_stable", "Checkpoints that became stable", self.checkpoints.clone());
        registry.register("alarms", "Alarms raised, by alarm; a correct cluster raises none", self.alarms.family.clone());
    }

    fn register_journal(&self, registry: &mut Registry) {
        let syncs = self.journal_syncs.clone();
        registry.register("journal_syncs", "Fsyncs of journal files and directories", syncs);
        let written = self.journal_written_bytes.clone();
        registry.register("journal_written_bytes", "Bytes written for the journal, including zeros in new segments", written);
        registry.register("journal_records", "Records made durable", self.journal_records.clone());
        let groups = self.journal_groups.clone();
        registry.register("journal_group_duration_seconds", "Time to make a group of records durable", groups);
        let snapshots = self.snapshots.clone();
        registry.register("snapshot_duration_seconds", "Time to make a snapshot durable", snapshots);
    }

    fn register_execution(&self, registry: &mut Registry) {
        registry.register("batches_executed", "Batches executed, excluding null requests", self.batches_executed.clone());
        registry.register("null_requests_executed", "Null requests executed", self.null_requests_executed.clone());
        registry.register("requests_executed", "Requests in executed batches", self.requests_executed.clone());
        registry.register("operations_executed", "Operations in executed batches", self.operations_executed.clone());
        let help = "Time to execute a batch, including hashing at checkpoints";
        registry.register("execution_duration_seconds", help, self.executions.clone());
        registry.register("state_transfers_started", "State transfers started", self.transfers.clone());
        registry.register("states_installed", "Fetched states that were installed", self.installed.clone());
        let fetched = self.fetched_bytes.clone();
        registry.register("state_fetched_bytes", "Bytes of chunks fetched for installed states", fetched);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::encoding::prometheus_text::encode;

    #[test]
    fn each_stage_has_its_own_counter() {
        let meters = Meters::default();
        for (number, stage) in (1..).zip(Stage::ALL) {
            meters.add_cpu_time(stage, Duration::from_secs(number));
        }
        let cpu_times: Vec<u64> = meters.cpu_times().map(|(_, time)| time.as_secs()).collect();
        assert_eq!(cpu_times, [1, 2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn known_labels_start_at_zero_and_others_appear_on_first_use() {
        let meters = Meters::default();
        meters.view_changes.add("no_heartbeat", 2);
        meters.messages_sent.add("commit", 3);
        let mut registry = Registry::default();
        meters.register(&mut registry);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        for line in [
            "# HELP pbft_view_changes_total Views that this replica left other than by rotation, by reason.",
            "# TYPE pbft_view_changes_total counter",
            "pbft_view_changes_total{reason=\"no_heartbeat\"} 2",
            "pbft_view_changes_total{reason=\"late_request\"} 0",
            "pbft_alarms_total{alarm=\"rolled_back\"} 0",
            "pbft_messages_sent_total{type=\"commit\"} 3",
            "pbft_journal_group_duration_seconds_bucket{le=\"2e-05\"} 0",
            "pbft_journal_group_duration_seconds_bucket{le=\"10\"} 0",
            "pbft_journal_syncs_total 0",
        ] {
            assert!(text.lines().any(|other| other == line), "no {line:?} in:\n{text}");
        }
    }
}
