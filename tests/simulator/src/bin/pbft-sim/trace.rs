//! The file that `pbft-sim --trace` writes.

use pbft_os::command::failure::Failure;
use pbft_os::paths::PathError;
use pbft_os::{Kind, Output};
use pbft_simulator::Outcome;
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// Every trace starts with the run's plan, at time zero.
const TRACE: Kind =
    Kind { name: "a trace", private: false, replaces: Some(|start| start.trim_ascii_start().starts_with(b"0.000 ms  Plan {")) };

/// A trace file that appears once it is written.
pub struct TraceFile<'a> {
    path: &'a Path,
    output: Output,
}

impl<'a> TraceFile<'a> {
    pub fn create(path: &'a Path) -> Result<Self, Failure> {
        Ok(TRACE.create(path).map(|output| Self { path, output }).map_err(|error| PathError::write(path, error))?)
    }

    pub fn write(self, outcome: &Outcome) -> Result<(), Failure> {
        let written = write_lines(BufWriter::new(self.output.file()), outcome);
        Ok(written.and_then(|()| self.output.commit()).map_err(|error| PathError::write(self.path, error))?)
    }
}

fn write_lines(mut file: impl Write, outcome: &Outcome) -> io::Result<()> {
    for line in &outcome.lines {
        writeln!(file, "{line}")?;
    }
    if let Some(violation) = &outcome.violation {
        writeln!(file, "{}: {}", violation.invariant.name(), violation.detail)?;
    }
    file.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_simulator::{Invariant, Violation};

    #[test]
    fn a_trace_ends_with_the_violation() {
        let violation = Violation { invariant: Invariant::Agreement, detail: "two batches".to_owned() };
        let lines = vec!["first".to_owned(), "second".to_owned()];
        let outcome = Outcome { seed: 1, hash: 2, events: 2, violation: Some(violation), lines };
        let mut file = Vec::new();
        write_lines(&mut file, &outcome).unwrap();
        assert_eq!(file, b"first\nsecond\nagreement: two batches\n");
    }
}
