//! Generates load: runs the workers of all clients and collects their readings.

use super::meter::{Meter, Readings};
use super::operations::{Format, Operations};
use super::schedule::{self, Schedule};
use super::submitter::Submitter;
use super::worker::Worker;
use super::workload::Workload;
use pbft_os::command::failure::Failure;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// A running load. Dropping it aborts the workers.
pub struct Load {
    workers: JoinSet<()>,
    stop: CancellationToken,
    meters: Vec<Arc<Meter>>,
    /// One schedule per client. Empty in a closed loop.
    schedules: Vec<Schedule>,
    /// The number of operations per submission.
    operations: u64,
}

impl Load {
    /// Starts enough workers to keep the workload's operations in flight for each client.
    pub fn start(clients: Vec<Submitter>, format: Format, workload: &Workload) -> Result<Self, Failure> {
        let source = Operations::new(format, workload.payload, workload.keys, workload.reads_percent);
        let source = Arc::new(source.with_calls(workload.calls.clone()).in_new_order());
        let (workers, operations) = workload.workers();
        let schedules = match workload.rate {
            Some(rate) => schedule::start(rate / operations as f64, clients.len())?,
            None => Vec::new(),
        };
        let mut load = Self {
            workers: JoinSet::new(),
            stop: CancellationToken::new(),
            meters: Vec::new(),
            schedules,
            operations: operations as u64,
        };
        for (index, submitter) in clients.into_iter().map(Arc::new).enumerate() {
            let meter = Arc::new(Meter::new()?);
            for _ in 0..workers {
                let worker =
                    Worker { schedule: load.schedules.get(index).cloned(), operations: load.operations, meter: meter.clone() };
                let (submitter, source, stop) = (submitter.clone(), source.clone(), load.stop.child_token());
                load.workers.spawn(worker.run(stop, move || submit(submitter.clone(), source.clone())));
            }
            load.meters.push(meter);
        }
        Ok(load)
    }

    /// Returns the sum of all clients' readings and resets them.
    pub fn take(&self) -> Result<Readings, Failure> {
        let mut sum = Readings::new()?;
        for meter in &self.meters {
            sum.add(&meter.take()?);
        }
        Ok(sum)
    }

    /// The number of operations answered since the last [`take`](Self::take).
    pub fn answered(&self) -> u64 {
        self.meters.iter().map(|meter| meter.readings().operations).sum()
    }

    /// Like [`answered`](Self::answered), but only for the client with the fewest answers.
    pub fn min_answered(&self) -> u64 {
        self.meters.iter().map(|meter| meter.readings().operations).min().unwrap_or(0)
    }

    /// Stops the workers and returns the remaining readings. Scheduled operations without an answer are recorded with their age.
    pub async fn stop(mut self) -> Result<Readings, Failure> {
        self.stop.cancel();
        while self.workers.join_next().await.is_some() {}
        let mut readings = self.take()?;
        for schedule in &self.schedules {
            for instant in schedule.drain().await {
                readings.add_unanswered(self.operations, instant.elapsed());
            }
        }
        Ok(readings)
    }
}

async fn submit(submitter: Arc<Submitter>, source: Arc<Operations>) -> Result<(), &'static str> {
    submitter.submit(source.next(), &source).await
}
