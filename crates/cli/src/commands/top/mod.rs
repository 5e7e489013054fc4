//! `pbft top`: a live view of a cluster in a terminal.

mod draw;
mod history;

use history::History;
use pbft_admin::diagnosis::observer::{Observer, Reports};
use pbft_admin::options::ObserverOptions;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::Format;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use std::cell::RefCell;
use std::convert::Infallible;
use std::io::IsTerminal;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Minimum interval between two downloads of evidence, which can be large.
const EVIDENCE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between checks for a key press and for new evidence.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Watch a cluster in a terminal.
///
/// Shows throughput, latency, replicas that lied, suspected primaries, refusals, and each replica's role, view and progress. In
/// the table, `stable` and `high` are the watermarks, `VC` counts view changes, `proofs` counts the evidence that the
/// replica holds against others, and `?` marks a view that has not been entered yet.
///
/// Needs a terminal of at least 80x24. Press q to quit.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft top --home net/client-0\n  pbft top --interval 2s")]
pub struct Top {
    /// Refresh interval.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = pbft_text::duration::parse_time)]
    interval: Duration,
    #[command(flatten)]
    options: ObserverOptions,
}

impl Top {
    pub fn run(self) -> ExitCode {
        if !std::io::stdout().is_terminal() {
            let message = "pbft top needs a terminal: use pbft status for one-off or JSON output";
            return self.options.client.format.fail(&Failure::new(ExitCode::Usage, "Usage", message));
        }
        let result = self.options.run(async |observer| self.watch(observer).await);
        match result {
            Ok(()) => ExitCode::Yes,
            Err(failure) => Format::Table.fail(&failure),
        }
    }

    async fn watch(&self, observer: Observer) -> Result<(), Failure> {
        let mut terminal = ratatui::try_init().map_err(Failure::io)?;
        let history = RefCell::new(History { seen_by: observer.seen_by(), ..History::default() });
        let result = tokio::select! {
            result = self.redraw(&observer, &history, &mut terminal) => result,
            result = wait_for_quit() => result,
            never = collect_lies(&observer, &history) => match never {},
        };
        ratatui::restore();
        result
    }

    async fn redraw(
        &self,
        observer: &Observer,
        history: &RefCell<History>,
        terminal: &mut ratatui::DefaultTerminal,
    ) -> Result<(), Failure> {
        terminal
            .draw(|frame| frame.render_widget("Connecting to the replicas. Press q to quit.", frame.area()))
            .map_err(Failure::io)?;
        observer.wait_for_connections().await;
        let mut before = Instant::now();
        loop {
            let next = sleep(self.interval);
            let (reports, problem) = match observer.reports().await {
                Ok(reports) => (reports, observer.connection_problem().await),
                Err(error) => (Reports::new(), Some(error.to_string())),
            };
            // The history is kept by replica id, which a change may give another meaning.
            let epoch = observer.chain().epoch().0;
            if history.borrow().epoch != epoch {
                history.replace(History { epoch, seen_by: observer.seen_by(), ..History::default() });
            }
            let now = Instant::now();
            history.borrow_mut().add(reports, now.saturating_duration_since(before));
            history.borrow_mut().problem = problem;
            before = now;
            terminal.draw(|frame| draw::draw(frame, &observer.members(), &history.borrow())).map_err(Failure::io)?;
            next.await;
        }
    }
}

/// Fetches evidence whenever a replica reports more than is known. It runs beside the drawing, which it must not delay.
async fn collect_lies(observer: &Observer, history: &RefCell<History>) -> Infallible {
    loop {
        let known = history.borrow().lies.len() as u64;
        if history.borrow().reports.values().all(|report| report.evidence <= known) {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let reports = history.borrow().reports.clone();
        let lies = observer.lies(&reports).await;
        history.borrow_mut().lies.extend(lies);
        sleep(EVIDENCE_INTERVAL).await;
    }
}

/// Runs beside the drawing, so that a slow refresh does not delay quitting.
async fn wait_for_quit() -> Result<(), Failure> {
    while !quit_requested()? {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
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
