//! `pbft top`: a live view of a cluster in a terminal.

mod draw;
mod history;

use crate::client_home::{ClientOptions, Cluster};
use crate::failure::Failure;
use crate::output::Format;
use history::History;
use pbft_node::ExitCode;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// Time to wait for the replicas' reports on each refresh.
const REPORT_TIMEOUT: Duration = Duration::from_millis(400);

/// Watch a cluster in a terminal.
///
/// Shows throughput, latency, suspected primaries, refusals, and each replica's role, view and progress. In the table, `stable`
/// and `high` are the watermarks, `VC` counts view changes, and `?` marks a view that has not been entered yet.
///
/// Needs a terminal of at least 80x24. Press q to quit.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft top --home net/client-0\n  pbft top --interval 2s")]
pub struct Top {
    /// Refresh interval.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = crate::client_home::parse_time)]
    interval: Duration,
    #[command(flatten)]
    options: ClientOptions,
}

impl Top {
    pub fn run(self) -> ExitCode {
        if !std::io::stdout().is_terminal() {
            let message = "pbft top needs a terminal: use pbft status for one-off or JSON output";
            return self.options.format.fail(&Failure::new(ExitCode::Usage, "Usage", message));
        }
        let result = self.options.run(|cluster| self.watch(cluster));
        match result {
            Ok(()) => ExitCode::Yes,
            Err(failure) => Format::Table.fail(&failure),
        }
    }

    async fn watch(&self, cluster: Cluster) -> Result<(), Failure> {
        let mut terminal = ratatui::try_init().map_err(Failure::io)?;
        let result = self.redraw(&cluster, &mut terminal).await;
        ratatui::restore();
        result
    }

    async fn redraw(&self, cluster: &Cluster, terminal: &mut ratatui::DefaultTerminal) -> Result<(), Failure> {
        let mut history = History::default();
        let mut before = Instant::now();
        loop {
            let reports = cluster.client.reports(REPORT_TIMEOUT.min(self.interval)).await;
            let now = Instant::now();
            let reports = reports.into_iter().filter_map(|(id, report)| Some((id, report?))).collect();
            history.add(reports, now.saturating_duration_since(before));
            before = now;
            terminal.draw(|frame| draw::draw(frame, &cluster.genesis, &history)).map_err(Failure::io)?;
            let next = now.checked_add(self.interval);
            while next.is_some_and(|next| Instant::now() < next) {
                if quit_requested()? {
                    return Ok(());
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Whether q, Esc or Ctrl-C was pressed. In raw mode, Ctrl-C arrives as a key instead of a signal.
fn quit_requested() -> Result<bool, Failure> {
    while event::poll(Duration::ZERO).map_err(Failure::io)? {
        let Event::Key(key) = event::read().map_err(Failure::io)? else { continue };
        let is_interrupt = key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL);
        if is_interrupt || matches!(key.code, KeyCode::Char('q') | KeyCode::Esc) {
            return Ok(true);
        }
    }
    Ok(false)
}
