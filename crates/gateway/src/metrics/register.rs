//! Registers a metric under several names.

use prometheus_client::registry::{Metric, Registry};

/// Creates a metric, and registers it under each of its names.
pub fn add<M: Metric + Clone + Default>(registry: &mut Registry, names: &[&str], help: &str) -> M {
    let metric = M::default();
    names.iter().for_each(|name| registry.register(*name, help, metric.clone()));
    metric
}
