//! Draws the `pbft top` screen.

use super::history::History;
use pbft_admin::diagnosis::observer::accused;
use pbft_admin::options::{rotation_note, seen_by_note};
use pbft_message::{Genesis, ReplicaReport};
use pbft_text::escape;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::Line;
use ratatui::widgets::{Paragraph, Row, Sparkline, Table, Wrap};

/// Draws one frame on a terminal of at least 80x24. Replicas that do not fit are cut off at the bottom.
pub fn draw(frame: &mut Frame<'_>, genesis: &Genesis, history: &History) {
    let replicas = u16::try_from(genesis.replica_count()).unwrap_or(u16::MAX);
    let heights = [
        Constraint::Length(1),
        Constraint::Max(replicas.saturating_add(1)),
        Constraint::Length(4),
        Constraint::Length(4),
        Constraint::Min(3),
        Constraint::Length(1),
    ];
    let [title, table, throughput, latency, notes, help] = Layout::vertical(heights).areas(frame.area());
    frame.render_widget(heading(genesis, history), title);
    frame.render_widget(replica_table(genesis, history), table);
    let rate = history.throughput.back().copied().unwrap_or(0);
    sparkline(frame, throughput, format!("throughput: {rate} requests/s"), &history.throughput);
    let delay = history.latency.back().copied().unwrap_or(0);
    let delay = format!("latency: {}.{} ms from arrival to commit", delay / 1000, delay % 1000 / 100);
    sparkline(frame, latency, delay, &history.latency);
    frame.render_widget(Paragraph::new(notices(genesis, history)).wrap(Wrap { trim: true }), notes);
    frame.render_widget(Line::from("q: quit   figures are self-reported; run pbft doctor for a diagnosis").dim(), help);
}

fn heading(genesis: &Genesis, history: &History) -> Line<'static> {
    let (n, responding, quorum) = (genesis.replica_count(), history.reports.len(), genesis.quorum());
    let epoch = if history.epoch == 0 { String::new() } else { format!(", epoch {}", history.epoch) };
    let text =
        format!("{}: {responding} of {n} replicas answer, a quorum is {quorum}{epoch}", genesis.display_name().escape_debug());
    if responding < quorum { Line::from(text).red().bold() } else { Line::from(text).bold() }
}

fn replica_table(genesis: &Genesis, history: &History) -> Table<'static> {
    let header = ["", "role", "view", "executed", "lag", "stable", "high", "peers", "VC", "refused", "proofs"];
    let widths = [2, 10, 5, 8, 5, 8, 8, 5, 4, 7, 6].map(Constraint::Length);
    let newest = history.reports.values().map(|report| report.executed.0).max().unwrap_or(0);
    let rows = genesis.replica_ids().map(|id| match history.reports.get(&id) {
        Some(report) => row(genesis, history, report, newest),
        None => Row::new([id.to_string(), "no answer".to_owned()]).red(),
    });
    Table::new(rows.collect::<Vec<_>>(), widths).header(Row::new(header).dim())
}

fn row(genesis: &Genesis, history: &History, report: &ReplicaReport, newest: u64) -> Row<'static> {
    let has_lied = accused(&history.lies).contains(&report.replica);
    let (role, style) = if has_lied { ("lied".to_owned(), Style::new().fg(Color::Red)) } else { role(genesis, report) };
    let refused = report.refused.iter().fold(0_u64, |sum, (_, count)| sum.saturating_add(*count));
    let cells = [
        report.replica.to_string(),
        role,
        format!("{}{}", report.view, if report.active { "" } else { "?" }),
        report.executed.to_string(),
        newest.saturating_sub(report.executed.0).to_string(),
        report.stable_checkpoint.to_string(),
        report.condition.high_watermark.to_string(),
        report.peers_up.len().to_string(),
        report.view_changes.to_string(),
        refused.to_string(),
        report.evidence.to_string(),
    ];
    // Another replica knows only the columns up to `stable`.
    let known = if history.seen_by.is_some_and(|own| own != report.replica) { 6 } else { cells.len() };
    Row::new(cells.into_iter().take(known)).style(style)
}

fn role(genesis: &Genesis, report: &ReplicaReport) -> (String, Style) {
    let plain = Style::new();
    match report.condition.silence.as_deref() {
        Some(silence) => (short(silence), plain.fg(Color::Yellow)),
        None if report.disk_full => ("disk full".to_owned(), plain.fg(Color::Red)),
        None if report.condition.transferring.is_some() => ("fetching".to_owned(), plain.fg(Color::Yellow)),
        None if genesis.primary(report.view) == report.replica => ("primary".to_owned(), plain.fg(Color::Green)),
        None => ("backup".to_owned(), plain),
    }
}

/// Escapes and truncates untrusted text from a replica to fit the role column.
fn short(word: &str) -> String {
    word.escape_debug().take(10).collect()
}

fn sparkline(frame: &mut Frame<'_>, area: Rect, title: String, values: &std::collections::VecDeque<u64>) {
    let [text, line] = Layout::vertical([Constraint::Length(1), Constraint::Min(1)]).areas(area);
    frame.render_widget(Line::from(title), text);
    let values: Vec<u64> = values.iter().copied().collect();
    frame.render_widget(Sparkline::default().data(values).style(Style::new().fg(Color::Cyan)), line);
}

/// The lines below the charts, most important first.
fn notices(genesis: &Genesis, history: &History) -> Vec<Line<'static>> {
    let lied = |replica| Line::from(format!("replica {replica} is proven to have lied: see pbft evidence list")).red().bold();
    let mut lines: Vec<Line<'static>> = accused(&history.lies).into_iter().map(lied).collect();
    lines.extend(history.problem.as_deref().map(|problem| Line::from(escape(problem)).red()));
    lines.extend(history.seen_by.map(|replica| Line::from(seen_by_note(replica)).dim()));
    let reports = history.reports.values();
    for report in reports.clone() {
        if let Some(alarm) = &report.alarm {
            lines.push(Line::from(format!("replica {} stopped voting: {}", report.replica, alarm.escape_debug())).red());
        }
    }
    for report in reports.clone() {
        if let Some(reason) = &report.condition.suspicion {
            let primary = genesis.primary(report.view);
            let text = format!(
                "replica {} suspects {primary}, primary of view {}: {}",
                report.replica,
                report.view,
                reason.escape_debug()
            );
            lines.push(Line::from(text).yellow());
        }
    }
    for report in reports {
        let most_frequent = report.refused.iter().max_by_key(|(_, count)| *count);
        if let Some((reason, count)) = most_frequent {
            lines.push(Line::from(format!("replica {} refused {count}: {}", report.replica, reason.escape_debug())).dim());
        }
    }
    lines.extend(rotation_note(genesis, history.reports.values()).map(|note| Line::from(note).dim()));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_admin::diagnosis::doctor::fixture::healthy;
    use pbft_message::{EvidenceKind, ReplicaId, View};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use std::time::Duration;

    fn drawn(history: &History) -> Vec<String> {
        let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
        terminal.draw(|frame| draw(frame, &healthy().genesis, history)).unwrap();
        let buffer = terminal.backend().buffer();
        let line = |y| (0..80).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
        (0..24).map(line).collect()
    }

    #[test]
    fn the_screen_fits_in_80_by_24() {
        let mut history = History::default();
        history.add(healthy().reports, Duration::ZERO);
        let mut later = healthy().reports;
        later.remove(&ReplicaId(3));
        for report in later.values_mut() {
            report.requests_executed += 1_000;
            report.condition.commits = (100, 420_000);
        }
        let slow = later.get_mut(&ReplicaId(2)).unwrap();
        slow.executed.0 -= 8;
        slow.condition.suspicion = Some("the primary is silent".to_owned());
        slow.refused = vec![("TooOld".to_owned(), 7)];
        history.add(later, Duration::from_secs(1));
        history.lies.insert((ReplicaId(1), EvidenceKind::TwoPrepares, View(0)));
        let lines = drawn(&history);
        let shows = |text: &str| assert!(lines.iter().any(|line| line.contains(text)), "no {text:?} in {lines:#?}");
        shows("test: 3 of 4 replicas answer, a quorum is 3");
        shows("   role       view  executed lag   stable   high     peers VC   refused proofs");
        shows("0  primary    0     64       0     64       320      3     0    0       0");
        shows("2  backup     0     56       8");
        shows("1  lied       0     64");
        shows("replica 1 is proven to have lied");
        shows("3  no answer");
        shows("throughput: 1000 requests/s");
        shows("latency: 4.2 ms from arrival to commit");
        shows("replica 2 suspects 0, primary of view 0: the primary is silent");
        shows("replica 2 refused 7: TooOld");
        shows("q: quit");
    }
}
