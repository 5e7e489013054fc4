//! A suspension has no effect in a released version, whose other builds do not know it.

use super::recorder::{OPERATOR, Recorder, entry, genesis, secret};
use crate::kv::tests::version_2::Fixture;
use crate::kv::{AccountEdit, DEFAULT_ACCOUNT, KeyValueStore, PolicyEdit, Query};
use pbft_chunkmap::Sizes;
use pbft_message::{Approval, ClusterOperation, codec};
use pbft_protocol::execution::BatchExecutor;
use pbft_protocol::service::{AccessControl, PreauthorisedClients, Service};

#[test]
fn r28_a_suspension_needs_version_4_and_its_clients_signature_and_cannot_be_replayed() {
    for version in [3, 4] {
        let mut recorder = Recorder::new(genesis(version, 1 << 30), Sizes::STANDARD);
        let client = entry(0).signing_key;
        let digest = ClusterOperation::suspension_digest(recorder.executor.configuration().domain().cluster, 0, client);
        let is_admitted_after = |recorder: &mut Recorder, signed| {
            recorder.run(OPERATOR, &[ClusterOperation::Suspend { client, signed }.encode()]);
            recorder.executor.query_from(entry(0).transport_key, &Query::Usage.encode(), &mut 0) != Some(Vec::new())
        };
        let [own, neighbours] = [0, 1].map(|number| Approval::sign(&digest, &secret(number)));
        assert!(is_admitted_after(&mut recorder, neighbours));
        assert!(is_admitted_after(&mut recorder, Approval { operator: client, ..neighbours }));
        assert_eq!(is_admitted_after(&mut recorder, own), version == 3);
        recorder
            .edit_policy(&[PolicyEdit::Account(DEFAULT_ACCOUNT.to_owned(), AccountEdit::AddKey { keys: entry(0), user: None })]);
        assert!(is_admitted_after(&mut recorder, own));
    }
}

#[test]
fn r28_from_version_4_on_a_successor_can_revoke_a_listed_client_that_its_genesis_lacks() {
    for (version, revision) in [(3, 1), (4, 2)] {
        let genesis = genesis(version, 1 << 30);
        let edit = |edit| vec![PolicyEdit::Account(DEFAULT_ACCOUNT.to_owned(), edit)];
        let mut store = KeyValueStore::new(&genesis.service);
        store.set_version(version);
        let added = codec::encode(&edit(AccountEdit::AddKey { keys: entry(50), user: None }));
        store.change_policy(&Fixture::new().context, &added, &mut PreauthorisedClients).unwrap();
        let mut recorder = Recorder::new(genesis.clone(), Sizes::STANDARD);
        recorder.executor = BatchExecutor::new(genesis.into(), store);
        recorder.submit_policy(1, &edit(AccountEdit::RevokeKey(entry(50).signing_key)), OPERATOR);
        assert_eq!(recorder.executor.revisions().policy, revision);
    }
}
