//! Runs one measurement: signature costs, warm-up, the measured interval and the report.

use super::fill::Fill;
use super::floor::SignatureCost;
use super::load::Load;
use super::metrics::Metrics;
use super::process::ResourceUsage;
use super::report::{Measured, Report};
use super::submitter::Submitter;
use super::target::Target;
use super::workload::Workload;
use crate::Links;
use pbft_message::ReplicaId;
use pbft_os::command::failure::Failure;
use pbft_os::command::progress::Progress;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The duration of the signature measurement.
const SIGNATURE_TIME: Duration = Duration::from_millis(300);
/// The largest batch of signatures that a replica verifies at once.
const MAX_VERIFY_BATCH: usize = 256;
/// The interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The durations of a measurement's phases.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// The time under load before the measurement starts.
    pub warmup: Duration,
    /// The length of the measured interval.
    pub duration: Duration,
}

/// The resource usage and metrics at one instant.
struct Sample {
    at: Instant,
    link_bytes: Option<u64>,
    metrics: BTreeMap<ReplicaId, Metrics>,
    clients: Option<ResourceUsage>,
    replicas: BTreeMap<ReplicaId, ResourceUsage>,
}

/// Measures `target` under `workload`.
pub async fn run(target: &mut Target, workload: &Workload, times: Times, progress: &Progress) -> Result<Report, Failure> {
    workload.check(&target.genesis, target.service)?;
    let signatures = match target.is_own() {
        true => Some(signatures(target, workload, progress).await?),
        false => None,
    };
    let clients = target.clients.iter().map(|client| Submitter::native(client.clone(), workload.grouping));
    let clients: Vec<Submitter> = clients.collect();
    let fill = Fill::measure(&clients, target.format(), workload, progress).await?;
    let load = Load::start(clients, target.format(), workload)?;
    wait(&load, "warming up", times.warmup, progress).await;
    let before = Sample::now(target).await;
    load.take()?;
    let measure = async {
        wait(&load, "measuring", times.duration, progress).await;
        let after = Sample::now(target).await;
        Ok::<_, Failure>((after, load.min_answered(), load.take()?, load.stop().await?))
    };
    // Collect the reports concurrently, so that waiting for an unresponsive replica does not delay the measurement.
    let (first, measured) = tokio::join!(target.reports(), measure);
    let (after, min_answered, mut readings, late) = measured?;
    let last = target.reports().await;
    if workload.rate.is_some() {
        readings.add_late(&late);
    }
    target.check()?;
    let measured = Measured {
        signatures,
        fill,
        time: after.at.saturating_duration_since(before.at),
        readings,
        min_answered,
        clients: after.clients.zip(before.clients).map(|(after, before)| after.since(&before)),
        replicas: pairs(&before.replicas, &after.replicas).map(|(id, before, after)| (id, after.since(before))).collect(),
        metrics: pairs(&before.metrics, &after.metrics).map(|(id, before, after)| (id, (before.clone(), after.clone()))).collect(),
        link_bytes: after.link_bytes.zip(before.link_bytes).map(|(after, before)| after.saturating_sub(before)),
        first,
        last,
    };
    Ok(Report::new(target, workload, &measured))
}

/// Measures signature costs with the number of keys and the batch size that the workload will produce.
async fn signatures(target: &Target, workload: &Workload, progress: &Progress) -> Result<SignatureCost, Failure> {
    progress.set_message("measuring signature costs");
    let keys = target.clients.len();
    let batch = workload.requests_in_flight(keys).min(MAX_VERIFY_BATCH);
    let measure = move || SignatureCost::measure(keys, batch, SIGNATURE_TIME);
    tokio::task::spawn_blocking(measure).await.map_err(Failure::io)
}

/// Waits for `time` while showing the current throughput.
pub async fn wait(load: &Load, phase: &str, time: Duration, progress: &Progress) {
    let started = Instant::now();
    progress.set_message(phase);
    while let Some(left) = time.checked_sub(started.elapsed()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left.min(PROGRESS_INTERVAL)).await;
        let (passed, whole) = (started.elapsed().as_secs_f64(), time.as_secs_f64());
        progress.set_message(format!("{phase}: {passed:.0} of {whole:.0} s, {:.0} operations/s", load.answered() as f64 / passed));
    }
}

impl Sample {
    /// Scrapes the metrics first: that is the slow part, and the usage must be read close to the timestamp.
    async fn now(target: &Target) -> Self {
        let mut scrapes = Vec::new();
        for (replica, address) in target.metrics() {
            scrapes.push((replica, tokio::spawn(Metrics::scrape(address))));
        }
        let mut metrics = BTreeMap::new();
        for (replica, answer) in scrapes {
            metrics.extend(answer.await.ok().flatten().map(|found| (replica, found)));
        }
        let clients = ResourceUsage::of(std::process::id()).map(|usage| usage.without_thread(Links::THREAD));
        Self { metrics, clients, replicas: target.resource_usage(), link_bytes: target.link_bytes(), at: Instant::now() }
    }
}

/// Pairs the values of the replicas that appear in both maps.
fn pairs<'a, T>(
    before: &'a BTreeMap<ReplicaId, T>,
    after: &'a BTreeMap<ReplicaId, T>,
) -> impl Iterator<Item = (ReplicaId, &'a T, &'a T)> {
    after.iter().filter_map(|(id, last)| Some((*id, before.get(id)?, last)))
}
