//! `pbft-sim`: runs the deterministic simulator over a range of seeds and reports failures.

mod delay;
mod failure_report;
mod interrupt;
mod panic_hook;
mod progress;
mod report;
mod trace;

use delay::Search;
use interrupt::Interrupt;
use panic_hook::PanicCapture;
use pbft_byzantine::{Lie, Strategy, UnknownStrategy};
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{self, Format, FormatOption, print_text};
use pbft_os::command::usage;
use pbft_os::{ExitCode, parse_command_line};
use pbft_simulator::{
    Extent, Fault, Options, Outcome, Summary, UnknownFault, run, run_accounts, run_all, run_membership, run_program, run_store,
    run_twins, search_delay,
};
use pbft_text::duration::parse_time;
use progress::SeedProgress;
use report::Report;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use trace::TraceFile;

/// Number of seeds run when no option sets it.
const DEFAULT_SEEDS: u64 = 100;
/// The run stops early after this many failures.
const MAX_FAILURES: usize = 20;
/// Number of failures that are explained in detail.
const MAX_FAILURE_REPORTS: usize = 3;

/// Simulate clusters with Byzantine replicas, crashes and network faults.
///
/// Each seed determines one run of a whole cluster and its clients, in a single process on simulated time. Invariants are
/// checked throughout. A failing seed is reported with the command that replays it.
#[derive(clap::Parser)]
#[command(name = "pbft-sim", version, after_help = after_help())]
struct Sim {
    /// Run one seed, twice, to check that it is deterministic.
    #[arg(long, value_name = "N", conflicts_with_all = ["seeds", "seed_start", "time"])]
    seed: Option<u64>,
    #[arg(help = format!(
        "Number of seeds; defaults to {DEFAULT_SEEDS} unless --seed or --duration is given. Every 16th seed is run twice"
    ))]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=u64::MAX / 2))]
    seeds: Option<u64>,
    /// The first seed.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=u64::MAX / 2))]
    seed_start: u64,
    /// Run seeds for this long, for example 10m. At least one is run; an option that sets the count still limits it.
    #[arg(long = "duration", value_name = "TIME", value_parser = parse_time)]
    time: Option<Duration>,
    /// Run this many Twins scenarios instead of seeds, starting at --seed-start. One or two replicas each run as two honest
    /// processes that share a key, under enumerated network partitions.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["seed", "seeds", "replicas", "byzantine", "faults", "requests"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    twins: Option<u64>,
    /// Run this many seeds in which the operators always make several changes, starting at --seed-start. Replicas are added,
    /// removed, replaced and given new keys, amid all faults and strategies. Every fourth seed changes whole organisations.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["seed", "seeds", "twins", "replicas", "byzantine", "faults", "requests"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::MAX / 2))]
    membership: Option<u64>,
    /// Run this many seeds in which gateways always use watches, leases and locks, starting at --seed-start. Liars also lie about
    /// time and events.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["seed", "seeds", "twins", "membership"])]
    #[arg(conflicts_with_all = ["replicas", "byzantine", "faults", "requests"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::MAX / 2))]
    store: Option<u64>,
    /// Run this many seeds in which hostile accounts send anything while the operators change the policy, starting at --seed-start.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["seed", "seeds", "twins", "membership", "store"])]
    #[arg(conflicts_with_all = ["replicas", "byzantine", "faults", "requests"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::MAX / 2))]
    accounts: Option<u64>,
    /// Run this many seeds in which the replicas run a service program, a ledger, instead of the store, starting at --seed-start.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["seed", "seeds", "twins", "membership", "store", "accounts", "delay"])]
    #[arg(conflicts_with_all = ["replicas", "byzantine", "faults", "requests"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::MAX / 2))]
    program: Option<u64>,
    /// Run this many searches for the schedule with which liars delay clients the most, starting at --seed-start. A search fails if it
    /// exceeds the protocol's bound. Its seed selects 4 or 7 replicas, the profile, and the goal: to delay a request, a queue or a read,
    /// to lower the throughput, or to replace correct primaries. 32 seeds cover all combinations, and each takes up to several minutes.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["seed", "seeds", "twins", "membership", "store", "accounts"])]
    #[arg(conflicts_with_all = ["replicas", "byzantine", "faults", "requests"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::MAX / 2))]
    delay: Option<u64>,
    /// Number of replicas. By default the seed picks 4 to 10.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(4..=100))]
    replicas: Option<u64>,
    /// Strategies that up to f Byzantine replicas may use.
    #[arg(long, value_name = "all|none|NAME,...", default_value = "all", value_parser = parse_lies)]
    byzantine: Selection<Vec<Lie>>,
    /// Faults that the simulator may inject.
    #[arg(long, value_name = "all|none|NAME,...", default_value = "all", value_parser = parse_faults)]
    faults: Selection<BTreeSet<Fault>>,
    /// Total number of requests that clients send while faults are active. By default the seed picks 20 to 200.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    requests: Option<u64>,
    /// Number of threads. Defaults to the number of processors.
    #[arg(long, value_name = "N")]
    threads: Option<NonZeroUsize>,
    /// Write the full trace of the first failing seed to this file, or of the first seed if none fails.
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    #[command(flatten)]
    format: FormatOption,
    /// The results of --delay, by seed.
    #[arg(skip)]
    searches: Mutex<BTreeMap<u64, Search>>,
}

/// A parsed list option with its original text, which the replay command repeats.
#[derive(Clone, Debug)]
struct Selection<T> {
    text: String,
    value: T,
}

fn after_help() -> String {
    let faults = Fault::ALL.map(Fault::name).join(", ");
    let examples = "Examples:\
        \n  pbft-sim\
        \n  pbft-sim --duration 10m\
        \n  pbft-sim --twins 20000\
        \n  pbft-sim --membership 1000\
        \n  pbft-sim --store 300\
        \n  pbft-sim --program 300\
        \n  pbft-sim --delay 5\
        \n  pbft-sim --seed 7 --trace seed-7.txt\
        \n  pbft-sim --seeds 1000 --replicas 4 --byzantine equivocate,intermittent:mute --faults crash,partition -o json\
        \n\nCtrl-C stops the run early and prints the results so far.\
        \n\nExit code 0 if all seeds passed, 1 if a seed failed, 130 if interrupted.";
    format!("Faults: {faults}\n\n{}\n\n{examples}", Strategy::help())
}

fn parse_lies(text: &str) -> Result<Selection<Vec<Lie>>, UnknownStrategy> {
    let value = match text {
        "all" => Options::default().lies,
        "none" => Vec::new(),
        list => list.split(',').map(str::parse).collect::<Result<_, _>>()?,
    };
    Ok(Selection { text: text.to_owned(), value })
}

fn parse_faults(text: &str) -> Result<Selection<BTreeSet<Fault>>, UnknownFault> {
    Ok(Selection { text: text.to_owned(), value: Fault::parse_list(text)? })
}

fn main() -> std::process::ExitCode {
    let ended = match parse_command_line::<Sim>() {
        Ok(sim) => sim.format.format.end(sim.simulate(), |report| print_text(&report.to_string())),
        Err(error) => usage::end(&error),
    };
    output::end(ended).into()
}

impl Sim {
    fn simulate(&self) -> Result<(Report, ExitCode), Failure> {
        // Create the trace file first, so that a bad path fails before a long run.
        let trace = self.trace.as_deref().map(TraceFile::create).transpose()?;
        let panics = PanicCapture::begin();
        let interrupt = Interrupt::listen()?;
        let (summary, hash) = self.run_seeds(&interrupt);
        let first = summary.failed.first().map_or(self.first(), |(seed, _)| *seed);
        if let Some(trace) = trace {
            trace.write(&self.run_seed(first, true))?;
        }
        if self.format.format == Format::Table {
            for (seed, violation) in summary.failed.iter().take(MAX_FAILURE_REPORTS) {
                let again = self.run_seed(*seed, true);
                print_text(&failure_report::render(*seed, violation, &again.lines, panics.take_location(), &self.replay(*seed)));
            }
        }
        let mut report = Report::new(&summary, self.seed.map(|_| hash), |seed| self.replay(seed));
        report.searches = self.searches.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        let code = if interrupt.received() { ExitCode::Interrupted } else { report.exit_code() };
        Ok((report, code))
    }

    /// Runs all seeds. Returns the summary and the trace hash of the last seed to finish.
    fn run_seeds(&self, interrupt: &Interrupt) -> (Summary, u64) {
        let count = self
            .seed
            .and(Some(1))
            .or(self.twins)
            .or(self.membership)
            .or(self.store)
            .or(self.accounts)
            .or(self.program)
            .or(self.delay)
            .or(self.seeds);
        let extent = Extent {
            count: count.unwrap_or(if self.time.is_some() { u64::MAX } else { DEFAULT_SEEDS }),
            time: self.time.unwrap_or(Duration::MAX),
        };
        let processors = || std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let threads = self.threads.map_or_else(processors, NonZeroUsize::get);
        let hash = AtomicU64::new(0);
        let run_seed = |seed| {
            let outcome = self.run_seed(seed, false);
            hash.store(outcome.hash, Ordering::Relaxed);
            outcome
        };
        let progress = SeedProgress::new(extent);
        let summary = run_all(self.first(), extent, threads, run_seed, |summary| {
            progress.update(summary);
            summary.failed.len() < MAX_FAILURES && !interrupt.received()
        });
        progress.end();
        (summary, hash.into_inner())
    }

    fn first(&self) -> u64 {
        self.seed.unwrap_or(self.seed_start)
    }

    fn run_seed(&self, seed: u64, keep_trace: bool) -> Outcome {
        match self.twins {
            Some(_) => run_twins(seed, keep_trace),
            None if self.membership.is_some() => run_membership(seed, keep_trace),
            None if self.store.is_some() => run_store(seed, keep_trace),
            None if self.accounts.is_some() => run_accounts(seed, keep_trace),
            None if self.program.is_some() => run_program(seed, keep_trace),
            None if self.delay.is_some() => {
                let worst = search_delay(seed, keep_trace);
                self.searches.lock().unwrap_or_else(PoisonError::into_inner).insert(seed, Search::from(&worst));
                worst.outcome
            }
            None => run(seed, &self.options(), keep_trace),
        }
    }

    fn options(&self) -> Options {
        Options {
            replicas: self.replicas,
            lies: self.byzantine.value.clone(),
            faults: self.faults.value.clone(),
            requests: self.requests,
        }
    }

    /// The command that replays this seed, including every option that affects the run.
    fn replay(&self, seed: u64) -> String {
        let kinds = [
            ("twins", self.twins),
            ("membership", self.membership),
            ("store", self.store),
            ("accounts", self.accounts),
            ("program", self.program),
            ("delay", self.delay),
        ];
        if let Some((kind, _)) = kinds.into_iter().find(|(_, count)| count.is_some()) {
            return format!("pbft-sim --{kind} 1 --seed-start {seed}");
        }
        let mut command = format!("pbft-sim --seed {seed}");
        if let Some(replicas) = self.replicas {
            command.push_str(&format!(" --replicas {replicas}"));
        }
        for (name, chosen) in [("byzantine", &self.byzantine.text), ("faults", &self.faults.text)] {
            if chosen != "all" {
                command.push_str(&format!(" --{name} {chosen}"));
            }
        }
        if let Some(requests) = self.requests {
            command.push_str(&format!(" --requests {requests}"));
        }
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    fn replayed(line: &str) -> String {
        Sim::try_parse_from(format!("pbft-sim {line}").split_whitespace()).unwrap().replay(7)
    }

    #[test]
    fn the_replay_command_keeps_only_options_that_affect_the_run() {
        assert_eq!(replayed("--seeds 9 --seed-start 3 --threads 2"), "pbft-sim --seed 7");
        assert_eq!(replayed("--duration 1m --byzantine all --faults all"), "pbft-sim --seed 7");
        assert_eq!(replayed("--twins 100"), "pbft-sim --twins 1 --seed-start 7");
        assert_eq!(replayed("--membership 100"), "pbft-sim --membership 1 --seed-start 7");
        assert_eq!(replayed("--store 100"), "pbft-sim --store 1 --seed-start 7");
        assert_eq!(replayed("--program 100"), "pbft-sim --program 1 --seed-start 7");
        assert_eq!(replayed("--delay 20"), "pbft-sim --delay 1 --seed-start 7");
        let options = "--replicas 4 --byzantine mute,intermittent:censor --faults none --requests 50";
        assert_eq!(replayed(options), format!("pbft-sim --seed 7 {options}"));
    }

    #[test]
    fn a_captured_panic_records_its_location() {
        let panics = PanicCapture::begin();
        assert!(std::panic::catch_unwind(|| panic!("caught")).is_err());
        let location = panics.take_location().unwrap();
        assert!(location.contains(file!()), "{location}");
        assert_eq!(panics.take_location(), None);
    }
}
