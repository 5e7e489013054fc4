//! The gateway's Prometheus metrics.

use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::time::Duration;
use tonic::Code;

type Durations = Family<[(&'static str, &'static str); 1], Histogram, fn() -> Histogram>;

/// The metrics. No label holds text from a client.
pub struct Metrics {
    registry: Registry,
    requests: Family<[(&'static str, String); 2], Counter>,
    durations: Durations,
    pub connections: Gauge,
    pub streams: Gauge,
    pub watchers: Gauge,
    pub replicas_connected: Gauge,
    pub revision: Gauge,
    pub events: Counter,
    pub catch_up_pages: Counter,
    pub slow_clients: Counter,
}

impl Metrics {
    pub fn new() -> Self {
        let mut registry = Registry::with_prefix("pbft_gateway");
        let requests = Family::default();
        registry.register("requests", "Finished calls and streams", requests.clone());
        let durations = Durations::new_with_constructor(|| Histogram::new(exponential_buckets(0.0005, 2.0, 16)));
        registry.register("request_duration_seconds", "Duration of unary calls", durations.clone());
        let mut gauge = |name: &str, help: &str| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let connections = gauge("connections", "Open client connections");
        let streams = gauge("streams", "Open watch and keep-alive streams");
        let watchers = gauge("watchers", "Active watchers");
        let replicas_connected = gauge("replicas_connected", "Replicas that the gateway is connected to");
        let revision = gauge("revision", "Highest revision reported to a client");
        let mut counter = |name: &str, help: &str| {
            let counter = Counter::default();
            registry.register(name, help, counter.clone());
            counter
        };
        Self {
            events: counter("watch_events", "Events sent to watchers"),
            catch_up_pages: counter("watch_catch_up_pages", "Pages of older events fetched for watchers"),
            slow_clients: counter("slow_clients_disconnected", "Connections closed to free the memory of unread responses"),
            registry,
            requests,
            durations,
            connections,
            streams,
            watchers,
            replicas_connected,
            revision,
        }
    }

    /// Counts a finished call or stream.
    pub fn count(&self, method: &'static str, code: Code) {
        self.requests.get_or_create(&[("method", method.to_owned()), ("code", format!("{code:?}"))]).inc();
    }

    /// Records the duration of a unary call.
    pub fn time(&self, method: &'static str, duration: Duration) {
        self.durations.get_or_create(&[("method", method)]).observe(duration.as_secs_f64());
    }

    /// The page for `/metrics`.
    pub fn page(&self) -> String {
        let mut page = String::new();
        // Writing to a string cannot fail.
        let _ = prometheus_text::encode(&mut page, &self.registry);
        page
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
