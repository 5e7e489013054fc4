//! Store version 4 still gives the results and state roots of release 0.1.3.

use super::limits::{self, leased_puts};
use super::recorder::{OPERATOR, Recorder, entry, genesis, secret};
use super::recording::Recording;
use super::workloads::{bulk_writes, migrated, with_accounts, without_accounts};
use crate::kv::tests::version_2::{SECOND, delete};
use crate::kv::{Command, Founders, Guard, Interval, KeyRange, Policy, PolicyEdit, Put, Range};
use pbft_chunkmap::Sizes;
use pbft_message::{Approval, ClusterOperation};

/// The recording of release 0.1.3.
const RELEASED: &str = include_str!("version_4.txt");

/// Clients 0 and 1 have the accounts a and b, which may not compact.
fn founded(quota_bytes: u64) -> Recorder {
    let mut genesis = genesis(4, quota_bytes);
    Founders::add_to(&mut genesis, &["a", "b"]);
    let mut recorder = Recorder::new(genesis, Sizes::STANDARD);
    recorder.policy_revision = recorder.executor.revisions().policy;
    recorder
}

fn history(key: &str) -> Command {
    Command::TimedHistory { key: key.as_bytes().into(), through: u64::MAX }
}

fn audit_trail_and_suspension() -> Recorder {
    let mut recorder = founded(6 << 20);
    let guard = Guard { keys: Interval::prefix("shared/"), accounts: ["a", "b"].map(str::to_owned).into(), threshold: 2 };
    recorder.edit_policy(&[PolicyEdit::AppendOnly(guard)]);
    for (client, accepted) in [(0, 3), (1, 2)] {
        let commands = [Put::new("shared/entry", [client]).into(), history("shared/entry"), Command::AppendOnly];
        assert_eq!(recorder.commands(client, commands).len(), accepted);
    }

    let client = entry(0).signing_key;
    let cluster = recorder.executor.configuration().domain().cluster;
    let digest = ClusterOperation::suspension_digest(cluster, recorder.policy_revision, client);
    recorder.run(OPERATOR, &[ClusterOperation::Suspend { client, signed: Approval::sign(&digest, &secret(0)) }.encode()]);
    recorder
}

/// One account overflows the history of its zone, with values that get chunks of their own.
fn large_values() -> Recorder {
    let mut recorder = founded(6 << 20);
    for round in 0..60 {
        recorder.time += SECOND;
        recorder.commands(0, [Put::new("a/large", vec![round; 400_000]).into()]);
        recorder.commands(1, [Put::new("b/small", [round]).into(), Command::Zones]);
    }
    for (client, key, accepted) in [(0, "a/large", 0), (1, "b/small", 1)] {
        let early = Range { revision: 3, ..Range::new(KeyRange::key(key)) };
        assert_eq!(recorder.commands(client, [early.into()]).len(), accepted);
    }
    recorder
}

fn long_keys() -> Recorder {
    let mut recorder = founded(256 << 20);
    for first in (0..3000).step_by(100) {
        recorder.time += SECOND;
        recorder
            .commands(0, (first..first + 100).map(|number| Put::new(format!("a/{:04}{:4000}", number * 7 % 3000, ""), "").into()));
    }
    for (prefix, accepted) in [("a/", 0), ("a/1", 1)] {
        recorder.time += 10 * SECOND;
        assert_eq!(recorder.commands(0, [Command::Action(delete(KeyRange::prefix(prefix)))]).len(), accepted);
    }
    recorder
}

fn large_deletion() -> Recorder {
    let mut recorder = Recorder::new(genesis(4, 64 << 20), Sizes::STANDARD);
    for first in (0..70_000).step_by(10_000) {
        recorder.time += SECOND;
        recorder.commands(0, [leased_puts(first..first + 10_000, 0)]);
    }
    recorder.time += SECOND;
    assert_eq!(recorder.commands(0, [Command::Action(delete(KeyRange::prefix("")))]).len(), 1);
    recorder
}

#[test]
fn version_4_gives_the_results_and_state_roots_of_its_release() {
    let mut recording = Recording::default();
    recording.add("standard chunks", without_accounts(4, Sizes::STANDARD, 1));
    recording.add("tiny chunks", without_accounts(4, Sizes::TINY, 2));
    recording.add("bulk writes", bulk_writes(4));
    recording.add("accounts", with_accounts(4));
    recording.add("from version 1", migrated(&[4]));
    recording.add("from version 2", migrated(&[2, 4]));
    recording.add("from version 3", migrated(&[3, 4]));
    recording.add("imports", limits::imports(4));
    recording.add("sizes and work", limits::sizes_and_work(4));
    recording.add("users and joint writes", limits::users_and_joint_writes(4));
    recording.add("audit trail and suspension", audit_trail_and_suspension());
    recording.add("large values", large_values());
    recording.add("long keys", long_keys());
    recording.add("large deletion", large_deletion());
    recording.assert_equals(RELEASED);
}

#[test]
fn r28_an_invalid_list_of_founders_gives_no_client_any_right() {
    let numbered: Vec<String> = (0..255).map(|number| format!("n{number}")).collect();
    let too_many = numbered.iter().map(String::as_str).collect();
    for (names, problem) in [(vec!["a", "shared"], "is reserved"), (vec!["a", "default"], "is reserved"), (too_many, "at most 255")]
    {
        let mut genesis = genesis(4, 6 << 20);
        Founders::add_to(&mut genesis, &names);
        assert!(Policy::first(&genesis).unwrap_err().to_string().contains(problem));
        let mut recorder = Recorder::new(genesis, Sizes::STANDARD);
        assert_eq!(recorder.commands(0, [Put::new("shared/key", "").into()]), []);
    }
}
