//! The options and top-level flow of `pbft bench`.

use crate::bench::calls::{Calls, set_up};
use crate::bench::etcd::EtcdReport;
use crate::bench::existing_keys::check_existing_keys;
use crate::bench::folder::Durability;
use crate::bench::impairment::Impairment;
use crate::bench::machine::Machine;
use crate::bench::plot::PLOT;
use crate::bench::report::Report;
use crate::bench::run::{Times, run};
use crate::bench::service::Service;
use crate::bench::strategies::{liars, parse_liar};
use crate::bench::submitter::Submitter;
use crate::bench::sweep::{Sweep, levels};
use crate::bench::target::{Plan, Target};
use crate::bench::wide_area::{WideArea, cases};
use crate::bench::workload::{Grouping, Workload};
use crate::testnet::cluster::{keep_logs, run_until_signal};
use crate::testnet::link_options::LinkOptions;
use crate::{Link, Links};
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::options::{profile_parser, protocol_help};
use pbft_byzantine::{Lie, Strategy};
use pbft_gateway::EtcdClient;
use pbft_kv::store_access::require_no_operator;
use pbft_message::{NEWEST_PROTOCOL, ReplicaId};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, by_ok, print_stderr};
use pbft_os::command::progress::Progress;
use pbft_os::paths::PathError;
use pbft_text::duration::parse_time;
use serde::Serialize;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const DEFAULT_REPLICAS: u32 = 4;
const MAX_BACKLOG_MEGABYTES: u32 = 100;

/// Measure a cluster's throughput, latency and cost per operation.
///
/// Starts a cluster of real processes on this machine, or uses an existing one (--home). Signatures, QUIC and fsync are all
/// enabled. CPU time per operation is reported for the clients and an average replica, and throughput is compared with the
/// limit that signature costs impose. If the primary does not change, as in a run shorter than its turn or with
/// --protocol-version 2, the primary and an average backup are shown apart.
#[derive(Debug, clap::Args)]
#[command(after_help = after_help())]
pub struct Bench {
    #[arg(help = format!("Number of replicas; at least 4. [default: {DEFAULT_REPLICAS}]"))]
    #[arg(long, value_name = "N")]
    replicas: Option<u32>,
    /// Number of clients, each with its own key and connections.
    #[arg(long, value_name = "C", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=4096))]
    clients: u32,
    /// Operations in flight per client; with --rate, an upper limit.
    #[arg(long, value_name = "N", default_value = "256")]
    in_flight: NonZeroUsize,
    /// The size of a value, or of an operation of the null service: bytes, or a size such as 4KiB.
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = pbft_text::size::parse::<usize>)]
    payload: usize,
    /// Number of distinct keys.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// Make this percentage of the operations linearizable gets. It implies --fill.
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=100))]
    #[arg(conflicts_with_all = ["floor", "wide_area"])]
    reads: u8,
    /// Write every key once first, and report how long that takes. --fill=false lets --reads use a store that is already filled.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(conflicts_with_all = ["floor", "wide_area"])]
    fill: Option<bool>,
    /// Operations per signed request. auto groups the operations that are submitted while a request is in flight.
    #[arg(long, value_name = "N|auto", default_value = "auto", value_parser = parse_grouping)]
    ops_per_request: Grouping,
    /// The service to run: kv executes puts and gets, null does nothing. Anything else is the command of a program, which
    /// needs --operation.
    #[arg(long, value_name = "NAME|COMMAND", default_value = "kv")]
    service: String,
    /// The call to measure, for a service other than kv. Each {key} in it becomes a random number below --keys; --fill first sends
    /// it once with each number. Refused calls count as errors.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["payload", "reads", "ops_per_request", "floor", "wide_area"])]
    operation: Option<String>,
    /// A call that each client sends once, before all others. Repeatable.
    #[arg(long, value_name = "TEXT", requires = "operation")]
    setup: Vec<String>,
    /// Storage for the replicas' data: on disk (in TMPDIR), or in memory (/dev/shm, Linux only), where fsync costs nothing.
    #[arg(long, value_enum, default_value_t)]
    durability: Durability,
    /// Submit this many operations per second, whether or not earlier ones are answered. Latency counts from an operation's
    /// scheduled time. By default, a client submits a new operation whenever one is answered.
    #[arg(long, value_name = "R", value_parser = parse_rate)]
    rate: Option<f64>,
    /// Length of the measurement.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_time)]
    duration: Duration,
    /// Time under load before the measurement starts.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = pbft_text::duration::parse)]
    warmup: Duration,
    /// The timers and the minimum bandwidth. [default: lan; with --wide-area, wan]
    #[arg(long, value_parser = profile_parser())]
    profile: Option<Profile>,
    #[command(flatten)]
    links: LinkOptions,
    /// The replicas' base timeout; their other timers scale with it. Default: that of the profile.
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    base_timeout: Option<Duration>,
    /// Make a replica Byzantine, as in 0=equivocate or 3=intermittent:mute. Repeatable. A liar leads in its turns, unless the others skip it;
    /// use --warmup 0s to include the first turn of replica 0 in the measurement.
    #[arg(long, value_name = "ID=STRATEGY", value_parser = parse_liar)]
    byzantine: Vec<(ReplicaId, Lie)>,
    /// Give the last replica a fault.
    #[arg(long, value_enum, value_name = "FAULT", conflicts_with_all = ["home", "etcd", "floor", "wide_area"])]
    impair: Option<Impairment>,
    #[arg(help = protocol_help())]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=i64::from(NEWEST_PROTOCOL)))]
    #[arg(conflicts_with_all = ["home", "etcd", "floor"])]
    protocol_version: Option<u16>,
    /// Measure an existing cluster, using this client home directory. Repeat it for more clients. This leaves up to --keys keys
    /// in that cluster, starting at key-00000000, and refuses to start if one of them holds other data.
    #[arg(long, value_name = "DIR")]
    #[arg(conflicts_with_all = ["replicas", "clients", "service", "durability", "byzantine", "base_timeout"])]
    #[arg(conflicts_with_all = ["profile", "latency", "loss", "bandwidth"])]
    home: Vec<PathBuf>,
    /// Measure etcd or a gateway instead, through etcd's API without TLS. Repeat it to spread the clients over several members.
    /// It writes the same keys as --home, after the same check. With --operation, it sends calls to a gateway, each with an idempotency key.
    #[arg(long, value_name = "URL", value_delimiter = ',', value_parser = EtcdClient::check_address)]
    #[arg(conflicts_with_all = ["home", "replicas", "service", "durability", "byzantine", "base_timeout", "ops_per_request"])]
    #[arg(conflicts_with_all = ["profile", "latency", "loss", "bandwidth", "sweep", "floor", "wide_area"])]
    etcd: Vec<String>,
    /// With --home or --etcd: write the keys without checking that they hold no other data.
    #[arg(long)]
    overwrite: bool,
    /// Measure with 1, 2, 4 and so on operations in flight, up to --in-flight.
    #[arg(long, conflicts_with = "rate")]
    sweep: bool,
    /// With --sweep: write a plot of latency against throughput to this SVG file.
    #[arg(long, value_name = "FILE", requires = "sweep", conflicts_with = "rate")]
    plot: Option<PathBuf>,
    /// Measure only this machine's raw speed at signatures, hashing, fsync and QUIC.
    #[arg(long, conflicts_with_all = ["home", "sweep", "rate", "byzantine", "profile", "latency", "loss", "bandwidth"])]
    floor: bool,
    /// Measure single puts and catching up with 4 and 7 replicas, round trips of 50, 150 and 300 ms, and 0 and 1 % loss, at
    /// 100 Mbit/s. This takes several minutes; --replicas, --latency, --loss and --bandwidth select other values.
    #[arg(long, conflicts_with_all = ["home", "sweep", "floor", "rate", "byzantine", "service", "clients", "in_flight"])]
    #[arg(conflicts_with_all = ["payload", "keys", "ops_per_request", "duration", "warmup"])]
    wide_area: bool,
    #[arg(help = format!(
        "With --wide-area: the megabytes that a restarted replica catches up on, at most {MAX_BACKLOG_MEGABYTES}. 0 skips \
         this measurement"
    ))]
    #[arg(long, value_name = "MB", default_value_t = 10, requires = "wide_area")]
    #[arg(value_parser = clap::value_parser!(u32).range(..=i64::from(MAX_BACKLOG_MEGABYTES)))]
    backlog: u32,
    #[command(flatten)]
    format: FormatOption,
}

/// The result of the command in each of its modes.
#[derive(Serialize)]
#[serde(untagged)]
enum BenchResult {
    Single(Box<Report>),
    Etcd(EtcdReport),
    Sweep(Sweep),
    Machine(Machine),
    WideArea(WideArea),
}

fn after_help() -> String {
    let examples = "Examples:
  pbft bench
  pbft bench --service null --clients 4 --in-flight 256 --ops-per-request 1
  pbft bench --service \"python3 ledger.py\" --setup open --operation \"pay user{key} 0\"
  pbft bench --clients 16 --in-flight 400 --duration 30s -o json
  pbft bench --rate 5000 --clients 8
  pbft bench --reads 90 --keys 1000
  pbft bench --fill --keys 250000 --payload 4KiB
  pbft bench --etcd http://127.0.0.1:2379 --reads 90 --keys 1000
  pbft bench --replicas 7 --byzantine 5=mute --byzantine 6=equivocate
  pbft bench --impair far --protocol-version 1
  pbft bench --sweep --plot curve.svg
  pbft bench --home net/client-0 --home net/client-1
  pbft bench --profile wan --latency 150ms --loss 0.5 --bandwidth 100Mbit
  pbft bench --wide-area --replicas 4 --latency 150ms --loss 1
  pbft bench --floor

Exits 0 if operations were answered, 1 if none were, and with a higher code if nothing could be measured.
docs/internals/performance.md describes the method.";
    format!("{}\n\n{examples}", Strategy::help())
}

fn parse_grouping(text: &str) -> Result<Grouping, String> {
    match text {
        "auto" => Ok(Grouping::Auto),
        count => count.parse().map(Grouping::Fixed).map_err(|_| "expected a positive integer or auto".to_owned()),
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let time = parse_time(text)?;
    if (50..=60_000).contains(&time.as_millis()) { Ok(time) } else { Err("it must be from 50ms to 1m".to_owned()) }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    let rate: f64 = text.parse().map_err(|_| "expected a number".to_owned())?;
    if rate.is_finite() && rate > 0.0 { Ok(rate) } else { Err("it must be greater than 0".to_owned()) }
}

impl Bench {
    /// Runs the command.
    pub fn run(self) -> ExitCode {
        if cfg!(debug_assertions) {
            print_stderr("pbft: this is a debug build, so its figures are not meaningful; build with --release");
        }
        let progress = Progress::new();
        let measured = run_until_signal(self.measure(&progress));
        progress.end();
        self.format.format.end(measured.map(|result| by_ok(result.ok(), result)), BenchResult::show)
    }

    async fn measure(&self, progress: &Progress) -> Result<BenchResult, Failure> {
        if self.floor {
            let folder = self.durability.folder()?;
            return Machine::measure(folder.path(), progress).await.map(BenchResult::Machine);
        }
        let times = Times { warmup: self.warmup, duration: self.duration };
        if !self.etcd.is_empty() {
            let (clients, workload) = (self.clients as usize, self.workload(self.in_flight.get()));
            return EtcdReport::measure(&self.etcd, clients, &workload, &self.setup, times, progress).await.map(BenchResult::Etcd);
        }
        if let Some(file) = &self.plot {
            // Fail now rather than after minutes of measuring.
            PLOT.create(file).map_err(|error| PathError::write(file, error))?;
        }
        let plan = self.plan()?;
        if self.wide_area {
            let cases = cases(self.replicas, self.links, self.backlog);
            return WideArea::measure(&plan, &cases, progress).await.map(BenchResult::WideArea);
        }
        let is_own = self.home.is_empty();
        if is_own {
            self.workload(1).check_service(Service::named(&self.service))?;
        }
        let folder = if is_own { Some(self.durability.folder()?) } else { None }; // must outlive the replicas
        progress.set_message(if is_own { "starting the replicas" } else { "connecting" });
        let started = match &folder {
            Some(folder) => Target::start(&folder.path().join("network"), &plan).await,
            None => Target::connect(&self.home).await,
        };
        let mut target = match started {
            Ok(target) => target,
            Err(failure) => return Err(keep_logs(folder, failure)),
        };
        self.workload(1).check_service(target.service)?;
        if self.operation.is_some() {
            target.clients.iter().try_for_each(require_no_operator)?;
        }
        set_up(&target.clients, &self.setup, progress).await?;
        if let Some(client) = target.clients.first().filter(|_| !is_own && target.service == Service::Kv) {
            check_existing_keys(&Submitter::Operations(client.clone()), &self.workload(1)).await?;
        }
        let mut levels = if self.sweep { levels(self.in_flight.get()) } else { vec![self.in_flight.get()] };
        levels.dedup_by_key(|in_flight| self.workload(*in_flight).workers());
        let mut reports = Vec::new();
        for in_flight in levels {
            let report = run(&mut target, &self.workload(in_flight), times, progress).await?;
            if self.sweep {
                progress.note(&report.summary()); // remains visible if the sweep is interrupted
            }
            reports.push(report);
        }
        if is_own {
            progress.set_message("stopping the replicas");
        }
        target.stop().await;
        if !self.sweep
            && let Some(report) = reports.pop()
        {
            return Ok(BenchResult::Single(Box::new(report)));
        }
        let mut sweep = Sweep::new(reports);
        if let Some(file) = &self.plot {
            sweep.plot(file)?;
        }
        Ok(BenchResult::Sweep(sweep))
    }

    fn plan(&self) -> Result<Plan, Failure> {
        let Self { clients, durability, base_timeout, .. } = *self;
        let replicas = self.replicas.unwrap_or(DEFAULT_REPLICAS);
        let link = self.links.link().or_else(|| (self.impair == Some(Impairment::Far)).then(Link::default));
        if link.is_some() && clients as usize > Links::MAX_CLIENTS {
            let message = format!("--clients can be {} at most with emulated links", Links::MAX_CLIENTS);
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        let profile = self.profile.unwrap_or(if self.wide_area { Profile::Wan } else { Profile::Lan });
        Ok(Plan {
            replicas,
            clients,
            service: self.service.clone(),
            protocol_version: self.protocol_version,
            durability,
            profile,
            link,
            base_timeout,
            liars: liars(&self.byzantine, replicas)?,
            impairment: self.impair,
        })
    }

    fn workload(&self, in_flight: usize) -> Workload {
        Workload {
            in_flight,
            grouping: self.ops_per_request,
            payload: self.operation.as_ref().map_or(self.payload, String::len),
            keys: self.keys,
            rate: self.rate,
            reads_percent: self.reads,
            fills: self.fill.unwrap_or(self.reads > 0),
            overwrites: self.overwrite,
            calls: self.operation.clone().map(Calls::new).map(Arc::new),
        }
    }
}

impl BenchResult {
    fn ok(&self) -> bool {
        match self {
            Self::Single(report) => report.ok,
            Self::Etcd(report) => report.ok,
            Self::Sweep(sweep) => sweep.ok,
            Self::Machine(_) => true,
            Self::WideArea(table) => table.ok,
        }
    }

    fn show(&self) {
        match self {
            Self::Single(report) => report.show(),
            Self::Etcd(report) => report.show(),
            Self::Sweep(sweep) => sweep.show(),
            Self::Machine(machine) => machine.show(),
            Self::WideArea(table) => table.show(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct CommandLine {
        #[command(flatten)]
        bench: Bench,
    }

    fn parsed(line: &str) -> Result<Bench, String> {
        let line = CommandLine::try_parse_from(format!("pbft {line}").split_whitespace());
        line.map(|line| line.bench).map_err(|error| error.to_string())
    }

    #[test]
    fn ops_per_request_is_a_number_or_auto() {
        assert_eq!(parsed("").unwrap().ops_per_request, Grouping::Auto);
        let fixed = NonZeroUsize::new(64).map(Grouping::Fixed);
        assert_eq!(Some(parsed("--ops-per-request 64").unwrap().ops_per_request), fixed);
        for wrong in ["0", "-1", "many"] {
            assert!(parsed(&format!("--ops-per-request={wrong}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn conflicting_or_invalid_options_are_rejected() {
        for wrong in ["--plot x.svg", "--sweep --rate 5", "--rate 0", "--rate inf", "--home a --clients 2", "--floor --sweep"] {
            assert!(parsed(wrong).is_err(), "{wrong}");
        }
        for wrong in ["--home a --latency 1ms", "--floor --loss 1", "--wide-area --sweep", "--wide-area --payload 5", "--backlog 1"]
        {
            assert!(parsed(wrong).is_err(), "{wrong}");
        }
        assert!(parsed("--loss 1 --clients 513").unwrap().plan().is_err());
        let line = parsed("--home a --home b --sweep --plot x.svg --rate 9");
        assert!(line.is_err());
        assert_eq!(parsed("--home a --home b --rate 1e4").unwrap().home.len(), 2);
        assert_eq!(parsed("--byzantine 5=mute --byzantine 6=intermittent:equivocate --replicas 7").unwrap().byzantine.len(), 2);
    }
}
