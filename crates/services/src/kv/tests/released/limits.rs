//! Scripts that reach the refusals which random commands do not.

use super::accounts::{edit, policy, proposal};
use super::recorder::{OPERATOR, Recorder, entry, genesis};
use crate::kv::tests::version_2::{SECOND, delete, transaction};
use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_message::Amendment;

fn recorder(version: u32) -> Recorder {
    Recorder::new(genesis(version, 64 << 20), Sizes::STANDARD)
}

fn steps(compare: Vec<Compare>, success: Vec<Step>) -> Operation {
    Operation::Transaction { compare, success, failure: Vec::new() }
}

pub fn leased_puts(numbers: std::ops::Range<u32>, lease: LeaseId) -> Command {
    transaction(numbers.map(|number| Action::Put(Put { lease: Some(lease), ..Put::new(number.to_be_bytes(), "") })).collect())
}

pub fn imports(version: u32) -> Recorder {
    let mut recorder = recorder(version);
    let page = |key: &str, mod_revision, lease| {
        let entry =
            Entry { key: key.as_bytes().into(), value: vec![7; 9].into(), create_revision: 5, mod_revision, version: 2, lease };
        ImportPage { entries: vec![entry], ..ImportPage::default() }
    };
    recorder.commands(0, [Command::Grant { id: 1, ttl: 10, sent: 0 }]);
    for page in [
        page("a", 4, 0),
        page("a", 50, 2),
        page("a", 50, 1),
        page("b", 20, 1),
        ImportPage { removed: vec![vec![b'a'].into(); 32_769], ..ImportPage::default() },
        ImportPage { removed: vec![vec![b'a'].into()], revision: 90, is_last: true, ..page("c", 60, 0) },
        page("d", 70, 0),
    ] {
        recorder.commands(0, [Command::Import(page), Range::new(KeyRange::prefix("")).into()]);
    }
    recorder
}

pub fn sizes_and_work(version: u32) -> Recorder {
    let mut recorder = recorder(version);
    let large = Range::new(KeyRange::key("large"));
    let sort = Action::Range(Range { sort: Some(Sort { field: SortField::Value, descending: false }), offset: 1, ..large.clone() });
    for command in [
        Put::new("large", vec![0; 1 << 20]).into(),
        Put::new("", "").into(),
        Put::new([0; 4097], "").into(),
        Put::new("a", vec![0; (3 << 19) + 1]).into(),
        Command::Action(Action::Nested(0)),
        Command::Compact { revision: 99 },
        Command::Grant { id: 0, ttl: 9_000_000_001, sent: 0 },
        Command::Grant { id: 0, ttl: 5, sent: recorder.time + 31 * SECOND },
        transaction(vec![delete(KeyRange::key("a")); 32_769]),
        transaction(vec![Action::Range(large.clone()); 4]),
        transaction(vec![sort; 200]),
        large.into(),
    ] {
        recorder.commands(0, [command]);
    }
    recorder.time += 10 * SECOND;
    let compare = Compare::new("large", Relation::NotEqual, Target::Value(vec![1].into()));
    for operation in [
        Operation::get(""),
        Operation::get([0; 4097]),
        Operation::put("a", vec![0; (1 << 20) + 1]),
        steps(Vec::new(), vec![Step::put("a", ""); 2]),
        steps(Vec::new(), vec![Step::get("a"); 1025]),
        steps(vec![compare.clone(); 1025], Vec::new()),
        steps(Vec::new(), vec![Step::get("large"); 4]),
        steps(vec![compare; 400], Vec::new()),
        Operation::get("large"),
    ] {
        recorder.run(1, &[operation.encode()]);
    }
    recorder.amend(Amendment::Quota { bytes: 1024 });
    recorder.run(2, &[Operation::put("a", "").encode(), Command::from(Put::new("a", "")).encode(), vec![9]]);
    recorder
}

pub fn many_leases() -> Recorder {
    let mut recorder = recorder(3);
    for first in (1..=250_001).step_by(50_001) {
        recorder.commands(0, (first..first + 50_001).map(|id| Command::Grant { id, ttl: 100, sent: 0 }));
    }
    recorder
}

/// Only a lease from version 2 can reach the limit on keys, because version 3's limit on work is lower.
pub fn large_leases() -> Recorder {
    let mut recorder = recorder(2);
    recorder.commands(0, [Command::Grant { id: 1, ttl: 10, sent: 0 }]);
    for first in (0..100_000).step_by(25_000) {
        recorder.commands(0, [leased_puts(first..first + 25_000, 1)]);
    }
    recorder.amend(Amendment::Versions { protocol: 2, service: 3 });
    recorder.commands(0, [leased_puts(100_000..100_001, 1), leased_puts(0..1, 0), leased_puts(0..1, 1)]);
    recorder
}

pub fn users_and_joint_writes(version: u32) -> Recorder {
    let mut recorder = recorder(version);
    recorder.edit_policy(&policy());
    let user = |name: &str, command| Command::Auth(AuthCommand::User(name.to_owned(), command));
    let role = |name: String| Command::Auth(AuthCommand::Role(name, RoleCommand::Add));
    let add = |bytes: usize| UserCommand::Add(vec![0; bytes].into());
    recorder.commands(0, [user(&"u".repeat(65), add(0)), role("r".repeat(65)), user("user", add(256 << 10)), user("user", add(0))]);
    recorder
        .commands(0, (0..33).flat_map(|number| [role(number.to_string()), user("user", UserCommand::Grant(number.to_string()))]));

    let put = |bytes: usize| proposal(Action::Put(Put::new("d", vec![0; bytes])), 0);
    recorder.commands(0, [put(1 << 20)]);
    let ResponseBody::JointWrite(write) = recorder.commands(0, vec![put(1); 65]).remove(0) else { panic!("not a joint write") };
    recorder.edit_policy(&[edit("a", AccountEdit::RevokeAll), edit("a", AccountEdit::RevokeKey(entry(3).signing_key))]);
    recorder.commands(1, [Command::Approve { id: write.id, digest: write.digest }]);

    recorder.submit_policy(0, &policy(), OPERATOR);
    recorder.submit_policy(recorder.policy_revision, &policy(), 0);
    recorder.edit_policy(&[edit("b", AccountEdit::AddKey { keys: entry(3), user: None })]);
    recorder.edit_policy(&[]);
    recorder
}
