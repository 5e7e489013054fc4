//! The kinds of work, and their prices from store version 3 on.
//!
//! The prices follow the executor's time for the costliest data, which the `costliest` benchmark measures. Bytes
//! that a command carries itself are not priced, because the limits on requests and batches already bound them.

use crate::kv::version::Rules;

/// The most work of one command.
pub(in crate::kv) const MAX_WORK: u64 = 10_000_000;
/// The most work of a command's deletions from store version 4 on, if its sender may compact. That is over a million short keys.
pub(in crate::kv) const MAX_DELETION_WORK: u64 = 250_000_000;

/// Replaced values are priced up to the default budget of the history. A large deletion thus keeps most of the limit for its keys.
const MAX_REPLACED_BYTES: usize = 128 << 20;

/// The fixed price of a deletion covers most of the cost of a key of up to this length.
const ORDINARY_KEY_BYTES: usize = 256;
/// Each further byte is charged this many more times, because the log, the index and the history all hash and store it.
const LONG_KEY_SURCHARGE: usize = 7;

/// The number of bytes for which the deletion of these keys is charged.
pub(in crate::kv) const fn charged_key_bytes(keys: usize, bytes: usize, rules: Rules) -> usize {
    if !rules.charges_long_keys {
        return bytes;
    }
    let excess = bytes.saturating_sub(keys.saturating_mul(ORDINARY_KEY_BYTES));
    bytes.saturating_add(excess.saturating_mul(LONG_KEY_SURCHARGE))
}

/// A piece of work. Lengths are in bytes.
#[derive(Clone, Copy, Debug)]
pub(in crate::kv) enum Task {
    /// Searching an index for a key of this length.
    Find(usize),
    /// Searching an index for this many keys, whose bytes are paid for.
    FindEach(usize),
    /// Passing one key in a scan.
    Step,
    /// Reading a key of this length from the index in a scan.
    ReadKey(usize),
    /// Resolving a key of the history at an earlier revision.
    Resolve,
    /// Reading the fields of an entry that a scan has found.
    Read,
    /// Reading a value of this length, which may be on disk.
    Load(usize),
    /// Comparing two keys, the shorter of which has this length.
    CompareKeys(usize),
    /// Comparing an entry with a condition, whose value has this length.
    Compare(usize),
    /// Sorting one entry, by a value of this length or by a number.
    Sort(usize),
    /// Copying this many bytes into a result, which the replica then caches and sends.
    Return(usize),
    /// Storing a value of this length again.
    Rewrite(usize),
    /// Reading this many bytes of replaced values, which the history keeps.
    Replace(usize),
    /// Writing a key of this length.
    Put(usize),
    /// Deleting a key of this length.
    Delete(usize),
    /// Ending a lease that has this many keys, and this many bytes in them.
    EndLease { keys: usize, key_bytes: usize },
    /// Listing this many leases, or keys of a lease.
    List(usize),
    /// Copying this many bytes of such a list into a result.
    ReturnList(usize),
    /// Discarding this many records of the history.
    Compact(u64),
    /// Searching one role's ranges for a key of this length.
    SearchRole(usize),
    /// Comparing a joint write with this many guards.
    CheckGuards(usize),
    /// Copying and hashing this many bytes of an account's users and joint writes.
    ChangeAccount(usize),
    /// Checking a change of the policy that does not apply.
    CheckPolicy,
    /// Writing a row of the register that has this length.
    Register(usize),
}

/// The price of a task. Any lease can be ended and any history compacted, so those prices stop at the limit of a command.
#[inline]
pub(in crate::kv) fn price(task: Task) -> u64 {
    let units = |fixed: u64, bytes: usize, bytes_per_unit: u64| fixed.saturating_add((bytes as u64).div_euclid(bytes_per_unit));
    match task {
        Task::Step => 4,
        Task::ReadKey(bytes) => units(4, bytes, 16),
        Task::Resolve => 16,
        Task::Read => 8,
        Task::Find(bytes) => units(96, bytes, 8),
        Task::FindEach(count) => (count as u64).saturating_mul(96),
        Task::Load(bytes) => units(96, bytes, 32),
        Task::CompareKeys(bytes) => units(4, bytes, 128),
        Task::Compare(bytes) => units(1, bytes, 128),
        Task::Sort(bytes) => units(24, bytes, 16),
        Task::Return(bytes) | Task::ReturnList(bytes) => units(0, bytes, 8),
        Task::Rewrite(bytes) => units(0, bytes, 4),
        Task::Replace(bytes) => units(0, bytes.min(MAX_REPLACED_BYTES), 32),
        Task::Put(bytes) => units(640, bytes, 4),
        Task::Delete(bytes) => units(160, bytes, 8),
        Task::EndLease { keys, key_bytes } => {
            units((keys as u64).saturating_mul(256).saturating_add(96), key_bytes, 4).min(MAX_WORK)
        }
        Task::SearchRole(bytes) => units(8, bytes, 32),
        Task::CheckGuards(count) => (count as u64).saturating_add(1).saturating_mul(16),
        Task::ChangeAccount(bytes) => units(256, bytes, 2),
        Task::CheckPolicy => MAX_WORK / 4,
        Task::Register(bytes) => units(128, bytes, 8),
        Task::List(count) => (count as u64).saturating_mul(8),
        Task::Compact(records) => records.saturating_mul(16).min(MAX_WORK),
    }
}
