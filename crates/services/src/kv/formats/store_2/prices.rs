//! The prices of store version 2.

use crate::kv::work::prices::Task;

/// The work of one client's commands in a batch. All clients together get twice as much.
pub const MAX_WORK: u64 = 64_000_000;

/// The price of a task, or `None` if this version neither counts nor refuses it.
#[inline]
pub const fn price(task: Task) -> Option<u64> {
    Some(match task {
        Task::Step => 1,
        Task::Resolve => 4,
        Task::Read => 32,
        Task::Compare(bytes) => bytes as u64 / 256,
        Task::Sort(bytes) => (bytes as u64 / 32).saturating_add(32),
        Task::Return(bytes) | Task::Rewrite(bytes) => bytes as u64 / 16,
        Task::Delete(_) => 96,
        Task::EndLease { keys, .. } => (keys as u64).saturating_mul(96),
        Task::List(count) => (count as u64).saturating_mul(8),
        _ => return None,
    })
}
