//! Loads the organisations' names for `--home` and `--genesis`.

use crate::ceremony::Names;
use pbft_os::command::output::print_warning;
use std::path::Path;

/// The names that a home knows.
pub fn home_names(home: &Path) -> Names {
    find_names(None, Some(home))
}

/// The names that [`Names::find`] finds. A damaged file gives only a warning, because every command works without names.
pub fn find_names(genesis: Option<&Path>, home: Option<&Path>) -> Names {
    Names::find(genesis, home).unwrap_or_else(|error| {
        print_warning(&format!("no names are shown: {error}"));
        Names::default()
    })
}
