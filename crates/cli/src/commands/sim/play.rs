//! `pbft sim --play`: plays a scripted trace.

use pbft_files::{Limit, decode_text};
use pbft_node::ExitCode;
use pbft_toolkit::failure::Failure;
use pbft_toolkit::files::{input_name, read_input};
use serde::Serialize;
use std::fmt::Display;
use std::path::Path;

const TRACE: Limit = Limit { name: "a trace", bytes: 4 << 20 };

/// A trace with its new results.
#[derive(Serialize)]
pub struct Played {
    ok: bool,
    pub lines: Vec<String>,
}

pub fn play(path: &Path) -> Result<(Played, ExitCode), Failure> {
    let failure = |error: &dyn Display| Failure::configuration(format!("{}: {error}", input_name(path)));
    let text = read_input(path, TRACE).and_then(|bytes| decode_text(&bytes)).map_err(|error| failure(&error))?;
    let lines = pbft_traces::play(&text).map_err(|mistake| failure(&mistake))?;
    Ok((Played { ok: true, lines }, ExitCode::Yes))
}
