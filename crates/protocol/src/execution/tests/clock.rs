//! Tests of clock reports (R25).

use super::fixture::{client, domain, entry, genesis, key};
use crate::capabilities;
use crate::execution::{BatchExecutor, Ordered};
use crate::service::{Clock, ClockReading, ClockReports, Context, Reads, RestoreError, Service, Snapshot};
use pbft_message::*;
use std::sync::Arc;

/// Records the certified clocks, if it has deadlines.
struct Clocks(Option<Vec<u64>>);

impl Reads for Clocks {
    fn is_read(&self, _operation: &[u8]) -> bool {
        true
    }
}

impl Clock for Clocks {
    fn next_deadline(&self) -> Option<u64> {
        None
    }

    fn advance_clock(&mut self, clock: u64, _time: u64) {
        self.0.as_mut().unwrap().push(clock);
    }

    fn clock_reports(&self) -> ClockReports {
        if self.0.is_some() { ClockReports::Plain } else { ClockReports::Off }
    }
}

impl Service for Clocks {
    capabilities!(Reads, Clock);

    fn execute(&mut self, _context: &Context, _operation: &[u8]) -> Vec<u8> {
        panic!("a report reached the service")
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(Vec::new())
    }

    fn restore(&mut self, _chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        Ok(())
    }
}

fn executor(clocks: Option<Vec<u64>>) -> BatchExecutor<Clocks> {
    let mut changed = genesis();
    changed.operators = vec![entry(4)];
    BatchExecutor::new(Arc::new(changed), Clocks(clocks))
}

fn replica(id: u64) -> ClientId {
    ClientId(key(2 * id).public())
}

fn submit(executor: &mut BatchExecutor<impl Service>, key_number: u64, timestamp: u64, operation: &[u8]) -> Outcome {
    let (genesis, key) = (executor.configuration().genesis().clone(), key(key_number));
    let request = Request { client: ClientId(key.public()), timestamp: Timestamp(timestamp), operations: Blobs::new(&[operation]) };
    let signed = sign_request(request, &domain(&genesis), &key);
    let verified = Authenticator::new(genesis).verify_requests(vec![signed]).remove(0).unwrap();
    let ordered =
        Ordered { view: View(0), sequence: executor.executed().next(), body: Some(Batch::of_verified(0, vec![verified])) };
    executor.execute(&ordered).unwrap().replies.remove(0).outcome
}

#[test]
fn r25_the_certified_clock_is_the_second_highest_of_four_replicas_last_reports() {
    let mut executor = executor(Some(vec![]));
    for (id, timestamp) in [(0, 9000), (0, 9001), (1, 10), (2, 20), (3, 15), (0, 1), (2, 20)] {
        submit(&mut executor, 2 * id, timestamp, b"clock");
    }
    assert_eq!(executor.into_service().0, Some(vec![10, 20, 20, 15]));
}

#[test]
fn r25_replicas_may_report_only_to_a_service_with_deadlines() {
    let mut without = executor(None);
    assert_eq!(submit(&mut without, 0, 1, b"clock"), Outcome::Refused(RequestRefusal::UnknownClient));
    assert_eq!([without.windows().len(), executor(Some(vec![])).windows().len()], [5, 9]);
}

#[test]
fn r25_a_replica_is_not_a_client() {
    let mut executor = executor(Some(vec![]));
    let before = (executor.authorised(), executor.clients().collect::<Vec<_>>());
    submit(&mut executor, 2, 7, b"clock");
    assert_eq!((executor.authorised(), executor.clients().collect::<Vec<_>>()), before);
    assert_eq!(executor.windows()[&replica(1)].admits(Timestamp(7)), crate::execution::Admission::Ordered);
    let revoked = submit(&mut executor, 1008, 1, &MembershipOperation::Revoke { client: replica(1) }.encode());
    let unknown = MembershipResult::Refused(MembershipError::Unknown(replica(1)));
    assert_eq!(revoked, Outcome::Executed(Blobs::new(&[unknown.encode()])));
    assert!(executor.authorised().contains_key(&client(4)));
}

/// Records the reports that it observes, and corrects its clock if the flag is set.
struct Observer(bool, Vec<ClockReading>);

impl Clock for Observer {
    fn next_deadline(&self) -> Option<u64> {
        None
    }

    fn advance_clock(&mut self, _clock: u64, _time: u64) {}

    fn clock_reports(&self) -> ClockReports {
        if self.0 { ClockReports::Correctable } else { ClockReports::Plain }
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        self.1.push(reading);
    }
}

impl Service for Observer {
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

fn report(executor: &mut BatchExecutor<Observer>, id: u64, clock: u64) {
    let Request { timestamp, operations, .. } = executor.clock_report(replica(id), clock);
    submit(executor, 2 * id, timestamp.0, operations.each().next().unwrap());
}

#[test]
fn r25_the_service_sees_each_proposed_time_and_how_far_each_reporter_had_executed() {
    let mut executor = BatchExecutor::new(Arc::new(genesis()), Observer(true, vec![]));
    submit(&mut executor, 0, 5, b"clock");
    report(&mut executor, 1, 7);
    let proposal = |number| ClockReading::Proposal { sequence: SequenceNumber(number), clock: 0, agreed: number };
    let report =
        ClockReading::Report { replica: replica(1), clock: 7, executed: SequenceNumber(1), epoch: Epoch(0), max_faulty: 1 };
    assert_eq!(executor.into_service().1, [proposal(1), proposal(2), report]);
}

#[test]
fn r25_a_corrected_clock_is_reported_even_if_the_wrong_one_has_filled_the_window() {
    let certified = [false, true].map(|corrects_clock| {
        let mut executor = BatchExecutor::new(Arc::new(genesis()), Observer(corrects_clock, vec![]));
        let window = genesis().parameters.requests_in_flight as u64;
        for clock in (9000..9000 + window).chain([100, 101]) {
            (0..2).for_each(|id| report(&mut executor, id, clock));
        }
        executor.certified_clock()
    });
    assert!(certified[0] >= 9000 && certified[1] == 101, "{certified:?}");
}

#[test]
fn r26_an_operator_may_not_ask_for_the_services_data() {
    let executor = executor(None);
    assert_eq!([4, 1].map(|number| executor.may_query(entry(number).transport_key, b"events")), [false, true]);
}

#[test]
fn r22_a_replica_reports_although_a_revoked_client_had_its_key() {
    // The genesis stands in for an expelled operator that gave a client the key of its successor's replica.
    let clients = vec![ClientEntry { signing_key: replica(1), ..entry(5) }];
    let mut genesis = genesis();
    genesis.operators = vec![entry(4)];
    genesis.clients = clients;
    let mut executor = BatchExecutor::new(Arc::new(genesis), Clocks(Some(vec![])));
    let revoked = submit(&mut executor, 1008, 1, &MembershipOperation::Revoke { client: replica(1) }.encode());
    assert_eq!(revoked, Outcome::Executed(Blobs::new(&[MembershipResult::Done.encode()])));

    submit(&mut executor, 2, 7, b"clock");
    assert_eq!(executor.last_clock_report(replica(1)), Some(Timestamp(7)));
    assert_eq!(Vec::from_iter(executor.clients().map(|(listed, _)| listed)), [client(4)]);
}
