//! Metrics for the process, CPU time by stage, queues, the store, the disk, the signer and the log.

use crate::setup::signer_times::signer_times;
use crate::shared::journal_state::MAX_JOURNAL_BACKLOG_BYTES;
use crate::telemetry::inspector::Inspector;
use crate::telemetry::metrics::writer::Writer;
use pbft_os::{line_counts, process};
use pbft_text::escape_lines;
use std::fmt::Result;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

pub fn write(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    process_metrics(inspector, writer)?;
    stages(inspector, writer)?;
    store(inspector, writer)?;
    proposals(inspector, writer)?;
    accounts(inspector, writer)?;
    chunk_files(inspector, writer)?;
    disk(inspector, writer)?;
    signer(inspector, writer)?;
    log_lines(writer)
}

fn process_metrics(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    writer.counter("process_cpu_seconds", "CPU time of the process, user and system.", process::cpu_time().as_secs_f64())?;
    let started = inspector.started_at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    writer.gauge("process_start_time_seconds", "Start time of the replica, in seconds since the Unix epoch.", started)?;
    if let Some(memory) = process::memory() {
        writer.gauge("process_resident_memory_bytes", "Resident memory size.", memory.resident_bytes)?;
        writer.gauge("process_virtual_memory_bytes", "Virtual memory size.", memory.virtual_bytes)?;
    }
    if let Some(open) = process::open_files() {
        writer.gauge("process_open_fds", "Open files and sockets.", open)?;
    }
    if let Some(max) = process::max_open_files() {
        writer.gauge("process_max_fds", "Maximum number of open files and sockets.", max)?;
    }
    let bound = "Memory bound that follows from the limits, excluding the service's state.";
    writer.gauge("pbft_memory_limit_bytes", bound, inspector.memory_bound)?;
    let (replica, cluster) = (inspector.replica().to_string(), inspector.chain().cluster_id().to_string());
    let name = escape_lines(&inspector.members().display_name()); // the encoder escapes newlines
    let labels = vec![
        ("replica", replica.as_str()),
        ("cluster", cluster.as_str()),
        ("cluster_name", name.as_str()),
        ("version", crate::VERSION),
    ];
    writer.gauges("pbft_build_info", "Always 1; labelled with the replica ID, cluster and version.", [(labels, 1)])
}

fn stages(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let spent = inspector.readers.meters.cpu_times();
    let spent = spent.map(|(stage, time)| (vec![("stage", stage.name())], time.as_secs_f64()));
    writer.counters("pbft_stage_cpu_seconds", "CPU time by stage; the rest of the process's time is QUIC.", spent)?;
    writer.counter("pbft_hashed_bytes", "Bytes hashed with SHA-256.", pbft_crypto::hashed_bytes())?;
    let queues = || inspector.queues().iter();
    let lengths = queues().map(|queue| (vec![("queue", queue.name)], queue.length()));
    writer.gauges("pbft_queue_length", "Items in a queue between threads.", lengths)?;
    let limits = queues().map(|queue| (vec![("queue", queue.name)], queue.limit));
    writer.gauges("pbft_queue_limit", "Capacity of a queue between threads.", limits)
}

fn store(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let usage = inspector.readers.meters.usage.get().unwrap_or_default();
    writer.gauge("pbft_store_bytes", "Bytes of the state that count towards the quota.", usage.bytes)?;
    writer.gauge("pbft_store_quota_bytes", "The quota on the state; 0 if the service has none.", usage.quota)?;
    writer.gauge("pbft_store_history_bytes", "Bytes of history, which has a budget of its own.", usage.history_bytes)
}

fn accounts(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let accounts = inspector.readers.executor.accounts();
    let percent = accounts.iter().map(|account| account.used_percent).max().unwrap_or(0);
    writer.gauge("pbft_fullest_account_percent", "Highest use of a writing account's quota or leases, in percent.", percent)?;
    let discarded = accounts.iter().map(|account| (vec![("account", account.name.as_str())], account.discarded_changes));
    writer.counters("pbft_history_discarded", "Recent changes that an account's writes pushed out of the history.", discarded)
}

fn proposals(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let count = inspector.readers.postings.pending_proposals().len() as u64;
    writer.gauge("pbft_pending_proposals", "Posted proposals that wait for the operators' approval.", count)
}

fn chunk_files(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let counts = inspector.readers.executor.chunk_counts();
    writer.gauge("pbft_chunk_files", "Files that hold the state on disk.", counts.files)?;
    writer.gauge("pbft_chunk_unwritten_bytes", "Bytes of new chunks that are only in memory.", counts.unwritten_bytes)?;
    writer.counter("pbft_chunk_cache_misses", "Reads of the state that went to a chunk file.", counts.cache_misses)?;
    writer.counter("pbft_chunks_scrubbed", "Chunk files that were checked in the background.", counts.scrubbed)?;
    let unmigrated = inspector.readers.meters.unmigrated_entries.load(Ordering::Relaxed);
    writer.gauge("pbft_unmigrated_entries", "Entries that are still to move to disk after a change of version.", unmigrated)?;
    let damaged = inspector.readers.snapshots.damaged_chunks();
    writer.counter("pbft_chunks_damaged", "Times that a chunk file was found damaged or missing.", damaged)
}

fn disk(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let readers = &inspector.readers;
    let bytes = readers.journal.bytes();
    writer.gauge("pbft_journal_bytes", "Bytes in the journal since the last compaction.", bytes)?;
    let waiting = readers.status.details().as_ref().map_or(0, |details| details.journal_waiting);
    writer.gauge("pbft_journal_waiting_bytes", "Bytes of records waiting to become durable.", waiting)?;
    let max = MAX_JOURNAL_BACKLOG_BYTES;
    writer.gauge("pbft_journal_waiting_limit_bytes", "Maximum bytes of records waiting to become durable.", max)?;
    let full = readers.journal.is_full();
    writer.flag("pbft_journal_full", "Whether the journal, and so every vote, is waiting for free disk space.", full)?;
    let full = readers.snapshots.is_full();
    writer.flag("pbft_snapshots_full", "Whether the last snapshot failed for lack of disk space.", full)?;
    let full = readers.executor.transfer_waits();
    writer.flag("pbft_state_transfer_full", "Whether state transfer is waiting for free disk space.", full)?;
    let bytes = readers.meters.snapshot_bytes.load(Ordering::Relaxed);
    writer.gauge("pbft_snapshot_bytes", "Size of the last snapshot since startup; 0 if there is none.", bytes)?;
    if let Some(space) = inspector.disk.space() {
        writer.gauge("pbft_disk_free_bytes", "Free space on the journal's disk.", space.free_bytes)?;
        writer.gauge("pbft_disk_size_bytes", "Size of the journal's disk.", space.size_bytes)?;
    }
    Ok(())
}

fn signer(inspector: &Inspector, writer: &mut Writer<'_>) -> Result {
    let (count, total) = {
        let times = signer_times();
        (times.count, times.total)
    };
    writer.counter("pbft_signer_signatures", "Signatures made through ssh-agent.", count)?;
    writer.counter("pbft_signer_wait_seconds", "Time spent waiting for those signatures.", total.as_secs_f64())?;
    writer.flag(
        "pbft_signer_slow",
        "Whether the signer is so slow that it holds up the replica.",
        inspector.slow_signer().is_some(),
    )
}

fn log_lines(writer: &mut Writer<'_>) -> Result {
    let (lines, dropped) = line_counts();
    let lines: Vec<(String, u64)> = lines.map(|(level, count)| (level.to_string().to_lowercase(), count)).collect();
    let lines = lines.iter().map(|(level, count)| (vec![("level", level.as_str())], *count));
    writer.counters("pbft_log_lines", "Log lines of the process, by level.", lines)?;
    writer.counter("pbft_log_lines_left_out", "Log lines dropped by the rate limiter, or not accepted by standard error.", dropped)
}
