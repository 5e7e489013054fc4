//! Tests of when a replica reports its clock (R25).

use crate::{ExecutionStage, ExecutorCommand};
use pbft_crypto::SecretKey;
use pbft_message::{Authenticator, Batch, ReplicaEntry, View};
use pbft_protocol::execution::{BatchExecutor, Ordered};
use pbft_protocol::service::{Clock, Context, RestoreError, Service, Snapshot};
use pbft_protocol::{Now, capabilities};
use pbft_samples::first_genesis;
use pbft_storage::{FetchedChunks, MemoryDisk};
use std::sync::Arc;
use std::time::Duration;

/// A service with one deadline, in microseconds.
struct Alarm(Option<u64>);

impl Clock for Alarm {
    fn next_deadline(&self) -> Option<u64> {
        self.0
    }

    fn advance_clock(&mut self, clock: u64, _time: u64) {
        self.0.take_if(|deadline| *deadline <= clock);
    }
}

impl Service for Alarm {
    capabilities!(Clock);

    fn execute(&mut self, _context: &Context, _operation: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(Vec::new())
    }

    fn restore(&mut self, _chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// Whether replica 0 reports at each step: the monotonic and the wall time in seconds, and whether its report is executed.
fn reports<const N: usize>(steps: [(f64, u64, bool); N]) -> [bool; N] {
    let key = |seed| SecretKey::from_seed(&[seed; 32]);
    let replicas = (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(id + 4).public() }).collect();
    let genesis = Arc::new(first_genesis("test", replicas));
    let (authenticator, executor) = (Authenticator::new(genesis.clone()), BatchExecutor::new(genesis, Alarm(Some(100_000_000))));
    let mut execution = ExecutionStage::new(executor, vec![], FetchedChunks::new(MemoryDisk::default()), 1);
    steps.map(|(monotonic, wall, is_executed)| {
        let now = Now { monotonic: Duration::from_secs_f64(monotonic), wall: wall * 1_000_000 };
        let Some(report) = execution.poll_clock_report(now, &authenticator, &key(0)) else { return false };
        if is_executed {
            let body = Some(Batch::of_verified(0, vec![report]));
            let ordered = Ordered { view: View(0), sequence: execution.executed().next(), body };
            execution.handle(now.monotonic, ExecutorCommand::Execute(ordered)).unwrap();
        }
        true
    })
}

#[test]
fn r25_a_replica_reports_from_the_deadline_on_until_one_report_is_executed() {
    let steps = [(0.0, 99, true), (1.0, 100, false), (1.5, 100, true), (2.0, 101, true), (9.0, 108, true)];
    assert_eq!(reports(steps), [false, true, false, true, false]);
}

#[test]
fn r25_a_clock_that_was_far_ahead_reports_once_and_then_corrects_itself() {
    let steps = [(0.0, 9000, true), (5.0, 9005, true), (6.0, 56, true), (7.0, 57, true), (50.0, 100, true)];
    assert_eq!(reports(steps), [true, false, true, false, true]);
}

#[test]
fn r25_a_clock_that_is_set_back_is_reported_once_although_no_deadline_is_due() {
    let steps = [(0.0, 90, true), (1.0, 91, true), (2.0, 20, true), (3.0, 21, true)];
    assert_eq!(reports(steps), [false, false, true, false]);
}
