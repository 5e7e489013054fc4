//! The text output of `pbft devnet`: one status line per replica.

use super::events::{ReplicaState, ReplicaStatus};
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use pbft_byzantine::Lie;
use pbft_command::output::print_text;
use pbft_message::{Configuration, Epoch, ReplicaId};
use std::collections::BTreeMap;
use std::io::IsTerminal;

/// The status lines. A terminal updates them in place; otherwise a line is printed when its role, view or peer count changes.
pub struct StatusDisplay {
    liars: BTreeMap<ReplicaId, Lie>,
    progress: MultiProgress,
    bars: Vec<ProgressBar>,
    live: bool,
    /// The role, view and peer count last printed for each replica; `None` if it was unreachable.
    printed: BTreeMap<ReplicaId, Option<(String, u64, usize)>>,
}

impl StatusDisplay {
    /// Creates a display. The ids of `liars` are those of the genesis.
    pub fn new(liars: &BTreeMap<ReplicaId, Lie>) -> Self {
        let live = std::io::stderr().is_terminal();
        Self { liars: liars.clone(), progress: MultiProgress::new(), bars: Vec::new(), live, printed: BTreeMap::new() }
    }

    /// Shows the latest status of the members of `current`.
    pub fn show(&mut self, status: &[ReplicaStatus], current: &Configuration) {
        let plain = ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        self.bars.resize_with(status.len(), || self.progress.add(ProgressBar::no_length().with_style(plain.clone())));
        for (line, bar) in status.iter().zip(&self.bars) {
            let text = self.text(line, current);
            if self.live {
                bar.set_message(text);
                continue;
            }
            let summary = line.state.as_ref().map(|state| (role(state), state.view, state.peers_up));
            if self.printed.insert(line.replica, summary.clone()) != Some(summary) {
                print_text(&text);
            }
        }
    }

    /// Prints a message above the status lines.
    pub fn print(&self, text: &str) {
        self.progress.suspend(|| print_text(text));
    }

    fn text(&self, line: &ReplicaStatus, current: &Configuration) -> String {
        let liar = self.liars.iter().find(|(liar, _)| current.current_id(Epoch(0), **liar) == Some(line.replica));
        let lies = liar.map(|(_, lie)| format!("  ({lie})")).unwrap_or_default();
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
