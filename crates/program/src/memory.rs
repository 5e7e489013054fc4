//! Measures a program's memory through Linux's `/proc`. Elsewhere it finds none.
//!
//! A limit on the address space would not do, because Go, Java and Node reserve far more than they use.

use procfs_core::FromRead;
use procfs_core::process::StatM;
use std::fs;

/// Bounds the work for a program that starts processes without end.
const MAX_PROCESSES: usize = 1024;

/// The bytes in RAM of a process and its descendants, apart from mapped files.
pub(crate) fn resident_bytes(root: u32) -> u64 {
    let mut unvisited = vec![root];
    let mut pages = 0_u64;
    for _ in 0..MAX_PROCESSES {
        let Some(process) = unvisited.pop() else { break };
        if let Ok(usage) = StatM::from_file(format!("/proc/{process}/statm")) {
            pages = pages.saturating_add(usage.resident.saturating_sub(usage.shared));
        }
        for thread in fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            unvisited.extend(children.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
        }
    }
    pages.saturating_mul(rustix::param::page_size() as u64)
}

/// Makes the kernel end this process and its later children before the replica, if the machine runs out of memory.
pub(crate) fn sacrifice_first(process: u32) {
    let _ = fs::write(format!("/proc/{process}/oom_score_adj"), "1000");
}
