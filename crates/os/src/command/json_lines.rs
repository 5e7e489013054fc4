//! Reads a file that has one JSON object on each line, and may be larger than the memory.

use crate::ExitCode;
use crate::command::failure::Failure;
use crate::paths::PathError;
use encoding_rs_io::DecodeReaderBytesBuilder;
use pbft_text::{escape, size};
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

/// A call with 8 MiB of writes fits even if JSON escapes every byte.
const MAX_LINE_BYTES: u64 = 128 << 20;
/// The parser's message may quote a long part of the line.
const MAX_PROBLEM_CHARS: usize = 300;

/// An open file, in UTF-8 or in the UTF-16 that a byte order mark announces.
pub struct JsonLines {
    path: PathBuf,
    reader: Box<dyn BufRead>,
    bytes: Vec<u8>,
    /// The number of the last line that was read, from 1.
    pub line: usize,
}

impl JsonLines {
    /// Opens a file or a pipe.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        let file = File::open(path).map_err(|error| PathError::new("read", path, error))?;
        let decoded = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file);
        Ok(Self { path: path.to_owned(), reader: Box::new(BufReader::with_capacity(1 << 16, decoded)), bytes: Vec::new(), line: 0 })
    }

    /// The object on the next line that is not blank, or `None` at the end.
    pub fn next_object<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Failure> {
        loop {
            self.bytes.clear();
            self.line = self.line.saturating_add(1);
            let read = self.reader.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut self.bytes);
            match read.map_err(|error| PathError::new("read", &self.path, error))? as u64 {
                0 => return Ok(None),
                MAX_LINE_BYTES => return Err(self.mistake(format!("a line may have at most {}", size::display(MAX_LINE_BYTES)))),
                _ => {}
            }
            let text = str::from_utf8(&self.bytes).ok().filter(|text| !text.contains('\0'));
            let text = text.ok_or_else(|| self.mistake("it is not UTF-8 text: save the file as UTF-8"))?;
            // Files that were joined have a byte order mark at the start of each.
            match text.trim_start_matches('\u{feff}').trim() {
                "" => {}
                text if text.starts_with('{') => {
                    return serde_json::from_str(text).map(Some).map_err(|error| self.malformed(&error));
                }
                _ => return Err(self.mistake("each line must be one JSON object")),
            }
        }
    }

    fn malformed(&self, error: &serde_json::Error) -> Failure {
        if error.is_eof() {
            return self.mistake("the object does not end on its line: the file is cut short, or has objects of several lines");
        }
        self.mistake(error.to_string().replace(" at line 1 column ", " at column "))
    }

    /// The failure for a problem on the last line.
    pub fn mistake(&self, problem: impl Display) -> Failure {
        let problem: String = problem.to_string().chars().take(MAX_PROBLEM_CHARS).collect();
        Failure::new(ExitCode::Usage, "Usage", format!("{}: line {}: {}", self.path.display(), self.line, escape(&problem)))
    }
}
