//! Lays out a table of any length in bounded memory.

use comfy_table::{ColumnConstraint, Row, Width};
use pbft_os::command::output::table;

/// The rows that are laid out together.
const BLOCK_ROWS: usize = 2_000;
/// The top border, the header and the rule below it.
const HEADER_LINES: usize = 3;
/// The spaces around a cell's content.
const PADDING: u16 = 2;

/// A table that is laid out block by block. A column keeps its width unless a later block needs a larger one.
pub struct LongTable {
    header: &'static [&'static str],
    rows: Vec<Row>,
    /// The widths of the columns, once a block has been laid out.
    widths: Vec<u16>,
}

impl LongTable {
    pub const fn new(header: &'static [&'static str]) -> Self {
        Self { header, rows: Vec::new(), widths: Vec::new() }
    }

    /// Adds a row, and returns the lines that are ready.
    pub fn push(&mut self, row: impl Into<Row>) -> Vec<String> {
        let mut lines = Vec::new();
        if self.rows.len() >= BLOCK_ROWS {
            lines = self.lay_out();
            let _bottom_border = lines.pop();
        }
        self.rows.push(row.into());
        lines
    }

    /// Returns the remaining lines.
    pub fn finish(mut self) -> Vec<String> {
        self.lay_out()
    }

    fn lay_out(&mut self) -> Vec<String> {
        let skipped = if self.widths.is_empty() { 0 } else { HEADER_LINES };
        let mut block = table(self.header, self.rows.drain(..));
        self.widths.resize(self.header.len(), 0);
        for (width, content) in self.widths.iter_mut().zip(block.column_max_content_widths()) {
            *width = content.saturating_add(PADDING).max(*width);
        }
        block.set_constraints(self.widths.iter().map(|width| ColumnConstraint::LowerBoundary(Width::Fixed(*width))));
        block.lines().skip(skipped).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &[&str] = &["key", "value"];

    #[test]
    fn the_blocks_form_the_same_table_as_all_rows_at_once() {
        for count in [0, 1, BLOCK_ROWS, BLOCK_ROWS + 1] {
            let rows = (0..count).map(|number| [number.to_string(), if number == 0 { "the widest" } else { "v" }.to_owned()]);
            let mut long = LongTable::new(HEADER);
            let mut lines: Vec<String> = rows.clone().flat_map(|row| long.push(row)).collect();
            assert!(long.rows.len() <= BLOCK_ROWS);
            lines.extend(long.finish());
            assert!(lines == Vec::from_iter(table(HEADER, rows).lines()), "{count} rows");
        }
    }
}
