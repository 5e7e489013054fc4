//! The load levels and combined results of `pbft bench --sweep`.

use super::figures::number;
use super::plot::{Point, draw};
use super::report::{Latency, Report};
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_table, print_text};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// The results of measurements at increasing load.
#[derive(Clone, Debug, Serialize)]
pub struct Sweep {
    pub ok: bool,
    /// One report per level, lowest load first.
    pub levels: Vec<Report>,
    /// The path of the plot, if one was written.
    pub plot: Option<PathBuf>,
}

/// The operations in flight per client at each level: the powers of two below `max`, then `max`.
pub fn levels(max: usize) -> Vec<usize> {
    let powers = std::iter::successors(Some(1usize), |level| level.checked_mul(2)).take_while(|level| *level < max);
    powers.chain([max]).collect()
}

impl Sweep {
    pub fn new(levels: Vec<Report>) -> Self {
        Self { ok: levels.iter().all(|report| report.ok), levels, plot: None }
    }

    /// Writes the latency plot to `file`.
    pub fn plot(&mut self, file: &Path) -> Result<(), Failure> {
        let Some(first) = self.levels.first() else { return Ok(()) };
        let (replicas, clients, payload, service) = (first.replicas, first.clients, first.payload_bytes, &first.service);
        let title =
            format!("{replicas} replicas, {clients} clients, {payload} bytes, service {service}; labels: in flight per client");
        let point = |report: &Report| {
            let Latency { p50, p99, p999, .. } = report.latency_ms?;
            Some(Point { in_flight: report.in_flight, throughput: report.throughput_ops_per_s, latencies: [p50, p99, p999] })
        };
        draw(file, &title, &self.levels.iter().filter_map(point).collect::<Vec<_>>())?;
        self.plot = Some(file.to_owned());
        Ok(())
    }

    /// Prints one table row per level.
    pub fn show(&self) {
        let row = |report: &Report| {
            let latency = |of: fn(Latency) -> f64| number(report.latency_ms.map(of));
            [
                report.in_flight.to_string(),
                format!("{:.0}", report.throughput_ops_per_s),
                latency(|latency| latency.p50),
                latency(|latency| latency.p99),
                latency(|latency| latency.p999),
                number(report.cpu_us_per_op.total),
                report.errors.to_string(),
            ]
        };
        let header = ["in flight per client", "operations/s", "p50 ms", "p99 ms", "p99.9 ms", "CPU us/op", "errors"];
        if let Some(highest) = self.levels.last() {
            print_text(&highest.settings());
        }
        print_table(&header, self.levels.iter().map(row));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_double_up_to_the_maximum() {
        assert_eq!(levels(1), [1]);
        assert_eq!(levels(8), [1, 2, 4, 8]);
        assert_eq!(levels(100), [1, 2, 4, 8, 16, 32, 64, 100]);
    }
}
