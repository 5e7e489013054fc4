//! Tests that a successor gets a change of an organisation whole or not at all, if the cluster is lost before its hand-off (R22).

use crate::recovery::{Salted, genesis, journal, key};
use crate::replay::back_up;
use pbft_message::*;
use pbft_protocol::agreement::Record;
use pbft_replica::Salvage;
use pbft_storage::MemoryDisk;

/// The client and the operator of the genesis.
const CLIENT: u8 = 200;
const OPERATOR: u8 = 210;

fn entry(number: u8) -> ClientEntry {
    ClientEntry { signing_key: ClientId(key(number).public()), transport_key: key(number + 1).public() }
}

/// A journal whose only batch replaces the operator with two others, and the client `revoked` with another.
fn journal_that_replaces(revoked: u8) -> MemoryDisk {
    let authenticator = Authenticator::new(genesis());
    let change = authenticator.chain().head().propose(Amendment::Organisation(Box::new(OrganisationChange {
        add_operators: vec![entry(212), entry(214)],
        remove_operators: vec![entry(OPERATOR).signing_key],
        threshold: 2,
        add_clients: vec![entry(202)],
        revoke_clients: vec![entry(revoked).signing_key],
        ..OrganisationChange::default()
    })));
    let action = ClusterAction::Change(Box::new(SignedChange::new(change, [&key(OPERATOR)])));
    let signers = [1_u8, 2, 3].map(|id| (ReplicaId(id.into()), authenticator.signer(ReplicaId(id.into()), key(id))));
    let mut ready = Vec::new();
    for (replica, signer) in &signers {
        ready.push((*replica, signer.sign(Ready { action: action.digest(), replica: *replica }).signature()));
    }
    let operations = Blobs::new(&[ClusterOperation::Apply { action, ready }.encode()]);
    let request = Request { client: entry(OPERATOR).signing_key, timestamp: Timestamp(1), operations };
    let signed = authenticator.sign_request(request, &key(OPERATOR));
    let batch = Batch::of_verified(1, vec![authenticator.verify_requests(vec![signed]).remove(0).unwrap()]);

    let (view, sequence, digest) = (View(0), SequenceNumber(1), batch.digest());
    let mut commits = Vec::new();
    for (replica, signer) in &signers {
        commits.push((*replica, signer.sign(Commit { view, sequence, digest, replica: *replica }).signature()));
    }
    journal(&[Record::Body(batch.bytes().clone()), Record::Committed(CommitCertificate { view, sequence, digest, commits })])
}

/// The successor that the journal gives. A backup of it must give the same.
fn successor(disk: &MemoryDisk) -> Genesis {
    let [mut of_journal, mut of_backup] = [(); 2].map(|()| Salvage::new(Chain::new(genesis())));
    of_journal.add_data((disk.clone(), disk.clone())).unwrap();
    of_backup.add_backup(back_up(disk, 7).unwrap()).unwrap();
    let [first, second] =
        [of_journal, of_backup].map(|salvage| salvage.finish(Salted(7)).unwrap().successor(genesis().replicas.clone()));
    assert_eq!(first, second);
    assert_eq!((first.epoch, first.sequence), (Epoch(0), SequenceNumber(1)));
    first.successor
}

#[test]
fn r22_a_successor_gets_the_clients_operators_and_threshold_of_an_executed_change_of_an_organisation() {
    let successor = successor(&journal_that_replaces(CLIENT));
    assert_eq!(successor.clients, [entry(202)]);
    assert_eq!(successor.operators, [entry(212), entry(214)]);
    assert_eq!(successor.threshold(), 2);
}

#[test]
fn r22_a_successor_gets_nothing_of_a_refused_change_of_an_organisation() {
    let unknown = 204;
    let successor = successor(&journal_that_replaces(unknown));
    assert_eq!(successor.clients, [entry(CLIENT)]);
    assert_eq!(successor.operators, [entry(OPERATOR)]);
    assert_eq!(successor.threshold(), 1);
}
