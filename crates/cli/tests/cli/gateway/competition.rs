//! Tests that a gateway tells the replicas when its callers compete (R19).

use super::grpc::Connection;
use super::http::Gateway;
use crate::harness::{Network, eventually};
use pbft_message::{Request, Signed, codec};
use pbft_protocol::agreement::Record;
use pbft_services::kv::Command;

/// A call that the tests send twice at once.
#[derive(Clone, Copy)]
struct Call {
    method: &'static str,
    /// Prepares the store, and returns the request as protobuf.
    prepare: fn(&Network, &mut Connection) -> Vec<u8>,
    /// The number of responses to each of the two calls, in ascending order. A refused call has none.
    responses: [usize; 2],
}

const TRANSACTION: Call = Call { method: "KV/Txn", prepare: |_, _| b"\x12\x05\x12\x03\x0a\x01a".to_vec(), responses: [1, 1] };
const COMPACTION: Call = Call { method: "KV/Compact", prepare: prepare_compaction, responses: [0, 1] };
const REVOCATION: Call = Call { method: "Lease/LeaseRevoke", prepare: prepare_revocation, responses: [0, 1] };

fn prepare_compaction(network: &Network, _: &mut Connection) -> Vec<u8> {
    let revision = network.succeed("put a b")["revision"].as_u64().unwrap();
    // A number below 128 takes one byte.
    vec![0x08, i8::try_from(revision).unwrap().cast_unsigned()]
}

fn prepare_revocation(_: &Network, connection: &mut Connection) -> Vec<u8> {
    let lease_1_for_an_hour: &[u8] = b"\x08\x90\x1c\x10\x01";
    let id = connection.stream("Lease/LeaseGrant", [lease_1_for_an_hour]);
    assert_eq!(count_responses(connection, id), 1);
    b"\x08\x01".to_vec()
}

fn count_responses(connection: &mut Connection, id: u32) -> usize {
    connection.read_until(|connection| connection.streams[&id].has_ended);
    connection.streams[&id].messages.len()
}

/// Sends the call on each of the connections with these indexes. An outage of the cluster makes them slow.
fn run_slow_calls(network: &mut Network, gateway: &Gateway, call: Call, indexes: [usize; 2]) {
    let mut connections = [(); 2].map(|()| Connection::open(gateway));
    let request = (call.prepare)(network, &mut connections[0]);
    network.kill_all();
    let streams = indexes.map(|index| (index, connections[index].stream(call.method, [request.as_slice()])));
    network.restart_all();
    let mut responses = streams.map(|(index, id)| count_responses(&mut connections[index], id));
    responses.sort();
    assert_eq!(responses, call.responses);
}

/// Stops a replica, and looks for a report in its journal.
fn has_report(network: &mut Network) -> bool {
    network.kill(1);
    let mut requests = Vec::new();
    let journal = pbft_recovery::journal::read(&network.home(1), |_, record| {
        if let Record::Body(body) = record {
            let (_time, batch): (u64, Vec<Signed<Request>>) = codec::decode(body).unwrap();
            requests.extend(batch);
        }
    });
    assert!(journal.unwrap().is_ok());
    let mut operations = requests.iter().flat_map(|request| request.operations.each());
    operations.any(|operation| Command::decode(operation) == Some(Command::Compete))
}

fn assert_competes_only_across_connections(call: Call) {
    let mut network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    run_slow_calls(&mut network, &gateway, call, [0, 0]);
    assert!(!has_report(&mut network));
    eventually("a report of competition", || {
        run_slow_calls(&mut network, &gateway, call, [0, 1]);
        has_report(&mut network).then_some(())
    });
}

#[test]
#[ignore = "a long scenario"]
fn r19_slow_transactions_compete_only_if_they_come_from_different_connections() {
    assert_competes_only_across_connections(TRANSACTION);
}

#[test]
#[ignore = "a long scenario"]
fn r19_slow_compactions_compete_only_if_they_come_from_different_connections() {
    assert_competes_only_across_connections(COMPACTION);
}

#[test]
#[ignore = "a long scenario"]
fn r19_slow_revocations_compete_only_if_they_come_from_different_connections() {
    assert_competes_only_across_connections(REVOCATION);
}
