//! `pbft bench --wide-area`: measures clusters of several sizes over several emulated links, and prints one row for each.

mod catch_up;
mod puts;

use super::figures::number;
use super::target::{Plan, Target};
use super::traffic::LinkSettings;
use crate::Link;
use crate::testnet::cluster::keep_logs;
use crate::testnet::link_options::{LinkOptions, link};
use catch_up::CatchUp;
use pbft_admin::ceremony::profile::Profile;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_table, print_text};
use pbft_os::command::progress::Progress;
use puts::Puts;
use serde::Serialize;
use std::num::NonZeroU64;
use std::time::Duration;

const REPLICAS: [u32; 2] = [4, 7];
const LATENCIES: [Duration; 3] = [Duration::from_millis(50), Duration::from_millis(150), Duration::from_millis(300)];
const LOSSES: [f64; 2] = [0.0, 1.0];
/// 100 Mbit/s.
const BANDWIDTH: Option<NonZeroU64> = NonZeroU64::new(12_500_000);

/// The settings of one row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Case {
    replicas: u32,
    link: Link,
    /// The megabytes that a replica must catch up on; 0 skips that measurement.
    backlog_mb: u32,
}

/// The results of all cases.
#[derive(Debug, Serialize)]
pub struct WideArea {
    /// Whether every put was answered and every lagging replica caught up.
    pub ok: bool,
    profile: Profile,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    replicas: u32,
    link: LinkSettings,
    /// The view changes during the puts, other than rotation. No replica fails then, so each was needless.
    view_changes: u64,
    #[serde(flatten)]
    puts: Puts,
    catch_up: Option<CatchUp>,
}

/// The cases of the table. Each given option replaces the standard values of its dimension.
pub fn cases(replicas: Option<u32>, options: LinkOptions, backlog_mb: u32) -> Vec<Case> {
    let sizes = chosen(replicas, &REPLICAS);
    let mut cases = Vec::new();
    for replicas in &sizes {
        for latency in chosen(options.latency, &LATENCIES) {
            for loss in chosen(options.loss, &LOSSES) {
                let catches_up = Some(replicas) == sizes.first(); // it is slow to measure
                let link = link(latency, loss, options.bandwidth.or(BANDWIDTH));
                cases.push(Case { replicas: *replicas, link, backlog_mb: if catches_up { backlog_mb } else { 0 } });
            }
        }
    }
    cases
}

fn chosen<T: Copy>(option: Option<T>, standard: &[T]) -> Vec<T> {
    option.map_or_else(|| standard.to_vec(), |value| vec![value])
}

impl WideArea {
    /// Measures each case on a new cluster, whose other settings are those of `plan`.
    pub async fn measure(plan: &Plan, cases: &[Case], progress: &Progress) -> Result<Self, Failure> {
        let mut rows = Vec::new();
        for case in cases {
            progress.set_message(format!("{} replicas, {}", case.replicas, LinkSettings(case.link)));
            let folder = plan.durability.folder()?;
            let plan = Plan { replicas: case.replicas, clients: 1, link: Some(case.link), ..plan.clone() };
            let measured = async { Row::measure(Target::start(&folder.path().join("network"), &plan).await?, case).await }.await;
            let row = measured.map_err(|failure| keep_logs(Some(folder), failure))?;
            progress.note(&row.cells().join(" | ")); // remains visible if the run is interrupted
            rows.push(row);
        }
        let ok = rows.iter().all(|row| row.puts.errors == 0 && row.catch_up.is_none_or(|catch_up| catch_up.mb_per_s.is_some()));
        Ok(Self { ok, profile: plan.profile, rows })
    }

    /// Prints the table.
    pub fn show(&self) {
        let header = [
            "replicas",
            "link",
            "view changes",
            "failed puts",
            "small put / delays, ms",
            "1 MB put, s",
            "moved / necessary, MB",
            "catch-up / stream, MB/s",
        ];
        print_table(&header, self.rows.iter().map(Row::cells));
        print_text("docs/operate/wide-area.md explains the columns.");
    }
}

impl Row {
    async fn measure(mut target: Target, case: &Case) -> Result<Self, Failure> {
        let puts = Puts::measure(&target, case.link).await?;
        let view_changes = target.reports().await.values().map(|report| report.view_changes).max().unwrap_or(0);
        let catch_up = match case.backlog_mb {
            0 => None,
            megabytes => Some(CatchUp::measure(&mut target, case.link, megabytes).await?),
        };
        target.check()?;
        target.stop().await;
        Ok(Self { replicas: case.replicas, link: LinkSettings(case.link), view_changes, puts, catch_up })
    }

    fn cells(&self) -> [String; 8] {
        let quotient = |one, other, ratio| format!("{} / {} = {}", number(one), number(Some(other)), number(ratio));
        let puts = &self.puts;
        [
            self.replicas.to_string(),
            self.link.to_string(),
            self.view_changes.to_string(),
            puts.errors.to_string(),
            quotient(puts.small_put_ms, puts.message_delays_ms, puts.latency_ratio),
            number(puts.large_put_s),
            puts.traffic.to_string(),
            self.catch_up.map_or("-".to_owned(), |rates| quotient(rates.mb_per_s, rates.stream_mb_per_s, rates.ratio)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_narrow_the_table() {
        let counts = |replicas, latency: Option<u64>, loss| {
            let cases = cases(replicas, LinkOptions { latency: latency.map(Duration::from_millis), loss, bandwidth: None }, 10);
            (cases.len(), cases.iter().filter(|case| case.backlog_mb == 10).count())
        };
        assert_eq!(counts(None, None, None), (12, 6));
        assert_eq!(counts(Some(7), None, None), (6, 6));
        assert_eq!(counts(None, Some(150), None), (4, 2));
        assert_eq!(counts(Some(4), Some(80), Some(0.5)), (1, 1));
    }
}
