//! Tests that a gateway tells the replicas when its callers compete (R19).

use super::grpc::Connection;
use super::http::Gateway;
use crate::harness::{Network, eventually};
use pbft_message::{Request, Signed, codec};
use pbft_protocol::agreement::Record;
use pbft_services::kv::Command;

/// A transaction that puts the key `a`, as protobuf.
const TRANSACTION: &[u8] = b"\x12\x05\x12\x03\x0a\x01a";

/// Sends one transaction on each of the connections with these indexes. An outage of the cluster makes them slow.
fn run_slow_transactions(network: &mut Network, gateway: &Gateway, indexes: [usize; 2]) {
    let mut connections = [(); 2].map(|()| Connection::open(gateway));
    network.kill_all();
    let streams = indexes.map(|index| (index, connections[index].stream("KV/Txn", [TRANSACTION])));
    network.restart_all();
    for (index, id) in streams {
        connections[index].read_until(|connection| connection.streams[&id].has_ended);
        assert_eq!(connections[index].streams[&id].messages.len(), 1);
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

#[test]
fn r19_slow_transactions_compete_only_if_they_come_from_different_connections() {
    let mut network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    run_slow_transactions(&mut network, &gateway, [0, 0]);
    assert!(!has_report(&mut network));
    eventually("a report of competition", || {
        run_slow_transactions(&mut network, &gateway, [0, 1]);
        has_report(&mut network).then_some(())
    });
}
