//! The gateway's Prometheus metrics. Those that mean the same as one of etcd's have its name, for etcd's alerts and dashboard.

mod calls;
mod cluster;
mod process;
mod register;

use crate::methods::Method;
use calls::CallMetrics;
pub use cluster::ClusterMetrics;
use process::ProcessMetrics;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use register::add;
use std::sync::Arc;
use std::time::Instant;
use tonic::Code;

/// The metrics. No label holds text from a client.
pub struct Metrics {
    registry: Registry,
    calls: CallMetrics,
    pub cluster: ClusterMetrics,
    pub connections: Gauge,
    pub streams: Gauge,
    pub watchers: Gauge,
    pub events: Counter,
    pub catch_up_pages: Counter,
    pub slow_clients: Counter,
    pub received_bytes: Counter,
    pub sent_bytes: Counter,
}

impl Metrics {
    pub fn new() -> Self {
        let mut all = Registry::default();
        let registry = &mut all;
        registry.register_collector(Box::new(ProcessMetrics::new()));
        Self {
            calls: CallMetrics::new(registry),
            cluster: ClusterMetrics::new(registry),
            connections: add(registry, &["pbft_gateway_connections"], "Open client connections"),
            streams: add(registry, &["pbft_gateway_streams"], "Open streams"),
            watchers: add(registry, &["pbft_gateway_watchers", "etcd_debugging_mvcc_watcher_total"], "Active watchers"),
            events: add(registry, &["pbft_gateway_watch_events", "etcd_debugging_mvcc_events"], "Events sent to watchers"),
            catch_up_pages: add(registry, &["pbft_gateway_watch_catch_up_pages"], "Pages of older events fetched for watchers"),
            slow_clients: add(
                registry,
                &["pbft_gateway_slow_clients_disconnected"],
                "Connections closed to free the memory of unread responses",
            ),
            received_bytes: add(registry, &["etcd_network_client_grpc_received_bytes"], "Bytes of the clients' requests"),
            sent_bytes: add(registry, &["etcd_network_client_grpc_sent_bytes"], "Bytes of the responses to clients"),
            registry: all,
        }
    }

    /// The page for `/metrics`.
    pub fn page(&self) -> String {
        let mut page = String::new();
        // Writing to a string cannot fail.
        let _ = prometheus_text::encode(&mut page, &self.registry);
        page
    }
}

/// Counts one call or stream. If it is dropped unfinished, the client has cancelled the call.
pub struct CallRecord {
    metrics: Arc<Metrics>,
    method: &'static Method,
    started: Instant,
    code: Code,
}

impl CallRecord {
    pub fn start(metrics: &Arc<Metrics>, method: &'static Method) -> Self {
        metrics.calls.start(method);
        Self { metrics: metrics.clone(), method, started: Instant::now(), code: Code::Cancelled }
    }

    pub fn finish(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for CallRecord {
    fn drop(&mut self) {
        self.metrics.calls.finish(self.method, self.code, self.started.elapsed());
    }
}

/// Adds one to a gauge for as long as it exists.
pub struct GaugeGuard(Gauge);

impl GaugeGuard {
    pub fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}
