//! Divides the gateway's bound on memory, and its open files, among the things that clients make it hold.
//!
//! Each thing has a fixed share, so that none can starve another. Messages and events are counted in bytes. Connections, calls and
//! watchers are counted in numbers, at a typical cost for each. Every budget also has a ceiling, at which more would not help.

use crate::limits::{MAX_CONNECTIONS, MAX_GROUP_RENEWALS};
use std::ops::RangeInclusive;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The bound on memory, unless it is configured or the process may use less.
pub const DEFAULT_MEMORY_BYTES: usize = 4096 * MIB;
/// The lowest bound that the gateway can keep.
pub const MIN_MEMORY_BYTES: usize = 128 * MIB;
/// The memory that is not shared out: for the program, its links to the replicas and the hashing of one password.
const OWN_MEMORY_BYTES: usize = 48 * MIB;

/// The lowest limit on open files with which the gateway starts.
pub const MIN_OPEN_FILES: u64 = 256;
/// The files that clients cannot take: for the program, its temporary files and the connections for metrics.
const OWN_FILES: usize = 128;
/// Further files for the link to each replica. Attempts to reach one overlap.
const FILES_PER_REPLICA: usize = 8;
/// Files are kept for this many replicas, as far as a quarter of all files allows, because the cluster may grow.
const EXPECTED_REPLICAS: usize = 100;
/// A few clients are served even if the links might need all files.
const MIN_CONNECTIONS: usize = 16;

/// The limits that follow from the memory and the open files that the gateway may use.
#[derive(Clone, Copy, Debug)]
pub struct Budgets {
    /// The bound that the others derive from.
    pub memory_bytes: usize,

    /// Large requests in progress, and the backlogs of streams.
    pub request_bytes: usize,
    /// Large responses that clients have yet to read.
    pub response_bytes: usize,
    /// Small responses to unary calls that clients have yet to read.
    pub small_response_bytes: usize,
    /// Responses of more than one page. The rest of them goes to temporary files.
    pub spool_bytes: usize,
    /// Ranges of more than one page that are read or sent at once.
    pub large_ranges: usize,
    /// The entries that one sort holds. The rest of them goes to a temporary file.
    pub sort_bytes: usize,
    /// Ranges that are sorted at once.
    pub sorts: usize,
    /// RangeStream calls that may hold pages which their clients have not asked for yet.
    pub buffering_streams: usize,
    /// Pages that are read at once and may then have to wait for `response_bytes`: those of RangeStream, and of repeated ranges.
    pub waiting_pages: usize,
    /// Snapshots and hashes that are made at once. Each reads all of its caller's keys.
    pub scans: usize,

    /// Large watch responses that clients have yet to read.
    pub watch_response_bytes: usize,
    /// The most recent events.
    pub event_ring_bytes: usize,
    /// Older events that were fetched for watchers that are catching up.
    pub event_cache_bytes: usize,
    /// Pages of older events that are fetched at once.
    pub catch_ups: usize,
    /// Watchers. One counts once more for each KiB of its key and range end.
    pub watchers: usize,

    /// Open connections. At the limit, a new one replaces the oldest that has no call in progress.
    pub connections: usize,
    /// Unary calls in progress.
    pub calls: usize,
    /// Calls of Lock and Campaign that wait. They have a limit of their own, so that they cannot keep the holder from unlocking.
    pub contenders: usize,
    /// Open keep-alive streams. They have a limit of their own, so that watches cannot keep leases from being renewed.
    pub keep_alive_streams: usize,
    /// All other open streams.
    pub other_streams: usize,
    /// Lease renewals in progress. They are not counted as calls, because slow calls must not make leases expire.
    pub renewals: usize,
    /// Further renewals of all streams whose answers have yet to be read.
    pub grouped_renewals: usize,

    /// The latest idempotency keys that are always remembered. Up to as many older ones are too.
    pub idempotency_keys: usize,
}

impl Budgets {
    /// `max_message_bytes` is the size of the largest request, for which there is always room.
    pub fn new(memory_bytes: usize, max_message_bytes: usize, client_files: usize) -> Self {
        let memory_bytes = memory_bytes.max(MIN_MEMORY_BYTES);
        let one_percent = memory_bytes.saturating_sub(OWN_MEMORY_BYTES) / 100;
        // The number of things of `cost` bytes each that fit into a share.
        let count = |percent: usize, cost: usize, allowed: RangeInclusive<usize>| {
            let fitting = one_percent.saturating_mul(percent).checked_div(cost).unwrap_or(0);
            fitting.clamp(*allowed.start(), *allowed.end())
        };
        let bytes = |percent: usize, ceiling: usize| count(percent, 1, 0..=ceiling);

        let response_bytes = bytes(13, 512 * MIB);
        let sort_bytes = bytes(4, 32 * MIB);
        Self {
            memory_bytes,
            // A request is copied twice on its way to the replicas.
            request_bytes: count(15, 3, 0..=256 * MIB).max(max_message_bytes.saturating_mul(2)),
            response_bytes,
            small_response_bytes: bytes(3, 128 * MIB),
            spool_bytes: bytes(5, 256 * MIB),
            // A range has up to 6 MiB of unread responses. Ranges get half of that budget, so that slow readers cannot fill it.
            large_ranges: (response_bytes / (12 * MIB)).clamp(1, 8),
            sort_bytes,
            sorts: count(10, sort_bytes, 1..=32),
            buffering_streams: count(4, sort_bytes, 1..=8),
            waiting_pages: count(3, 3 * MIB, 1..=32),
            scans: count(2, sort_bytes, 1..=2),
            watch_response_bytes: bytes(2, 64 * MIB),
            event_ring_bytes: bytes(1, 32 * MIB),
            event_cache_bytes: bytes(2, 64 * MIB),
            catch_ups: count(2, 8 * MIB, 1..=8),
            watchers: count(4, KIB, 1..=65_536),
            connections: count(14, 32 * KIB, 1..=MAX_CONNECTIONS).min(client_files),
            calls: count(5, 8 * KIB, 1..=8192),
            contenders: count(2, 8 * KIB, 1..=8192),
            keep_alive_streams: count(4, 12 * KIB, 1..=8192),
            other_streams: count(6, 12 * KIB, 1..=8192),
            // A whole group takes its turns at once.
            renewals: count(2, 2 * KIB, MAX_GROUP_RENEWALS..=8192),
            grouped_renewals: count(1, 32, MAX_GROUP_RENEWALS..=1 << 20),
            // Only a gateway for another service than the store has these keys, so they take the shares of ranges and watches.
            idempotency_keys: count(40, KIB, 1..=250_000),
        }
    }
}

impl Default for Budgets {
    fn default() -> Self {
        Self::new(DEFAULT_MEMORY_BYTES, 0, usize::MAX)
    }
}

/// The connections that clients may have if the process may have `open_files`, and has links to `replicas`.
pub fn files_for_clients(open_files: Option<u64>, replicas: usize) -> usize {
    let files = open_files.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX);
    let needed_with = |replicas: usize| replicas.saturating_mul(FILES_PER_REPLICA).saturating_add(OWN_FILES);
    let with_growth = needed_with(EXPECTED_REPLICAS).min(files / 4);
    files.saturating_sub(needed_with(replicas).max(with_growth)).max(MIN_CONNECTIONS)
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    /// The memory that the gateway of a store holds when all budgets are used up.
    fn total(all: &Budgets) -> usize {
        let messages = 3 * all.request_bytes + all.response_bytes + all.small_response_bytes + all.watch_response_bytes;
        let ranges =
            all.spool_bytes + all.sort_bytes * (all.sorts + all.buffering_streams + all.scans) + all.waiting_pages * 3 * MIB;
        let events = all.event_ring_bytes + all.event_cache_bytes + all.catch_ups * 8 * MIB + all.watchers * KIB;
        let streams = 12 * KIB * (all.keep_alive_streams + all.other_streams);
        let calls = 8 * KIB * (all.calls + all.contenders) + 2 * KIB * all.renewals + 32 * all.grouped_renewals;
        OWN_MEMORY_BYTES + messages + ranges + events + streams + calls + 32 * KIB * all.connections
    }

    #[test]
    fn the_budgets_add_up_to_no_more_than_the_bound() {
        for mebibytes in [512, 700, 1024, 2048, 4096, 1 << 20] {
            let total = total(&Budgets::new(mebibytes * MIB, 3 * MIB, usize::MAX));
            assert!(total <= mebibytes * MIB, "{total} bytes for {mebibytes} MiB");
        }
    }

    #[test]
    fn the_lowest_bound_leaves_room_for_the_largest_request_and_a_whole_group_of_renewals() {
        let budgets = Budgets::new(1, 24 * MIB, usize::MAX);
        assert_eq!((budgets.memory_bytes, budgets.request_bytes), (MIN_MEMORY_BYTES, 48 * MIB));
        assert_eq!((budgets.renewals, budgets.large_ranges, budgets.catch_ups), (MAX_GROUP_RENEWALS, 1, 1));
    }

    #[test]
    fn the_limits_on_clients_are_those_of_the_manual() {
        let row = |mebibytes: usize| {
            let all = Budgets::new(mebibytes * MIB, 3 * MIB, usize::MAX);
            let counts = [all.connections, all.calls, all.renewals, all.contenders, all.keep_alive_streams, all.other_streams];
            (counts, all.watchers, all.request_bytes / MIB, all.large_ranges)
        };
        assert_eq!(row(256), ([931, 1331, 2129, 532, 709, 1064], 8519, 10, 2));
        assert_eq!(row(512), ([2078, 2969, 4751, 1187, 1583, 2375], 19_005, 23, 5));
        assert_eq!(row(4096), ([4096, 8192, 8192, 8192, 8192, 8192], 65_536, 202, 8));
    }

    #[test]
    fn clients_cannot_take_the_files_that_the_gateway_needs() {
        let connections = |files, replicas| Budgets::new(DEFAULT_MEMORY_BYTES, 0, files_for_clients(files, replicas)).connections;
        let limits = [Some(MIN_OPEN_FILES), Some(1024), Some(4096), Some(5120), None];
        assert_eq!(limits.map(|files| connections(files, 4)), [96, 768, 3168, 4096, 4096]);
        assert_eq!(limits.map(|files| connections(files, 100)), [16, 96, 3168, 4096, 4096]);
    }
}
