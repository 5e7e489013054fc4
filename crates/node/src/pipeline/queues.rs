//! The bounded queues between the replica's threads.

use crate::pipeline::channels::{CoreMessage, ExecutorMessage, ExecutorReport, QUERY_QUEUE_CAPACITY};
use crate::telemetry::queue_gauge::QueueGauge;
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_protocol::agreement::Unpersisted;
use std::sync::Arc;

/// Capacity of the queues between the core and the executor. It exceeds `execution_lag` batches.
const EXECUTOR_QUEUE_CAPACITY: usize = 1024;
/// Capacity of the core's queue of verified replica messages.
pub const REPLICA_QUEUE_CAPACITY: usize = 128;
/// Capacity of the core's queue of verified client requests, which is also limited in bytes.
const CLIENT_QUEUE_CAPACITY: usize = 4096;
/// Capacity of the journal's queue, which is also limited in bytes.
const JOURNAL_QUEUE_CAPACITY: usize = 512;

/// Both ends of a bounded channel.
pub struct Queue<T> {
    pub sender: Sender<T>,
    pub receiver: Arc<Receiver<T>>,
}

impl<T: Send + 'static> Queue<T> {
    fn new(name: &'static str, limit: usize, gauges: &mut Vec<QueueGauge>) -> Self {
        let (sender, receiver) = bounded(limit);
        let receiver = Arc::new(receiver);
        gauges.push(QueueGauge::crossbeam(name, &receiver));
        Self { sender, receiver }
    }
}

/// The queues that the metrics show. Drop this once the threads have their ends, or no thread would notice another's exit.
pub struct Queues {
    pub core_replicas: Queue<CoreMessage>,
    pub core_clients: Queue<CoreMessage>,
    pub core_executor: Queue<ExecutorReport>,
    pub executor: Queue<ExecutorMessage>,
    pub journal: Queue<Unpersisted>,
    pub executor_queries: Queue<ExecutorMessage>,
}

impl Queues {
    /// Creates the queues, and adds a gauge for each to `gauges`.
    pub fn new(gauges: &mut Vec<QueueGauge>) -> Self {
        Self {
            core_replicas: Queue::new("core_replicas", REPLICA_QUEUE_CAPACITY, gauges),
            core_clients: Queue::new("core_clients", CLIENT_QUEUE_CAPACITY, gauges),
            core_executor: Queue::new("core_executor", EXECUTOR_QUEUE_CAPACITY, gauges),
            executor: Queue::new("executor", EXECUTOR_QUEUE_CAPACITY, gauges),
            journal: Queue::new("journal", JOURNAL_QUEUE_CAPACITY, gauges),
            executor_queries: Queue::new("executor_questions", QUERY_QUEUE_CAPACITY, gauges),
        }
    }
}
