//! Collects a program's output from the replicas' logs. Every replica runs the same calls, so each line is passed on only once.

use crate::Cluster;
use crate::log_follower::LogFollower;
use pbft_text::escape;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::{Duration, Instant};

/// After this long without output, every replica has caught up, and the counts start again.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// They also start again at this number of different lines.
const MAX_LINES: usize = 100_000;

/// A line of a replica's log that concerns its program.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProgramLine {
    #[serde(rename(deserialize = "event"))]
    kind: Kind,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    caller: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    operation: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    ProgramOutput,
    CallFailed,
    ProgramFailed,
    ProgramChanged,
    OutcomesDiffer,
}

impl fmt::Display for ProgramLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, message, caller, operation } = self;
        match kind {
            Kind::ProgramOutput => write!(formatter, "program: {message}"),
            Kind::CallFailed => {
                let [caller, operation] = [caller, operation].map(|text| text.as_deref().unwrap_or_default());
                write!(formatter, "the call \"{operation}\" of {caller} failed:")?;
                message.lines().try_for_each(|line| write!(formatter, "\n  {}", escape(line)))
            }
            // The lines of standard error have been printed already.
            Kind::ProgramFailed => formatter.write_str(message.split("; its standard error ends with").next().unwrap_or_default()),
            Kind::ProgramChanged | Kind::OutcomesDiffer => formatter.write_str(message),
        }
    }
}

pub struct ProgramOutput {
    logs: Vec<LogFollower>,
    /// For each line, the number of times that each replica has logged it.
    counts: HashMap<ProgramLine, Vec<u64>>,
    last_line_at: Instant,
    /// The output of a start that has failed. The replicas keep trying, so it is not repeated until the program changes.
    of_failed_start: HashSet<ProgramLine>,
}

impl ProgramOutput {
    /// Follows the logs of a cluster whose service is a program.
    pub fn from_now_on(cluster: &Cluster) -> Self {
        let replicas = cluster.replicas().filter(|_| cluster.genesis.service.program);
        let logs = replicas.map(|replica| LogFollower::at_end(cluster.log_path(replica))).collect();
        Self { logs, counts: HashMap::new(), last_line_at: Instant::now(), of_failed_start: HashSet::new() }
    }

    /// The lines that one replica has now logged more often than any other.
    pub fn read(&mut self) -> Vec<ProgramLine> {
        if self.last_line_at.elapsed() > QUIET_TIME || self.counts.len() > MAX_LINES {
            self.counts.clear();
        }
        let replicas = self.logs.len();
        let mut new = Vec::new();
        for (replica, log) in self.logs.iter_mut().enumerate() {
            for line in log.read::<ProgramLine>() {
                self.last_line_at = Instant::now();
                let counts = self.counts.entry(line.clone()).or_insert_with(|| vec![0; replicas]);
                let highest = counts.iter().copied().max().unwrap_or(0);
                let Some(own) = counts.get_mut(replica) else { continue };
                *own = own.saturating_add(1);
                // Both copies of the program at a replica notice a change.
                let is_new = *own > highest && (line.kind != Kind::ProgramChanged || highest == 0);
                if !is_new || self.of_failed_start.contains(&line) {
                    continue;
                }
                if line.kind == Kind::ProgramChanged {
                    self.of_failed_start.clear();
                    self.counts.retain(|other, _| *other == line);
                } else if line.kind == Kind::ProgramFailed && line.message.starts_with("the program does not start") {
                    self.of_failed_start = self.counts.keys().filter(|line| line.kind != Kind::ProgramChanged).cloned().collect();
                }
                new.push(line);
            }
        }
        new
    }
}
