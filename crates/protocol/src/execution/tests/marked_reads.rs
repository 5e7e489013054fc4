//! Tests that an ordered operation which is marked as a read changes no state (R21).

use super::fixture::{Fixture, Map, entry, request_of};
use crate::execution::BatchExecutor;
use pbft_message::call::{read_only, refusal};
use pbft_message::{Blobs, ClientRole, MARKED_READS_PROTOCOL, MembershipOperation, Outcome};

/// The outcome of a marked write and a marked read, for a client that may write and for one that may only read.
fn outcomes(protocol: u16) -> (Vec<Outcome>, u64) {
    let fixture = Fixture::with(|genesis| {
        genesis.set_protocol_version(protocol);
        genesis.operators = vec![entry(10)];
        genesis.service.max_result_bytes = 1024;
    });
    let add_reader = MembershipOperation::Add { client: entry(11), role: ClientRole::Read };
    let marked = Blobs::new(&[read_only(b"set k written"), read_only(b"time")]);
    let requests = vec![
        request_of(&fixture.genesis, 10, 1, Blobs::new(&[add_reader.encode()])),
        request_of(&fixture.genesis, 1, 1, marked.clone()),
        request_of(&fixture.genesis, 11, 1, marked),
    ];
    let ordered = fixture.ordered(1, requests);
    let mut executor = BatchExecutor::new(fixture.genesis.clone(), Map::default());
    let replies = executor.execute(&ordered).unwrap().replies;
    assert_eq!(executor.into_service().get("k"), None);
    (replies.into_iter().skip(1).map(|reply| reply.outcome).collect(), ordered.body.unwrap().time())
}

#[test]
fn r21_a_marked_operation_runs_only_if_the_service_declares_it_as_a_read() {
    let (outcomes, time) = outcomes(MARKED_READS_PROTOCOL);
    let results = [refusal("the service does not declare this operation as a read"), time.to_string().into_bytes()];
    assert_eq!(outcomes, vec![Outcome::Executed(Blobs::new(&results)); 2]);
}

#[test]
fn r21_under_an_earlier_protocol_the_mark_is_part_of_the_operation() {
    let (outcomes, _) = outcomes(MARKED_READS_PROTOCOL - 1);
    assert_eq!(outcomes, [Outcome::Executed(Blobs::new(&["what?"; 2])), Outcome::Refused(pbft_message::RequestRefusal::ReadOnly)]);
}
