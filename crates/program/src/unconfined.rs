//! Takes the place of `confinement` on systems other than Linux, which have no Landlock.

use crate::command::ProgramCommand;
use std::io;
use std::process::{Child, Command};

/// The version of Landlock that confines programs on this machine, or 0 if there is none.
pub const fn landlock_version() -> u32 {
    0
}

pub(crate) fn spawn(process: &mut Command, _command: &ProgramCommand) -> io::Result<Child> {
    process.spawn()
}
