//! Plays a *trace*: a short text that says what happens to a cluster. Real cores run it, and their steps are written below each command.
//!
//! `script` parses the commands, `player` carries them out on a `cluster`, and `names` describes the messages. The traces in
//! `docs/traces` are examples for learners, and also this crate's tests. This library is internal to `pbft`.

#![allow(clippy::arithmetic_side_effects, reason = "the parser limits every number")]

mod cluster;
mod names;
mod node;
mod player;
mod script;
mod transcript;

use player::Player;
use script::{Line, parse_line};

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
