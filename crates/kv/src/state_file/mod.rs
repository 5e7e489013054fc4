//! A program's state as a file of JSON lines, which `export` writes and from which a cluster can start (R40).
//!
//! Each line is an entry or a timer. An export begins with a line that has the number of the last call in it and the
//! version of the service, and has a line that marks its end.

mod export;
mod first_state;
mod line;

pub use export::{Export, add_end, add_header, add_line};
pub use first_state::{FirstState, Header, read_entries};
