//! Prints the demo's progress.

use indicatif::{ProgressBar, ProgressStyle};
use pbft_os::command::output::{Format, print_text};
use std::time::Duration;

/// Prints progress messages to standard output, or to standard error if the output format is JSON. On a terminal, a spinner also
/// shows the current step.
#[derive(Clone)]
pub struct Narrator {
    format: Format,
    progress: ProgressBar,
}

impl Narrator {
    pub fn new(format: Format) -> Self {
        let progress = ProgressBar::new_spinner();
        if let Ok(style) = ProgressStyle::with_template("  {spinner} {msg} [{elapsed}]") {
            progress.set_style(style);
        }
        Self { format, progress }
    }

    /// Prints the heading of an act.
    pub fn heading(&self, title: &str) {
        self.print("");
        self.print(title);
    }

    /// Prints one line.
    pub fn print(&self, line: &str) {
        use std::io::Write;
        self.progress.suspend(|| match self.format {
            Format::Table => print_text(line),
            // A closed standard error must not stop the demo.
            Format::Json => drop(writeln!(std::io::stderr(), "{line}")),
        });
    }

    /// Shows the current step next to the spinner.
    pub fn step(&self, description: impl Into<String>) {
        self.progress.reset_elapsed();
        self.progress.set_message(description.into());
        self.progress.enable_steady_tick(Duration::from_millis(100));
    }

    /// Removes the spinner.
    pub fn finish(&self) {
        self.progress.disable_steady_tick();
        self.progress.finish_and_clear();
    }
}
