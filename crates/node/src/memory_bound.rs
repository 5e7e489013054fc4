//! Computes the most memory that a replica can use under its limits.

use crate::ingress::burst::{BURST, BURST_BYTES};
use crate::pipeline::channels::QUERY_QUEUE_CAPACITY;
use crate::pipeline::queues::REPLICA_QUEUE_CAPACITY;
use crate::setup::home::Home;
use crate::setup::transport::settings;
use crate::shared::byte_budget::MAX_QUEUED_REQUEST_BYTES;
use crate::shared::journal_state::MAX_JOURNAL_BACKLOG_BYTES;
use pbft_message::{Configuration, Genesis, MAX_READ_BYTES, Parameters};
use pbft_network::{LARGE_FRAMES, SMALL_FRAME};
use pbft_replica::{GROUP_BYTES, MAX_WAITING_READS};

/// Upper bound on the size of a vote or a client table entry, including map overhead.
const ENTRY_BYTES: usize = 256;

/// Memory bound for the agreement log and the client table, excluding batch bodies and results (R8, R9).
fn protocol_memory_bound(genesis: &Genesis) -> usize {
    let replicas = genesis.replica_count();
    let window = usize::try_from(genesis.parameters.log_window).unwrap_or(usize::MAX);
    // Per sequence number: two votes from each replica and two certificates. Commit certificates are also kept for one window
    // below the log and one above.
    let slots = window.saturating_mul(replicas).saturating_mul(6).saturating_mul(ENTRY_BYTES);
    // All replicas' VIEW-CHANGE messages, the current NEW-VIEW and this replica's next one. Ingress may hold as many others.
    let view_changes = genesis.max_message_bytes().saturating_mul(4);
    let Parameters { max_clients, requests_in_flight, .. } = genesis.parameters;
    // The executor's client table and the core's copy.
    let clients = max_clients.saturating_mul(requests_in_flight).saturating_mul(ENTRY_BYTES);
    slots.saturating_add(view_changes).saturating_add(clients)
}

/// The memory bound in bytes that follows from the limits: requests, batches, votes, the client table, incoming frames and
/// connections. It excludes evidence and the service's state.
pub fn memory_bound(home: &Home, configuration: &Configuration) -> u64 {
    let (settings, members) = (settings(home, configuration), configuration.amended());
    let limits = &home.config.limits;
    let others = (members.replica_count() as u64).saturating_sub(1);
    let from_replicas = LARGE_FRAMES.saturating_add(REPLICA_QUEUE_CAPACITY).saturating_add(QUERY_QUEUE_CAPACITY) as u64;
    let frames = from_replicas.saturating_mul(u64::from(settings.replicas.max_frame));
    let requests =
        (LARGE_FRAMES as u64).saturating_mul(u64::from(settings.clients.max_frame)).saturating_add(MAX_QUEUED_REQUEST_BYTES as u64);
    let small = BURST.saturating_mul(SMALL_FRAME) as u64;
    let burst = (BURST_BYTES as u64).saturating_add(u64::from(settings.clients.max_frame));
    // Reads wait for the executor, and then for their barriers.
    let reads = MAX_WAITING_READS.saturating_mul(MAX_READ_BYTES).saturating_mul(2) as u64;
    let inbound = frames.saturating_add(requests).saturating_add(small).saturating_add(burst).saturating_add(reads);
    // Relayed requests may use the same amount again (R19).
    let pending = limits.pending_bytes.saturating_mul(2);
    let held = pending.saturating_add(limits.body_bytes).saturating_add(members.parameters.max_cached_result_bytes);
    let held =
        held.saturating_add(MAX_JOURNAL_BACKLOG_BYTES).saturating_add(GROUP_BYTES).saturating_add(protocol_memory_bound(members));
    (held as u64).saturating_add(settings.memory_bound(others)).saturating_add(inbound)
}
