//! Measures a server that speaks etcd's API, such as etcd or the gateway, with the benchmark's load generator.

use super::calls::note_refusal;
use super::existing_keys::check_existing_keys;
use super::figures::rounded;
use super::fill::Fill;
use super::load::Load;
use super::operations::Format;
use super::report::Latency;
use super::run::{Times, wait};
use super::show::percentiles;
use super::submitter::Submitter;
use super::workload::Workload;
use crate::testnet::cluster::REQUEST_TIMEOUT;
use pbft_gateway::EtcdClient;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_table, print_text};
use pbft_os::command::progress::Progress;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Instant;

/// The settings and results of one measurement. The keys mean the same as in a [`Report`](crate::bench::report::Report).
#[derive(Debug, Serialize)]
pub struct EtcdReport {
    pub ok: bool,
    etcd: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    operation: Option<String>,
    clients: usize,
    in_flight: usize,
    payload_bytes: usize,
    keys: u64,
    reads_percent: u8,
    rate: Option<f64>,
    fill: Option<Fill>,
    duration_s: f64,
    operations: u64,
    throughput_ops_per_s: f64,
    latency_ms: Option<Latency>,
    unanswered: Option<u64>,
    errors: u64,
    errors_by_name: BTreeMap<&'static str, u64>,
}

impl EtcdReport {
    /// Each client has a connection of its own, and the clients take the URLs in turn.
    pub async fn measure(
        urls: &[String],
        clients: usize,
        workload: &Workload,
        setup: &[String],
        times: Times,
        progress: &Progress,
    ) -> Result<Self, Failure> {
        let mut submitters = Vec::new();
        for url in urls.iter().cycle().take(clients) {
            let client = EtcdClient::connect(url, REQUEST_TIMEOUT).await;
            let client = client.map_err(|error| Failure::io(format!("cannot connect to {url}: {error}")))?;
            for (calls, operation) in workload.calls.iter().cycle().zip(setup) {
                let answer = calls.send_through(&client, operation).await;
                note_refusal(
                    operation,
                    &answer.map_err(|error| Failure::io(format!("--setup failed at {url}: {error}")))?,
                    progress,
                );
            }
            submitters.push(Submitter::Etcd(client));
        }
        if let Some(client) = submitters.first().filter(|_| workload.calls.is_none()) {
            check_existing_keys(client, workload).await?;
        }
        let fill = Fill::measure(&submitters, Format::COMMAND, workload, progress).await?;
        let load = Load::start(submitters, Format::COMMAND, workload)?;
        wait(&load, "warming up", times.warmup, progress).await;
        let began = load.take().map(|_| Instant::now())?;
        wait(&load, "measuring", times.duration, progress).await;
        let (mut readings, seconds) = (load.take()?, began.elapsed().as_secs_f64());
        let late = load.stop().await?;
        if workload.rate.is_some() {
            readings.add_late(&late);
        }
        Ok(Self {
            ok: readings.operations > 0,
            etcd: urls.to_vec(),
            operation: workload.calls.as_ref().map(|calls| calls.template.clone()),
            clients,
            in_flight: workload.in_flight,
            payload_bytes: workload.payload,
            keys: workload.keys,
            reads_percent: workload.reads_percent,
            rate: workload.rate,
            fill,
            duration_s: rounded(seconds),
            operations: readings.operations,
            throughput_ops_per_s: rounded(readings.operations as f64 / seconds),
            latency_ms: Latency::of(&readings.latency),
            unanswered: workload.rate.map(|_| readings.unanswered),
            errors: readings.error_count(),
            errors_by_name: readings.errors,
        })
    }

    pub fn show(&self) {
        let Self { clients, in_flight, payload_bytes, reads_percent, duration_s, .. } = self;
        let urls = self.etcd.join(", ");
        print_text(&match &self.operation {
            Some(operation) => {
                format!("the gateway at {urls}; {clients} x {in_flight} calls {operation:?} in flight; {duration_s:.1} s")
            }
            None => format!(
                "etcd's API at {urls}; {clients} x {in_flight} operations of {payload_bytes} bytes in flight, {reads_percent} % reads; \
                 {duration_s:.1} s"
            ),
        });
        let rows = [
            ["throughput".to_owned(), format!("{:.0} operations/s", self.throughput_ops_per_s)],
            ["latency, ms".to_owned(), percentiles(self.latency_ms)],
            ["errors".to_owned(), self.errors.to_string()],
        ];
        let unanswered = self.unanswered.map(|count| ["unanswered at the end".to_owned(), count.to_string()]);
        print_table(&["measured", ""], self.fill.map(Fill::row).into_iter().chain(rows).chain(unanswered));
        self.errors_by_name.iter().for_each(|(error, count)| print_text(&format!("{count} operations failed with {error}")));
    }
}
