//! Tests that a gateway tells the replicas when its callers compete (R19).

use super::grpc::Connection;
use super::http::Gateway;
use crate::harness::{Network, eventually};
use pbft_message::{Request, Signed, codec};
use pbft_protocol::agreement::Record;
use pbft_services::kv::Command;

/// A method and its request, as protobuf.
type Call = (&'static str, &'static [u8]);

/// A transaction that puts the key `a`.
const TRANSACTION: Call = ("KV/Txn", b"\x12\x05\x12\x03\x0a\x01a");
const COMPACTION: Call = ("KV/Compact", b"\x08\x01");
const REVOCATION: Call = ("Lease/LeaseRevoke", b"\x08\x01");

/// Sends the call on each of the connections with these indexes. An outage of the cluster makes them slow.
fn run_slow_calls(network: &mut Network, gateway: &Gateway, (method, request): Call, indexes: [usize; 2]) {
    let mut connections = [(); 2].map(|()| Connection::open(gateway));
    network.kill_all();
    let streams = indexes.map(|index| (index, connections[index].stream(method, [request])));
    network.restart_all();
    for (index, id) in streams {
        connections[index].read_until(|connection| connection.streams[&id].has_ended);
    }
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
fn r19_slow_transactions_compete_only_if_they_come_from_different_connections() {
    assert_competes_only_across_connections(TRANSACTION);
}

#[test]
fn r19_slow_compactions_compete_only_if_they_come_from_different_connections() {
    assert_competes_only_across_connections(COMPACTION);
}

#[test]
fn r19_slow_revocations_compete_only_if_they_come_from_different_connections() {
    assert_competes_only_across_connections(REVOCATION);
}
