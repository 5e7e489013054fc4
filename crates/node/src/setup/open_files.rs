//! Decides how many chunk files stay open, because a large state has thousands, and opening one costs more than reading from it.

use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::tcp;
use pbft_os::process::{max_open_files, raise_max_open_files};

/// Each open file also takes about a kilobyte of the kernel's memory.
const MAX_CHUNK_FILES: u64 = 8192;

/// Raises the process's limit on open files, and returns the number for the chunk files.
pub fn for_chunks(home: &Home) -> Result<u64, HomeError> {
    raise_max_open_files();
    Ok(share(max_open_files().unwrap_or(u64::MAX), tcp::max_connections(home)? as u64))
}

/// A quarter of the files that the TCP connections cannot take. A replica that cannot open its journal stops.
fn share(limit: u64, connections: u64) -> u64 {
    (limit.saturating_sub(connections) / 4).min(MAX_CHUNK_FILES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_files_take_a_bounded_part_of_what_the_connections_leave() {
        assert_eq!([share(1024, 0), share(65_536, 64_512), share(65_536, 2048), share(u64::MAX, 0)], [256, 256, 8192, 8192]);
    }
}
