//! Tests of the migration from format 1 to rounds (R40).

use super::cluster::Cluster;
use super::fixture::{chunks, client, configure, genesis, key, run_group};
use crate::ProgramService;
use pbft_chunkmap::Sizes;
use pbft_message::{Blobs, PolicyRefusal, SequenceNumber, codec};
use pbft_protocol::service::{AccessControl, Capabilities, Capability, Context, PreauthorisedClients, Quota, Service};
use pbft_services::kv::{AccountEdit, Command, Denial, KeyRange, PolicyEdit, Range, Response};
use std::sync::Arc;

/// Enough for two steps.
const ENTRIES: usize = 16_000;

fn context() -> Context {
    Context { client: client(), time: 1, sequence: SequenceNumber(1), max_result_bytes: 4096 }
}

fn change(service: &mut ProgramService, edit: PolicyEdit) -> Result<(), PolicyRefusal> {
    service.change_policy(&context(), &codec::encode(&vec![edit]), &mut PreauthorisedClients)
}

/// A cluster of protocol version 4 that has not migrated.
fn old_cluster(entries: usize) -> Cluster {
    let mut cluster = Cluster::with(&genesis(3), |_| {});
    cluster.services.truncate(2);
    for service in &mut cluster.services {
        run_group(service, &Vec::from_iter((0..entries).map(|number| Blobs::new(&[format!("set {number:04x} v")]))));
        assert!(!service.has(Capability::AccessControl) && !service.has(Capability::Clock));
        configure(service, 4, 1);
    }
    cluster
}

#[test]
fn r40_only_a_valid_call_time_migrates_and_nobody_may_then_read_the_keys() {
    let mut cluster = old_cluster(1);
    let before = chunks(&cluster.services[0]);
    for edit in [PolicyEdit::CallTime(999), PolicyEdit::Account("a".to_owned(), AccountEdit::Create)] {
        assert_eq!(change(&mut cluster.services[0], edit), Err(PolicyRefusal::Edits));
    }
    assert_eq!(chunks(&cluster.services[0]), before);

    cluster.batch(false, |service| change(service, PolicyEdit::CallTime(20_000)).unwrap());
    assert_eq!([cluster.call(&["sleep 19000"]), cluster.call(&["get 0000"])], [["ok"], ["v"]]);
    let get = Command::from(Range::new(KeyRange::key("0000"))).encode();
    assert_eq!(Response::decode(&cluster.services[0].execute(&context(), &get)), Err(Denial::Account.into()));

    assert_eq!(cluster.status(0, key(2)).call_millis, Some(20_000));
}

#[test]
fn r40_a_migration_continues_from_the_state_after_any_step_and_then_forces_a_snapshot() {
    let mut cluster = old_cluster(ENTRIES);
    let entries = cluster.entries();
    let used_bytes = cluster.services[0].usage().unwrap().bytes;
    let mut known = chunks(&cluster.services[0]);
    cluster.services[0].changed_chunks();
    cluster.batch(false, |service| change(service, PolicyEdit::CallTime(5000)).unwrap());
    assert!(cluster.services[0].store_mut().is_none());
    for _ in 0..2 {
        let current = chunks(&cluster.services[0]);
        let changed = cluster.services[0].changed_chunks();
        assert!((0..).zip(current.iter().zip(&known)).all(|(index, (new, old))| new == old || changed.contains(&index)));
        known = current;
        let mut copy = ProgramService::with_sizes(&genesis(3), Arc::new(cluster.programs[1].clone()), Sizes::TINY);
        copy.restore(known.clone()).unwrap();
        configure(&mut copy, 4, 1);
        cluster.services[1] = copy;
        cluster.order(Vec::new());
    }
    assert_eq!((cluster.entries(), cluster.services[0].usage().unwrap().bytes), (entries, used_bytes));
    while cluster.services[0].extra_replay_bytes() == 0 {
        cluster.step();
    }
    assert_eq!(cluster.sequence, 64);
}

#[test]
fn r40_a_successor_does_not_wait_for_a_checkpoint_of_the_lost_cluster() {
    let mut cluster = old_cluster(1);
    cluster.sequence = 1000;
    cluster.batch(false, |service| change(service, PolicyEdit::CallTime(5000)).unwrap());
    cluster.sequence = 0;
    cluster.order(Vec::new());
    assert_eq!(cluster.services[0].as_clock().unwrap().next_deadline(), None);
}
