//! Plays a trace line by line.

use super::player::Player;
use super::script::{Line, parse_line};

/// The most commands in one trace.
const MAX_COMMANDS: usize = 2_000;

/// A mistake in a trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct Mistake {
    /// The number of the line, from 1.
    line: usize,
    /// A description of the mistake and of its correction.
    message: String,
}

/// Plays a trace, and returns its lines with new results in place of the old ones.
pub fn play(trace: &str) -> Result<Vec<String>, Mistake> {
    let mut player = Player::default();
    let mut lines = Vec::new();
    let mut commands = 0;
    for (index, text) in trace.lines().enumerate() {
        let mistake = |message| Mistake { line: index + 1, message };
        let command = match parse_line(text).map_err(mistake)? {
            Line::Result => continue,
            Line::Comment => None,
            Line::Command(command) => Some(command),
        };
        lines.push(text.trim_end().to_owned());

        let Some(command) = command else { continue };
        commands += 1;
        if commands > MAX_COMMANDS {
            return Err(mistake(format!("a trace has at most {MAX_COMMANDS} commands: split it")));
        }
        let results = player.run(command).map_err(mistake)?;
        lines.extend(results.into_iter().map(|result| format!("| {result}")));
    }
    Ok(lines)
}
