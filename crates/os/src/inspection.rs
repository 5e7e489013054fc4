//! Keeps the secrets in this process's memory from the other processes of its user.

/// Makes this process non-dumpable on Linux. It then leaves no core dump, and only root can trace it or read its memory, its
/// environment and its open files.
pub fn forbid_inspection() {
    // The call fails only for an unknown value.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable);
}
