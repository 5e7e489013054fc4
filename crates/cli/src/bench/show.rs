//! A report for people.

use super::folder::Durability;
use super::report::{Floor, Latency, OfReplica, Report, decimals};
use super::workload::Grouping;
use crate::output::{print_table, print_text};

impl Report {
    /// Shows it.
    pub fn show(&self) {
        print_text(&self.settings());
        print_table(&["measured", ""], self.rows());
        if !self.stage_us_per_op.is_empty() {
            let stages = self.stage_us_per_op.iter();
            let rows = stages
                .map(|(stage, cost)| [stage.replace("quic", "quic, and the rest"), number(cost.primary), number(cost.backup)]);
            print_table(&["CPU us/op by stage", "primary", "a backup"], rows);
        }
        if !self.by_replica.is_empty() {
            print_table(&["replica", "role", "CPU us/op", "by thread", "MB"], self.by_replica.iter().map(OfReplica::row));
        }
        for (error, count) in &self.errors_by_name {
            print_text(&format!("{count} operations ended with {error}"));
        }
        for replica in &self.unreachable {
            print_text(&format!("Replica {replica} did not answer at the end: these may be the figures of a cluster without it."));
        }
        if !self.ok {
            print_text(
                "Nothing was answered: a third or more of the replicas are faulty, or the time was too short for this load.",
            );
        } else if self.rate.is_some_and(|rate| self.throughput_ops_per_s < rate * 0.9) {
            print_text("The rate was not reached: operations pile up, and latencies grow with the time measured.");
        }
    }

    /// The main figures, in a line.
    pub fn summary(&self) -> String {
        let latency = named([("p50", self.latency_ms.map(|ms| ms.p50)), ("p99", self.latency_ms.map(|ms| ms.p99))]);
        format!("{} in flight: {:.0} operations/s, {latency} ms", self.in_flight, self.throughput_ops_per_s)
    }

    /// What was measured, in a line.
    pub fn settings(&self) -> String {
        let Self { replicas, clients, in_flight, payload_bytes, service, duration_s, .. } = self;
        let grouping = match self.ops_per_request {
            Grouping::Fixed(count) => count.to_string(),
            Grouping::Auto => "auto".to_owned(),
        };
        let rate = self.rate.map(|rate| format!(", {rate} due a second")).unwrap_or_default();
        let timeout = self.base_timeout_ms.map(|time| format!(" with a time-out of {time} ms")).unwrap_or_default();
        let disk = if self.durability == Some(Durability::Memory) { ", no disk" } else { "" };
        format!(
            "{replicas} replicas{timeout}{disk}, service {service}; {clients} x {in_flight} operations of {payload_bytes} bytes \
             in flight{rate}, operations a request: {grouping}; {duration_s:.1} s"
        )
    }

    fn rows(&self) -> Vec<[String; 2]> {
        let cpu = &self.cpu_us_per_op;
        let latency = self.latency_ms.map_or("-".to_owned(), |Latency { p50, p90, p99, p999, max, .. }| {
            named([("p50", Some(p50)), ("p90", Some(p90)), ("p99", Some(p99)), ("p99.9", Some(p999)), ("max", Some(max))])
        });
        let signatures = self.floor.map_or("-".to_owned(), |Floor { signatures: cost, .. }| {
            let times = named([("sign", Some(cost.sign_us)), ("verify", Some(cost.verify_us))]);
            format!("{times} ({} at once, signers: {})", cost.batch, cost.keys)
        });
        let floor = self.floor.zip(self.floor_fraction).map_or("-".to_owned(), |(floor, fraction)| {
            format!("{:.0} operations/s on {} cores; reached: {:.1} %", floor.ops_per_s, floor.cores, fraction * 100.0)
        });
        let least = self.least_client_share.map_or("-".to_owned(), |share| format!("{:.0} % of the average", share * 100.0));
        let cpu = [("all", cpu.total), ("clients", cpu.client), ("primary", cpu.primary), ("a backup", cpu.backup)];
        let bytes =
            [("journal", self.journal_bytes_per_op), ("all files", self.written_bytes_per_op), ("sent", self.sent_bytes_per_op)];
        let view = self.view.map_or("-".to_owned(), |view| format!("{view} (changes after the warm-up: {})", self.view_changes));
        let mut rows = vec![
            ("throughput", format!("{:.0} operations/s", self.throughput_ops_per_s)),
            ("latency, ms", latency),
            ("the client served least", least),
            ("CPU us/op", named(cpu)),
            ("a signature here, us", signatures),
            ("if only signatures cost (floor)", floor),
            ("operations a request", number(self.mean_ops_per_request)),
            ("requests a batch", number(self.requests_per_batch)),
            ("a replica's fsyncs/op", number(self.fsyncs_per_op)),
            ("a replica's bytes/op", named(bytes)),
            ("a replica's peak memory, MB", number(self.rss_mb)),
            ("view", view),
        ];
        if let Some(unanswered) = self.unanswered {
            rows.push(("due, and unanswered at the end", unanswered.to_string()));
        }
        rows.push(("errors", self.errors.to_string()));
        rows.into_iter().map(|(name, value)| [name.to_owned(), value]).collect()
    }
}

impl OfReplica {
    fn row(&self) -> [String; 5] {
        let threads = self.threads_us_per_op.iter().filter_map(|(name, cpu)| Some((name, (*cpu)?)));
        let mut threads: Vec<_> = threads.filter(|(_, cpu)| *cpu > 0.0).collect();
        threads.sort_by(|one, other| other.1.total_cmp(&one.1));
        let threads: Vec<String> = threads.iter().map(|(name, cpu)| format!("{name} {}", number(Some(*cpu)))).collect();
        [self.replica.to_string(), self.role.clone(), number(self.cpu_us_per_op), threads.join(", "), number(Some(self.rss_mb))]
    }
}

/// Three digits, or all before the point.
pub fn number(value: Option<f64>) -> String {
    value.map_or("-".to_owned(), |value| format!("{value:.*}", decimals(value)))
}

fn named<const N: usize>(values: [(&str, Option<f64>); N]) -> String {
    values.map(|(name, value)| format!("{name} {}", number(value))).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::report::rounded;

    #[test]
    fn small_figures_keep_their_digits_and_large_ones_lose_their_decimals() {
        let figures = [0.0, 0.000_412_34, 2.527_4, 17_190.89];
        assert_eq!(figures.map(rounded), [0.0, 0.000_412, 2.527, 17_190.89]);
        assert_eq!(figures.map(Some).map(number), ["0", "0.000412", "2.53", "17191"]);
    }
}
