//! `pbft-gateway`, the program that serves etcd's API for a cluster.

use pbft_gateway::program::Arguments;
use pbft_os::command::{output, usage};
use pbft_os::{parse_command_line, unknown_variables};
use std::process::ExitCode;

// jemalloc is faster than glibc's allocator and retains less memory (docs/internals/performance.md).
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let ended = match parse_command_line::<Arguments>() {
        Ok(arguments) => arguments.gateway.run(),
        Err(error) => {
            // A running gateway names them in its log.
            for warning in unknown_variables() {
                output::print_warning(&warning);
            }
            usage::end(&error)
        }
    };
    output::end(ended).into()
}
