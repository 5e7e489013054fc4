//! The text output of `pbft devnet`: one status line per replica.

use super::events::{ReplicaState, ReplicaStatus};
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use pbft_message::ReplicaId;
use pbft_os::command::output::print_text;
use std::collections::BTreeMap;
use std::io::IsTerminal;

/// The status lines. A terminal updates them in place; otherwise a line is printed when its summary changes.
pub struct StatusDisplay {
    progress: MultiProgress,
    bars: Vec<ProgressBar>,
    live: bool,
    /// The summary last printed for each replica; `None` if it was unreachable.
    printed: BTreeMap<ReplicaId, Option<Summary>>,
}

#[derive(Clone, PartialEq)]
struct Summary {
    role: String,
    view: u64,
    peers_up: usize,
    lie: Option<String>,
}

impl StatusDisplay {
    pub fn new() -> Self {
        let live = std::io::stderr().is_terminal();
        Self { progress: MultiProgress::new(), bars: Vec::new(), live, printed: BTreeMap::new() }
    }

    /// Shows the latest status.
    pub fn show(&mut self, status: &[ReplicaStatus]) {
        let plain = ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        self.bars.resize_with(status.len(), || self.progress.add(ProgressBar::no_length().with_style(plain.clone())));
        for (line, bar) in status.iter().zip(&self.bars) {
            let text = Self::text(line);
            if self.live {
                bar.set_message(text);
                continue;
            }
            let summary = line.state.as_ref().map(|state| Summary {
                role: role(state),
                view: state.view,
                peers_up: state.peers_up,
                lie: line.lie.clone(),
            });
            if self.printed.insert(line.replica, summary.clone()) != Some(summary) {
                print_text(&text);
            }
        }
    }

    /// Prints a message above the status lines.
    pub fn print(&self, text: &str) {
        self.progress.suspend(|| print_text(text));
    }

    fn text(line: &ReplicaStatus) -> String {
        let lies = line.lie.as_ref().map(|lie| format!("  ({lie})")).unwrap_or_default();
        let Some(state) = &line.state else { return format!("replica {}  unreachable{lies}", line.replica) };
        format!(
            "replica {}  {:<13}  view {:<3}  executed {:<7}  stable {:<7}  peers up {}  {:>6} requests/s{lies}",
            line.replica,
            role(state),
            state.view,
            state.executed,
            state.stable_checkpoint,
            state.peers_up,
            state.requests_per_second,
        )
    }
}

fn role(state: &ReplicaState) -> String {
    if state.active { state.role.to_owned() } else { "changing view".to_owned() }
}
