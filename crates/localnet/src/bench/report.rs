//! Computes the benchmark's figures from the raw data. [`Report`] is also the JSON output.

use super::figures::{ratio, rounded};
use super::fill::Fill;
use super::floor::{SignatureCost, cores};
use super::folder::Durability;
use super::meter::Readings;
use super::metrics::Metrics;
use super::process::ResourceUsage;
use super::target::Target;
use super::traffic::{LinkSettings, Traffic};
use super::workload::{Grouping, Workload};
use hdrhistogram::Histogram;
use pbft_admin::ceremony::profile::Profile;
use pbft_message::{ReplicaId, ReplicaReport, View};
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::time::Duration;

/// The settings and results of one measurement. A figure that could not be measured is `None`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub ok: bool,
    pub replicas: usize,
    pub clients: usize,
    pub in_flight: usize,
    #[serde(serialize_with = "grouping")]
    pub ops_per_request: Grouping,
    pub payload_bytes: usize,
    pub keys: u64,
    pub reads_percent: u8,
    pub service: String,
    /// The value of `--operation`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The storage of the replicas' homes, if known.
    pub durability: Option<Durability>,
    /// The scheduled operations per second, with `--rate`.
    pub rate: Option<f64>,
    /// The replicas' base timeout, if known.
    pub base_timeout_ms: Option<f64>,
    /// The replicas' profile, if known.
    pub profile: Option<Profile>,
    /// The emulated link, if any.
    pub link: Option<LinkSettings>,
    /// The time and speed of writing every key first, if that was done.
    pub fill: Option<Fill>,
    pub duration_s: f64,
    /// The number of answered operations.
    pub operations: u64,
    pub throughput_ops_per_s: f64,
    /// The lowest throughput of any client divided by the mean: 1 is fair, 0 means that a client was starved.
    pub least_client_share: Option<f64>,
    pub latency_ms: Option<Latency>,
    pub cpu_us_per_op: CpuPerOperation,
    /// CPU time by pipeline stage. Time outside all stages is listed as `quic`.
    pub stage_us_per_op: BTreeMap<String, ReplicaCost>,
    pub mean_ops_per_request: Option<f64>,
    /// The mean number of requests per sequence number.
    pub requests_per_batch: Option<f64>,
    /// The signature floor. `floor_fraction` is the throughput divided by it.
    pub floor: Option<Floor>,
    pub floor_fraction: Option<f64>,
    /// This and the following `per_op` figures are means over the honest replicas.
    pub fsyncs_per_op: Option<f64>,
    pub journal_bytes_per_op: Option<f64>,
    /// All file writes: the journal, its preallocated space, snapshots and the log.
    pub written_bytes_per_op: Option<f64>,
    pub sent_bytes_per_op: Option<f64>,
    /// The traffic between replicas, if their links are emulated.
    pub traffic: Option<Traffic>,
    /// The highest peak resident memory of any honest replica.
    pub rss_mb: Option<f64>,
    pub view: Option<u64>,
    /// View changes after the warm-up.
    pub view_changes: u64,
    /// The honest replicas that did not answer the final status query.
    pub unreachable: Vec<ReplicaId>,
    /// The number of scheduled operations without an answer at the end, with `--rate`.
    pub unanswered: Option<u64>,
    /// The number of failed operations.
    pub errors: u64,
    pub errors_by_name: BTreeMap<&'static str, u64>,
    /// The reason for the first refusal of a call, which may have come during the warm-up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_refusal: Option<String>,
    pub by_replica: Vec<ReplicaUsage>,
}

/// Latency statistics, in milliseconds.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Latency {
    pub mean: f64,
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub p999: f64,
    pub max: f64,
}

/// CPU microseconds per answered operation.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct CpuPerOperation {
    /// The sum over all clients.
    pub client: Option<f64>,
    #[serde(flatten)]
    pub replicas: ReplicaCost,
    /// The sum over all clients and replicas.
    pub total: Option<f64>,
}

/// The replicas' CPU microseconds per operation. The roles have figures only if one primary has led throughout.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct ReplicaCost {
    /// The mean over the honest replicas.
    pub replica: Option<f64>,
    pub primary: Option<f64>,
    /// The mean over the honest backups.
    pub backup: Option<f64>,
}

/// The upper bound that signature costs put on throughput.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Floor {
    pub cores: usize,
    #[serde(flatten)]
    pub signatures: SignatureCost,
    /// The throughput if clients and replicas did nothing but sign and verify requests.
    pub ops_per_s: f64,
}

/// The resource usage of one replica.
#[derive(Clone, Debug, Serialize)]
pub struct ReplicaUsage {
    pub replica: ReplicaId,
    /// `primary` or `backup`, or `varying` if the primary has changed, followed by the strategy if the replica is Byzantine.
    pub role: String,
    pub cpu_us_per_op: Option<f64>,
    pub rss_mb: f64,
    /// CPU microseconds per operation, by thread name.
    pub threads_us_per_op: BTreeMap<String, Option<f64>>,
}

/// Converts totals into figures per operation and per role.
struct PerOperation<'a> {
    measured: &'a Measured,
    operations: f64,
    /// `None` if the primary has changed.
    primary: Option<ReplicaId>,
    honest: Vec<ReplicaId>,
}

impl Report {
    pub fn new(target: &Target, workload: &Workload, measured: &Measured) -> Self {
        let readings = &measured.readings;
        let per_op = PerOperation::new(target, measured);
        let throughput = readings.operations as f64 / measured.time.as_secs_f64();
        let requests = measured.progress(|report| report.requests_executed);
        let batches = measured.progress(|report| report.executed.0);
        let mean_ops_per_request = match workload.grouping {
            // Unordered reads are not requests, and have no signature floor.
            _ if workload.reads_percent > 0 => None,
            Grouping::Fixed(count) => Some(count.get() as f64),
            Grouping::Auto => requests.and_then(|requests| ratio(per_op.operations, requests)),
        };
        let floor = measured.signatures.zip(mean_ops_per_request).map(|(signatures, operations)| {
            let ops_per_s = signatures.floor(cores(), target.genesis.replica_count(), operations);
            Floor { cores: cores(), signatures: signatures.rounded(), ops_per_s: rounded(ops_per_s) }
        });
        let written = per_op.honest_usage().filter_map(|used| Some(used.written_bytes? as f64));
        let by_replica = measured.replicas.iter().map(|(id, used)| per_op.replica_usage(*id, used, target));
        let traffic = |bytes| Traffic::new(bytes, readings.operations, workload.payload, target.genesis.replica_count());
        Self {
            ok: readings.operations > 0,
            replicas: target.genesis.replica_count(),
            clients: target.clients.len(),
            in_flight: workload.operations_in_flight(),
            ops_per_request: workload.grouping,
            payload_bytes: workload.payload,
            keys: workload.keys,
            reads_percent: workload.reads_percent,
            service: target.genesis.service.name.clone(),
            operation: workload.calls.as_ref().map(|calls| calls.template.clone()),
            durability: target.durability,
            rate: workload.rate,
            base_timeout_ms: target.base_timeout.map(|time| rounded(time.as_secs_f64() * 1e3)),
            profile: target.profile,
            link: target.link.map(LinkSettings),
            fill: measured.fill,
            duration_s: rounded(measured.time.as_secs_f64()),
            operations: readings.operations,
            throughput_ops_per_s: rounded(throughput),
            least_client_share: ratio(measured.min_answered as f64 * target.clients.len() as f64, per_op.operations),
            latency_ms: Latency::of(&readings.latency),
            cpu_us_per_op: per_op.cpu(),
            stage_us_per_op: per_op.stages(),
            mean_ops_per_request: mean_ops_per_request.map(rounded),
            requests_per_batch: requests.zip(batches).and_then(|(requests, batches)| ratio(requests, batches)),
            floor,
            floor_fraction: floor.and_then(|floor| ratio(throughput, floor.ops_per_s)),
            fsyncs_per_op: per_op.mean_per_replica(per_op.increase("pbft_journal_syncs_total")),
            journal_bytes_per_op: per_op.mean_per_replica(per_op.increase("pbft_journal_written_bytes_total")),
            written_bytes_per_op: per_op.mean_per_replica(written),
            sent_bytes_per_op: per_op.mean_per_replica(per_op.increase("pbft_network_sent_bytes_total")),
            traffic: measured.link_bytes.map(traffic),
            rss_mb: per_op.honest_usage().map(|used| used.resident_bytes).max().map(megabytes),
            view: measured.most_advanced().map(|report| report.view.0),
            view_changes: measured.progress(|report| report.view_changes).map_or(0, |count| count as u64),
            unreachable: target.honest().filter(|replica| !measured.last.contains_key(replica)).collect(),
            unanswered: workload.rate.map(|_| readings.unanswered),
            errors: readings.error_count(),
            errors_by_name: readings.errors.clone(),
            first_refusal: workload.calls.as_ref().and_then(|calls| calls.first_refusal()),
            by_replica: by_replica.collect(),
        }
    }
}

impl Latency {
    pub fn of(latency: &Histogram<u64>) -> Option<Self> {
        let millis = |micros: u64| rounded(micros as f64 / 1e3);
        let at = |quantile| millis(latency.value_at_quantile(quantile));
        (!latency.is_empty()).then(|| Self {
            mean: rounded(latency.mean() / 1e3),
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: millis(latency.max()),
        })
    }
}

impl Measured {
    /// The report of the replica that has executed the most.
    fn most_advanced(&self) -> Option<&ReplicaReport> {
        self.last.values().max_by_key(|report| report.executed)
    }

    /// The view, if it was the same throughout the measurement.
    fn lasting_view(&self) -> Option<View> {
        let last = self.most_advanced()?;
        let first = self.first.get(&last.replica)?;
        (first.view == last.view).then_some(last.view)
    }

    /// The increase of a counter during the measurement, at the replica that has executed the most.
    fn progress(&self, number: impl Fn(&ReplicaReport) -> u64) -> Option<f64> {
        let last = self.most_advanced()?;
        Some(number(last).saturating_sub(number(self.first.get(&last.replica)?)) as f64)
    }
}

impl<'a> PerOperation<'a> {
    fn new(target: &Target, measured: &'a Measured) -> Self {
        let primary = measured.lasting_view().map(|view| target.genesis.primary(view));
        let honest = measured.replicas.keys().copied().filter(|id| !target.liars.contains_key(id)).collect();
        Self { measured, operations: measured.readings.operations as f64, primary, honest }
    }

    fn honest_usage(&self) -> impl Iterator<Item = &ResourceUsage> {
        self.honest.iter().filter_map(|id| self.measured.replicas.get(id))
    }

    fn cpu(&self) -> CpuPerOperation {
        let replicas = self.measured.replicas.values().map(|used| used.cpu).reduce(Duration::saturating_add);
        let clients = self.measured.clients.as_ref().map(|used| used.cpu);
        CpuPerOperation {
            client: clients.and_then(|clients| self.micros(clients)),
            replicas: self.by_role(|id| Some(self.measured.replicas.get(&id)?.cpu.as_secs_f64())),
            total: replicas.zip(clients).and_then(|(replicas, clients)| self.micros(replicas.saturating_add(clients))),
        }
    }

    /// The cost of each stage. CPU time outside all stages is attributed to `quic`.
    fn stages(&self) -> BTreeMap<String, ReplicaCost> {
        let stages_of = |id: ReplicaId| -> BTreeMap<String, f64> {
            let metrics = self.measured.metrics.get(&id);
            let mut stages =
                metrics.map(|(before, after)| after.increase_by_label(before, "pbft_stage_cpu_seconds_total")).unwrap_or_default();
            let known: f64 = stages.values().sum();
            if let Some(used) = self.measured.replicas.get(&id).filter(|_| !stages.is_empty()) {
                stages.insert("quic".to_owned(), (used.cpu.as_secs_f64() - known).max(0.0));
            }
            stages
        };
        let by_replica: BTreeMap<ReplicaId, _> = self.measured.replicas.keys().map(|id| (*id, stages_of(*id))).collect();
        let cost = |stage: &String| self.by_role(|id| by_replica.get(&id)?.get(stage).copied());
        by_replica.values().flat_map(BTreeMap::keys).map(|stage| (stage.clone(), cost(stage))).collect()
    }

    /// Converts each replica's CPU seconds into microseconds per operation.
    fn by_role(&self, seconds: impl Fn(ReplicaId) -> Option<f64>) -> ReplicaCost {
        let micros = |id: &ReplicaId| Some(seconds(*id)? * 1e6);
        let replica = self.mean_per_replica(self.honest.iter().filter_map(micros));
        let Some(primary) = self.primary else { return ReplicaCost { replica, primary: None, backup: None } };
        let backups = self.honest.iter().filter(|id| **id != primary);
        ReplicaCost {
            replica,
            primary: micros(&primary).and_then(|micros| ratio(micros, self.operations)),
            backup: self.mean_per_replica(backups.filter_map(micros)),
        }
    }

    /// The increase of a counter at each honest replica that exports it.
    fn increase(&self, counter: &str) -> impl Iterator<Item = f64> {
        let metrics = self.honest.iter().filter_map(|id| self.measured.metrics.get(id));
        metrics.filter_map(move |(before, after)| after.increase(before, counter))
    }

    /// The mean of the replicas' amounts, per operation.
    fn mean_per_replica(&self, amounts: impl Iterator<Item = f64>) -> Option<f64> {
        let amounts: Vec<f64> = amounts.collect();
        ratio(amounts.iter().sum(), amounts.len() as f64 * self.operations)
    }

    fn micros(&self, cpu: Duration) -> Option<f64> {
        ratio(cpu.as_secs_f64() * 1e6, self.operations)
    }

    fn replica_usage(&self, replica: ReplicaId, used: &ResourceUsage, target: &Target) -> ReplicaUsage {
        let role = match self.primary {
            Some(primary) if primary == replica => "primary",
            Some(_) => "backup",
            None => "varying",
        };
        let lie = target.liars.get(&replica).map(|lie| format!(", {lie}")).unwrap_or_default();
        ReplicaUsage {
            replica,
            role: format!("{role}{lie}"),
            cpu_us_per_op: self.micros(used.cpu),
            rss_mb: megabytes(used.resident_bytes),
            threads_us_per_op: used.threads.iter().map(|(name, cpu)| (name.clone(), self.micros(*cpu))).collect(),
        }
    }
}

fn megabytes(bytes: u64) -> f64 {
    rounded(bytes as f64 / 1e6)
}

fn grouping<S: Serializer>(grouping: &Grouping, serializer: S) -> Result<S::Ok, S::Error> {
    match grouping {
        Grouping::Fixed(count) => serializer.serialize_u64(count.get() as u64),
        Grouping::Auto => serializer.serialize_str("auto"),
    }
}

/// The raw data of the measured interval.
pub struct Measured {
    pub fill: Option<Fill>,
    /// The signature costs, measured beforehand. Present only if the benchmark started the replicas itself.
    pub signatures: Option<SignatureCost>,
    /// The actual length of the interval.
    pub time: Duration,
    /// The sum of all clients' readings.
    pub readings: Readings,
    /// The number of operations answered for the client with the fewest answers.
    pub min_answered: u64,
    /// The usage of this process, which runs all clients. `None` without `/proc`.
    pub clients: Option<ResourceUsage>,
    /// The usage of each replica process, where known.
    pub replicas: BTreeMap<ReplicaId, ResourceUsage>,
    /// Each replica's metrics at the start and at the end.
    pub metrics: BTreeMap<ReplicaId, (Metrics, Metrics)>,
    /// The bytes sent between replicas, if their links are emulated.
    pub link_bytes: Option<u64>,
    /// The honest replicas' status reports at the start.
    pub first: BTreeMap<ReplicaId, ReplicaReport>,
    /// The honest replicas' status reports at the end.
    pub last: BTreeMap<ReplicaId, ReplicaReport>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_roles_have_figures_only_under_a_lasting_primary() {
        let measured = Measured {
            fill: None,
            signatures: None,
            time: Duration::from_secs(1),
            readings: Readings::new().unwrap(),
            min_answered: 0,
            clients: None,
            replicas: BTreeMap::new(),
            metrics: BTreeMap::new(),
            link_bytes: None,
            first: BTreeMap::new(),
            last: BTreeMap::new(),
        };
        let figures = |primary| {
            let per_op = PerOperation { measured: &measured, operations: 1e6, primary, honest: (0..4).map(ReplicaId).collect() };
            let cost = per_op.by_role(|id| Some(if id == ReplicaId(1) { 6.0 } else { 2.0 }));
            [cost.replica, cost.primary, cost.backup]
        };
        assert_eq!(figures(Some(ReplicaId(1))), [Some(3.0), Some(6.0), Some(2.0)]);
        assert_eq!(figures(None), [Some(3.0), None, None]);
    }
}
