//! Only the executor can report an event for the register (R37).

use super::recorder::{OPERATOR, Recorder, entry, genesis, secret};
use crate::kv::tests::version_2::SECOND;
use crate::kv::{AccountEdit, KeyValueStore, PolicyEdit};
use pbft_chunkmap::Sizes;
use pbft_message::{AccessEvent, Approval, ClusterOperation, PolicyChange, codec};
use pbft_protocol::execution::BatchExecutor;
use pbft_protocol::service::Service;

#[test]
fn r37_signed_edits_cannot_pose_as_an_event_with_other_approvers() {
    // With 4, the executor does not know that the store has a register, as behind a wrapper that hides its kind.
    for configured_version in [4, 5] {
        let genesis = genesis(configured_version, 1 << 30);
        let mut store = KeyValueStore::new(&genesis.service);
        store.set_version(5);
        let mut recorder = Recorder::new(genesis.clone(), Sizes::STANDARD);
        recorder.executor = BatchExecutor::new(genesis.into(), store);

        let edits = vec![PolicyEdit::Account("a".to_owned(), AccountEdit::Create)];
        let change_of = |edits| PolicyChange::new(recorder.executor.configuration(), 0, edits);
        let forged = AccessEvent::PolicyChange { change: change_of(codec::encode(&edits)), approvers: vec![entry(0).signing_key] };
        let change = change_of(forged.encode());
        let approvals = vec![Approval::sign(&change.digest(), &secret(OPERATOR))];
        recorder.run(OPERATOR, &[ClusterOperation::ChangePolicy { change, approvals }.encode()]);
        assert_eq!(recorder.executor.policy_revision(), 0);
        // The refusal has left a debt.
        recorder.time += 60 * SECOND;
        recorder.edit_policy(&edits);
        assert_eq!(recorder.executor.policy_revision(), 1);
    }
}
