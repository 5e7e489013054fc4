//! Prints a [`Report`] as text.

use super::figures::number;
use super::fill::Fill;
use super::folder::Durability;
use super::report::{Floor, Latency, ReplicaCost, ReplicaUsage, Report};
use super::workload::Grouping;
use pbft_os::command::output::{print_table, print_text};

impl Report {
    /// Prints the settings, the result tables and any warnings.
    pub fn show(&self) {
        print_text(&self.settings());
        print_table(&["measured", ""], self.fill.map(Fill::row).into_iter().chain(self.rows()));
        if !self.stage_us_per_op.is_empty() {
            self.show_stages();
        }
        if !self.by_replica.is_empty() {
            print_table(&["replica", "role", "CPU us/op", "by thread", "MB"], self.by_replica.iter().map(ReplicaUsage::row));
        }
        for (error, count) in &self.errors_by_name {
            print_text(&format!("{count} operations failed with {error}"));
        }
        if let Some(reason) = &self.first_refusal {
            print_text(&format!("Refused calls count as errors, not as throughput. The first reason was {reason:?}."));
        }
        for replica in &self.unreachable {
            print_text(&format!("Replica {replica} did not answer at the end: it may have been down during the measurement."));
        }
        if !self.ok && self.first_refusal.is_none() {
            print_text(
                "No operation was answered: a third or more of the replicas are faulty, or the run was too short for this load.",
            );
        } else if self.rate.is_some_and(|rate| self.throughput_ops_per_s < rate * 0.9) {
            print_text("The requested rate was not reached: operations queued up, so latencies grow with the duration of the run.");
        }
    }

    fn show_stages(&self) {
        let mut header = vec!["CPU us/op by stage"];
        header.extend(self.by_role(self.cpu_us_per_op.replicas).into_iter().map(|(role, _)| role));
        let rows = self.stage_us_per_op.iter().map(|(stage, cost)| {
            let mut row = vec![stage.replace("quic", "quic and other")];
            row.extend(self.by_role(*cost).into_iter().map(|(_, micros)| number(micros)));
            row
        });
        print_table(&header, rows);
    }

    /// The figures to show, with their names. Once the primary has changed, a replica's time is that of both roles.
    fn by_role(&self, cost: ReplicaCost) -> Vec<(&'static str, Option<f64>)> {
        if self.cpu_us_per_op.replicas.primary.is_some() {
            vec![("primary", cost.primary), ("backup", cost.backup)]
        } else {
            vec![("mean replica", cost.replica)]
        }
    }

    /// The main figures on one line.
    pub fn summary(&self) -> String {
        let latency = named([("p50", self.latency_ms.map(|ms| ms.p50)), ("p99", self.latency_ms.map(|ms| ms.p99))]);
        format!("{} in flight: {:.0} operations/s, {latency} ms", self.in_flight, self.throughput_ops_per_s)
    }

    /// The measurement's settings on one line.
    pub fn settings(&self) -> String {
        let Self { replicas, clients, in_flight, payload_bytes, service, duration_s, .. } = self;
        let grouping = match self.ops_per_request {
            Grouping::Fixed(count) => count.to_string(),
            Grouping::Auto => "auto".to_owned(),
        };
        let rate = self.rate.map(|rate| format!(", scheduled at {rate}/s")).unwrap_or_default();
        let timeout = self.base_timeout_ms.map(|time| format!(" with a timeout of {time} ms")).unwrap_or_default();
        let reads = if self.reads_percent > 0 { format!(", {} % reads", self.reads_percent) } else { String::new() };
        let disk = if self.durability == Some(Durability::Memory) { ", no disk" } else { "" };
        format!(
            "{replicas} replicas{timeout}{disk}, service {service}; {clients} x {in_flight} operations of {payload_bytes} bytes \
             in flight{rate}{reads}, operations per request: {grouping}; {duration_s:.1} s"
        )
    }

    fn rows(&self) -> Vec<[String; 2]> {
        let cpu = &self.cpu_us_per_op;
        let latency = percentiles(self.latency_ms);
        let signatures = self.floor.map_or("-".to_owned(), |Floor { signatures: cost, .. }| {
            let times = named([("sign", Some(cost.sign_us)), ("verify", Some(cost.verify_us))]);
            format!("{times} (batch size: {}, keys: {})", cost.batch, cost.keys)
        });
        let floor = self.floor.zip(self.floor_fraction).map_or("-".to_owned(), |(floor, fraction)| {
            format!("{:.0} operations/s on {} cores; reached: {:.1} %", floor.ops_per_s, floor.cores, fraction * 100.0)
        });
        let least = self.least_client_share.map_or("-".to_owned(), |share| format!("{:.0} % of the average", share * 100.0));
        let cpu = [("all", cpu.total), ("clients", cpu.client)].into_iter().chain(self.by_role(cpu.replicas));
        let bytes =
            [("journal", self.journal_bytes_per_op), ("all files", self.written_bytes_per_op), ("sent", self.sent_bytes_per_op)];
        let view = self.view.map_or("-".to_owned(), |view| {
            format!("{view} (changes after the warm-up, other than rotation: {})", self.view_changes)
        });
        let mut rows = vec![
            ("throughput", format!("{:.0} operations/s", self.throughput_ops_per_s)),
            ("latency, ms", latency),
            ("slowest client's throughput", least),
            ("CPU us/op", named(cpu)),
            ("signature cost, us", signatures),
            ("signature floor", floor),
            ("operations per request", number(self.mean_ops_per_request)),
            ("requests per batch", number(self.requests_per_batch)),
            ("fsyncs/op per replica", number(self.fsyncs_per_op)),
            ("bytes/op per replica", named(bytes)),
            ("peak replica memory, MB", number(self.rss_mb)),
            ("view", view),
        ];
        rows.extend(self.link.map(|link| ("links", link.to_string())));
        rows.extend(self.traffic.map(|traffic| ("MB between replicas / necessary", traffic.to_string())));
        if let Some(unanswered) = self.unanswered {
            rows.push(("unanswered at the end", unanswered.to_string()));
        }
        rows.push(("errors", self.errors.to_string()));
        rows.into_iter().map(|(name, value)| [name.to_owned(), value]).collect()
    }
}

impl ReplicaUsage {
    fn row(&self) -> [String; 5] {
        let threads = self.threads_us_per_op.iter().filter_map(|(name, cpu)| Some((name, (*cpu)?)));
        let mut threads: Vec<_> = threads.filter(|(_, cpu)| *cpu > 0.0).collect();
        threads.sort_by(|one, other| other.1.total_cmp(&one.1));
        let threads: Vec<String> = threads.iter().map(|(name, cpu)| format!("{name} {}", number(Some(*cpu)))).collect();
        [self.replica.to_string(), self.role.clone(), number(self.cpu_us_per_op), threads.join(", "), number(Some(self.rss_mb))]
    }
}

pub fn percentiles(latency: Option<Latency>) -> String {
    latency.map_or("-".to_owned(), |Latency { p50, p90, p99, p999, max, .. }| {
        named([("p50", Some(p50)), ("p90", Some(p90)), ("p99", Some(p99)), ("p99.9", Some(p999)), ("max", Some(max))])
    })
}

fn named(values: impl IntoIterator<Item = (&'static str, Option<f64>)>) -> String {
    let texts: Vec<String> = values.into_iter().map(|(name, value)| format!("{name} {}", number(value))).collect();
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::figures::rounded;

    #[test]
    fn figures_keep_three_significant_digits() {
        let figures = [0.0, 0.000_412_34, 2.527_4, 17_190.89];
        assert_eq!(figures.map(rounded), [0.0, 0.000_412, 2.527, 17_190.89]);
        assert_eq!(figures.map(Some).map(number), ["0", "0.000412", "2.53", "17191"]);
    }
}
