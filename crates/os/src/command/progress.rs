//! Progress reporting on standard error for long-running commands.

use crate::command::output::print_stderr;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::IsTerminal;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Minimum interval between progress lines when standard error is not a terminal.
const PRINT_INTERVAL: Duration = Duration::from_secs(10);

/// A progress indicator: a spinner on a terminal, otherwise an occasional line.
pub struct Progress {
    bar: ProgressBar,
    is_terminal: bool,
    last_printed: Mutex<Instant>,
}

impl Progress {
    #[allow(clippy::new_without_default, reason = "it inspects the terminal")]
    pub fn new() -> Self {
        let bar = ProgressBar::new_spinner();
        if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} [{elapsed}]") {
            bar.set_style(style);
        }
        Self { bar, is_terminal: std::io::stderr().is_terminal(), last_printed: Mutex::new(Instant::now()) }
    }

    /// Sets the current progress message.
    pub fn set_message(&self, message: impl Into<String>) {
        let line = message.into();
        if self.is_terminal {
            self.bar.set_message(line);
            self.bar.tick();
            return;
        }
        let mut last_printed = self.last_printed.lock().unwrap_or_else(PoisonError::into_inner);
        if last_printed.elapsed() >= PRINT_INTERVAL {
            *last_printed = Instant::now();
            print_stderr(&line);
        }
    }

    /// Prints a permanent line above the spinner.
    pub fn note(&self, line: &str) {
        self.bar.suspend(|| print_stderr(line));
    }

    /// Removes the spinner.
    pub fn end(&self) {
        self.bar.finish_and_clear();
    }
}
