//! Store version 5 still gives the results and state roots of release 0.1.4.

use super::limits;
use super::recorder::{OPERATOR, Recorder, entry, genesis, secret};
use super::recording::Recording;
use super::workloads::{bulk_writes, migrated, with_accounts, without_accounts};
use crate::kv::tests::version_2::{SECOND, delete};
use crate::kv::{
    Action, Command, Founders, Guard, Interval, KeyRange, Operation, PolicyEdit, Put, RegisterQuery, RegisterScope, ResponseBody,
    SealedFormat, SealedRange, SecretId, Transaction,
};
use pbft_chunkmap::Sizes;
use pbft_message::{Approval, ClusterOperation};

/// The recording of release 0.1.4.
const RELEASED: &str = include_str!("version_5.txt");

/// Clients 0 and 1 have the accounts a and b, and `shared/` is append-only.
fn founded(version: u32) -> Recorder {
    let mut genesis = genesis(version, 6 << 20);
    Founders::add_to(&mut genesis, &["a", "b"]);
    let mut recorder = Recorder::new(genesis, Sizes::STANDARD);
    recorder.policy_revision = recorder.executor.revisions().policy;
    let guard = Guard { keys: Interval::prefix("shared/"), accounts: ["a", "b"].map(str::to_owned).into(), threshold: 2 };
    recorder.edit_policy(&[PolicyEdit::AppendOnly(guard)]);
    recorder
}

/// Has client 0 propose a joint write, and returns the command that approves it.
pub fn propose(recorder: &mut Recorder, action: Action) -> Command {
    recorder.time += SECOND;
    let transaction = vec![Transaction { success: vec![action], ..Transaction::default() }];
    let responses = recorder.commands(0, [Command::Propose { transaction, ttl: 60, sent: recorder.time }]);
    let [ResponseBody::JointWrite(write)] = &responses[..] else { panic!("not a joint write") };
    Command::Approve { id: write.id, digest: write.digest }
}

pub fn register_and_suspension(version: u32) -> Recorder {
    let mut recorder = founded(version);
    assert_eq!(recorder.commands(0, ["shared/1", "shared/2"].map(|key| Put::new(key, "first").into())).len(), 2);
    for action in [Action::Put(Put::new("shared/1", "second")), delete(KeyRange::prefix("shared/"))] {
        let approval = propose(&mut recorder, action);
        assert_eq!(recorder.commands(1, [approval]).len(), 1);
    }
    assert_eq!(recorder.commands(1, [Put::new("shared/1", "again").into()]), []);

    let approval = propose(&mut recorder, Action::Put(Put::new("shared/1", "third")));
    let client = entry(0).signing_key;
    let cluster = recorder.executor.configuration().domain().cluster;
    let digest = ClusterOperation::suspension_digest(cluster, recorder.policy_revision, client);
    recorder.run(OPERATOR, &[ClusterOperation::Suspend { client, signed: Approval::sign(&digest, &secret(0)) }.encode()]);
    assert_eq!(recorder.commands(1, [approval]), []);
    let scopes = [RegisterScope::All, RegisterScope::Cluster, RegisterScope::Key(b"shared/1"[..].into())];
    assert_eq!(recorder.commands(1, scopes.map(|scope| Command::Register(RegisterQuery::new(scope)))).len(), 3);
    recorder
}

pub fn sealed_ranges(version: u32) -> Recorder {
    let mut recorder = founded(version);
    let keys = Interval::prefix("a/sealed/");
    let put = |secret: u8| Command::from(Put::new("a/sealed/key", [&SealedFormat::V1.marker()[..], &[secret; 100]].concat()));
    for secret in [1, 2] {
        let range = SealedRange { keys: keys.clone(), secret: SecretId([secret; 16]), contact: "a".to_owned() };
        recorder.edit_policy(&[PolicyEdit::Seal(range)]);
        assert_eq!(recorder.commands(0, [put(1), put(2), Command::SealedRanges]).len(), 2);
        recorder.run(0, &[Operation::put("a/sealed/key", "plain").encode()]);
    }
    recorder.edit_policy(&[PolicyEdit::Unseal(keys)]);
    assert_eq!(recorder.commands(0, [put(1)]).len(), 1);
    recorder
}

#[test]
fn version_5_gives_the_results_and_state_roots_of_its_release() {
    let mut recording = Recording::default();
    recording.add("standard chunks", without_accounts(5, Sizes::STANDARD, 1));
    recording.add("tiny chunks", without_accounts(5, Sizes::TINY, 2));
    recording.add("bulk writes", bulk_writes(5));
    recording.add("accounts", with_accounts(5));
    recording.add("from version 1", migrated(&[5]));
    recording.add("from version 4", migrated(&[4, 5]));
    recording.add("imports", limits::imports(5));
    recording.add("sizes and work", limits::sizes_and_work(5));
    recording.add("users and joint writes", limits::users_and_joint_writes(5));
    recording.add("register and suspension", register_and_suspension(5));
    recording.add("sealed ranges", sealed_ranges(5));
    recording.assert_equals(RELEASED);
}
