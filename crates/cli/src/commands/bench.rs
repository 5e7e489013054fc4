//! `pbft bench`: how fast a cluster is on this machine, and what an operation costs.

use super::strategies::{liars, parse_liar, strategies};
use crate::bench::{Durability, Grouping, Machine, Plan, Report, Sweep, Target, Times, Workload, levels, run};
use crate::client_home::parse_time;
use crate::cluster::{keep_logs, run_until_signal};
use crate::failure::Failure;
use crate::output::{FormatOption, by_ok, tell};
use crate::progress::Progress;
use crate::testnet::Service;
use pbft_byzantine::Lie;
use pbft_message::ReplicaId;
use pbft_node::ExitCode;
use serde::Serialize;
use std::fs::File;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Measure how fast a cluster is on this machine, and what an operation costs.
///
/// With real processes, real signatures, real QUIC and a real disk.
///
/// It starts a cluster of its own, or uses the one that --home belongs to. CPU is counted for each operation, for all
/// clients together, for the primary, and for one backup; what signatures alone would cost here is measured first.
#[derive(Debug, clap::Args)]
#[command(after_help = after_help())]
pub struct Bench {
    /// How many replicas; at least 4.
    #[arg(long, value_name = "N", default_value_t = 4)]
    replicas: u32,
    /// How many clients, each with a key and connections of its own.
    #[arg(long, value_name = "C", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=4096))]
    clients: u32,
    /// How many operations each client has in flight; with --rate, at most.
    #[arg(long, value_name = "N", default_value = "256")]
    in_flight: NonZeroUsize,
    /// The size of a value, or of an operation of the null service, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    payload: usize,
    /// Over how many keys the values go.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// How many operations a signed request has. auto: those that are submitted while one is in flight are joined.
    #[arg(long, value_name = "N|auto", default_value = "auto", value_parser = parse_grouping)]
    ops_per_request: Grouping,
    /// What executes the operations: puts into the key-value store, or nothing.
    #[arg(long, value_enum, default_value_t)]
    service: Service,
    /// Where the replicas' homes are: on a disk (in TMPDIR), or in memory, where a sync costs nothing. The replicas sync
    /// alike in both.
    #[arg(long, value_enum, default_value_t)]
    durability: Durability,
    /// Operations a second that are due, whether or not those before are answered. Latencies count from when an operation
    /// was due. Without it, a client asks for the next one when one is answered.
    #[arg(long, value_name = "R", value_parser = parse_rate)]
    rate: Option<f64>,
    /// How long it is measured.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_time)]
    duration: Duration,
    /// How long the clients are at work before that.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = humantime_serde::re::humantime::parse_duration)]
    warmup: Duration,
    /// The replicas' time-out; their other timers follow it. Without it, their default of 500ms; twice that with more than five
    /// replicas for each core, three times with more than ten, and so on.
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    base_timeout: Option<Duration>,
    /// A replica that lies, and how, as in 0=equivocate or 3=intermittent:mute. May be given for several. A lying primary is
    /// soon replaced: with --warmup 0s that is measured too.
    #[arg(long, value_name = "ID=STRATEGY", value_parser = parse_liar)]
    byzantine: Vec<(ReplicaId, Lie)>,
    /// Measure the cluster that this client's folder belongs to, instead of one of its own. May be given for several
    /// clients. Keys from key-00000000 on are overwritten there, and stay: up to --keys of them.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["replicas", "clients", "service", "durability", "byzantine", "base_timeout"])]
    home: Vec<PathBuf>,
    /// Measure with 1, 2, 4 and so on operations in flight, up to --in-flight.
    #[arg(long, conflicts_with = "rate")]
    sweep: bool,
    /// With --sweep: an SVG file for the curve of latency over throughput.
    #[arg(long, value_name = "FILE", requires = "sweep", conflicts_with = "rate")]
    plot: Option<PathBuf>,
    /// Measure only what this machine can do at most: signatures, hashes, fsyncs, QUIC.
    #[arg(long, conflicts_with_all = ["home", "sweep", "rate", "byzantine"])]
    floor: bool,
    #[command(flatten)]
    format: FormatOption,
}

/// What came of it.
#[derive(Serialize)]
#[serde(untagged)]
enum Answer {
    One(Box<Report>),
    Many(Sweep),
    Machine(Machine),
}

fn after_help() -> String {
    let examples = "Examples:\n  pbft bench\n  pbft bench --service null --clients 4 --in-flight 256 --ops-per-request 1\n  pbft bench --clients 16 --in-flight 400 --duration 30s -o json\n  pbft bench --rate 5000 --clients 8\n  pbft bench --replicas 7 --byzantine 5=mute --byzantine 6=equivocate\n  pbft bench --sweep --plot curve.svg\n  pbft bench --home net/client-0 --home net/client-1\n  pbft bench --floor\n\nExits 0 if operations were answered, 1 if none were, and with a higher code if nothing could be measured. docs/performance.md says how it measures.";
    format!("{}\n\n{examples}", strategies())
}

fn parse_grouping(text: &str) -> Result<Grouping, String> {
    match text {
        "auto" => Ok(Grouping::Auto),
        count => count.parse().map(Grouping::Fixed).map_err(|_| "it is neither a number from 1 on nor auto".to_owned()),
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let time = parse_time(text)?;
    if (50..=60_000).contains(&time.as_millis()) { Ok(time) } else { Err("it must be from 50ms to 1m".to_owned()) }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    let rate: f64 = text.parse().map_err(|_| "it is not a number".to_owned())?;
    if rate.is_finite() && rate > 0.0 { Ok(rate) } else { Err("it must be greater than 0".to_owned()) }
}

impl Bench {
    pub fn run(self) -> ExitCode {
        if cfg!(debug_assertions) {
            tell("pbft: this program was built without optimisation: its figures say nothing");
        }
        let progress = Progress::new();
        let measured = run_until_signal(self.measure(&progress));
        progress.end();
        self.format.format.end(measured.map(|answer| by_ok(answer.ok(), answer)), Answer::show)
    }

    async fn measure(&self, progress: &Progress) -> Result<Answer, Failure> {
        if self.floor {
            let folder = self.durability.folder()?;
            return Machine::measure(folder.path(), progress).await.map(Answer::Machine);
        }
        if let Some(file) = &self.plot {
            // Now, and not after minutes of measuring.
            check_writable(file).map_err(|error| Failure::io(format!("cannot write {}: {error}", file.display())))?;
        }
        let liars = liars(&self.byzantine, self.replicas)?;
        let (replicas, clients, service, durability) = (self.replicas, self.clients, self.service, self.durability);
        let plan = Plan { replicas, clients, service, durability, base_timeout: self.base_timeout, liars };
        let is_own = self.home.is_empty();
        let folder = if is_own { Some(self.durability.folder()?) } else { None }; // removed after the replicas ended
        progress.tell(if is_own { "starting the replicas" } else { "connecting" });
        let started = match &folder {
            Some(folder) => Target::start(&folder.path().join("network"), &plan).await,
            None => Target::connect(&self.home).await,
        };
        let mut target = match started {
            Ok(target) => target,
            Err(failure) => return Err(keep_logs(folder, failure)),
        };
        let mut levels = if self.sweep { levels(self.in_flight.get()) } else { vec![self.in_flight.get()] };
        levels.dedup_by_key(|in_flight| self.workload(*in_flight).lanes());
        let times = Times { warmup: self.warmup, duration: self.duration };
        let mut reports = Vec::new();
        for in_flight in levels {
            let report = run(&mut target, &self.workload(in_flight), times, progress).await?;
            if self.sweep {
                progress.note(&report.summary()); // stays if the sweep is interrupted
            }
            reports.push(report);
        }
        if is_own {
            progress.tell("ending the replicas");
        }
        target.stop().await;
        if !self.sweep
            && let Some(report) = reports.pop()
        {
            return Ok(Answer::One(Box::new(report)));
        }
        let mut sweep = Sweep::new(reports);
        if let Some(file) = &self.plot {
            sweep.plot(file)?;
        }
        Ok(Answer::Many(sweep))
    }

    fn workload(&self, in_flight: usize) -> Workload {
        Workload { in_flight, grouping: self.ops_per_request, payload: self.payload, keys: self.keys, rate: self.rate }
    }
}

/// Leaves the file as it was, or absent.
fn check_writable(file: &Path) -> std::io::Result<()> {
    if file.exists() {
        return File::options().append(true).open(file).map(drop);
    }
    File::create_new(file)?;
    std::fs::remove_file(file)
}

impl Answer {
    fn ok(&self) -> bool {
        match self {
            Self::One(report) => report.ok,
            Self::Many(sweep) => sweep.ok,
            Self::Machine(_) => true,
        }
    }

    fn show(&self) {
        match self {
            Self::One(report) => report.show(),
            Self::Many(sweep) => sweep.show(),
            Self::Machine(machine) => machine.show(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        bench: Bench,
    }

    fn parsed(line: &str) -> Result<Bench, String> {
        let line = Line::try_parse_from(format!("pbft {line}").split_whitespace());
        line.map(|line| line.bench).map_err(|error| error.to_string())
    }

    #[test]
    fn operations_per_request_are_a_number_or_joined() {
        assert_eq!(parsed("").unwrap().ops_per_request, Grouping::Auto);
        let fixed = NonZeroUsize::new(64).map(Grouping::Fixed);
        assert_eq!(Some(parsed("--ops-per-request 64").unwrap().ops_per_request), fixed);
        for wrong in ["0", "-1", "many"] {
            assert!(parsed(&format!("--ops-per-request={wrong}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_excludes_each_other_is_refused() {
        for wrong in ["--plot x.svg", "--sweep --rate 5", "--rate 0", "--rate inf", "--home a --clients 2", "--floor --sweep"] {
            assert!(parsed(wrong).is_err(), "{wrong}");
        }
        let line = parsed("--home a --home b --sweep --plot x.svg --rate 9");
        assert!(line.is_err());
        assert_eq!(parsed("--home a --home b --rate 1e4").unwrap().home.len(), 2);
        assert_eq!(parsed("--byzantine 5=mute --byzantine 6=intermittent:equivocate --replicas 7").unwrap().byzantine.len(), 2);
    }
}
