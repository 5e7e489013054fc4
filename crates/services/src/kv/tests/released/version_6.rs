//! Store version 6 and protocol version 3 still give the results and state roots of release 0.1.5.

use super::accounts::edit;
use super::limits::{self, leased_puts};
use super::recorder::{OPERATOR, Recorder, entry, genesis, secret};
use super::recording::Recording;
use super::version_5::{propose, register_and_suspension, sealed_ranges};
use super::workloads::{bulk_writes, migrated, with_accounts, without_accounts};
use crate::kv::tests::version_2::{SECOND, delete, transaction};
use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_message::{
    Amendment, Approval, ClientEntry, ClientId, ClientRole, ClientStatus, ClusterOperation, MembershipOperation, MembershipResult,
    OrganisationChange, PolicyChange, PostedChange, WithdrawalError, codec,
};

/// The recording of release 0.1.5.
const RELEASED: &str = include_str!("version_6.txt");

/// Clients 0 to 2 have the accounts a to c, of which a may compact. Only all three can change `shared/rules/`.
fn founded(sizes: Sizes) -> Recorder {
    let mut genesis = genesis(6, 1 << 30);
    genesis.set_protocol_version(3);
    Founders::add_to(&mut genesis, &["a", "b", "c"]);
    let mut recorder = Recorder::new(genesis, sizes);
    recorder.policy_revision = recorder.executor.revisions().policy;
    let guard =
        Guard { keys: Interval::prefix("shared/rules/"), accounts: ["a", "b", "c"].map(str::to_owned).into(), threshold: 3 };
    recorder.edit_policy(&[PolicyEdit::Guard(guard), edit("a", AccountEdit::Compaction(true))]);
    recorder
}

/// A cluster without accounts, at protocol version 1.
fn open() -> Recorder {
    Recorder::new(genesis(6, 64 << 20), Sizes::STANDARD)
}

/// Runs one operation of the operator, and returns its result.
fn operate(recorder: &mut Recorder, operation: Vec<u8>) -> Vec<u8> {
    recorder.submit(OPERATOR, &[operation]).each().next().unwrap().to_vec()
}

fn withdraw(recorder: &mut Recorder, change: PostedChange, is_withdrawn: bool) -> Result<Vec<ClientId>, WithdrawalError> {
    codec::decode(&operate(recorder, ClusterOperation::SetWithdrawn { change, is_withdrawn }.encode())).unwrap()
}

/// Runs a purge, between whose steps another client writes. Returns the results of the steps that were not refused.
fn purge(recorder: &mut Recorder, client: u8, prefix: &str, spared: Option<u8>) -> Vec<PurgeProgress> {
    let mut purge = Purge { keys: KeyRange::prefix(prefix), spared: spared.map(|secret| SecretId([secret; 16])), from: None };
    let mut steps = Vec::new();
    while steps.is_empty() || purge.from.is_some() {
        recorder.time += SECOND;
        recorder.commands(2, [Put::new("c/key", "other").into()]);
        let [ResponseBody::Purged(progress)] = recorder.commands(client, [Command::Purge(purge.clone())])[..] else { break };
        purge.from = progress.next;
        steps.push(progress);
    }
    steps
}

fn withdrawn_approvals() -> Recorder {
    let mut recorder = open();
    let quota = |bytes| Amendment::Quota { bytes };
    let edits = [edit("a", AccountEdit::Create)];
    let policy = PostedChange::Policy(PolicyChange::new(recorder.executor.configuration(), 0, codec::encode(&&edits[..])));
    withdraw(&mut recorder, policy.clone(), true).unwrap();
    recorder.edit_policy(&edits);
    assert_eq!(recorder.policy_revision, 0);
    recorder.edit_policy(&[edit("b", AccountEdit::Create)]);
    assert_eq!(withdraw(&mut recorder, policy, false), Err(WithdrawalError::TooLate));

    let posted = |number: u64| PostedChange::Configuration(recorder.executor.configuration().propose(quota((1 << 20) + number)));
    let changes: Vec<PostedChange> = (0..257).map(posted).collect();
    let refusals: Vec<_> = changes.iter().filter_map(|change| withdraw(&mut recorder, change.clone(), true).err()).collect();
    assert_eq!(refusals, [WithdrawalError::TooMany]);
    assert_ne!(recorder.submit_change(quota(1 << 20)), ClusterOperation::DONE);
    withdraw(&mut recorder, changes[0].clone(), false).unwrap();
    recorder.amend(quota(1 << 20));
    assert_eq!(withdraw(&mut recorder, changes[0].clone(), true), Err(WithdrawalError::TooLate));
    recorder
}

fn operators_and_readers() -> Recorder {
    let mut recorder = open();
    recorder.amend(Amendment::Operators { add: vec![entry(11)], remove: Vec::new(), threshold: 1 });
    for target in [11, OPERATOR] {
        let client = ClientEntry { transport_key: secret(200).public(), ..entry(target) };
        let result = MembershipResult::decode(&operate(&mut recorder, MembershipOperation::Rotate { client }.encode())).unwrap();
        assert_eq!(result == MembershipResult::Done, target == OPERATOR);
    }

    for reader in [30, 31] {
        operate(&mut recorder, MembershipOperation::Add { client: entry(reader), role: ClientRole::Read }.encode());
    }
    let client = entry(30).signing_key;
    let digest = ClusterOperation::suspension_digest(recorder.executor.configuration().domain().cluster, 0, client);
    let suspension = ClusterOperation::Suspend { client, signed: Approval::sign(&digest, &secret(30)) };
    assert_eq!(operate(&mut recorder, suspension.encode()), ClusterOperation::DONE);
    recorder.edit_policy(&[30, 31].map(|reader| edit(DEFAULT_ACCOUNT, AccountEdit::AddKey { keys: entry(reader), user: None })));
    let is_reader = |(_, status): &(ClientId, ClientStatus)| matches!(status, ClientStatus::Client { role: ClientRole::Read, .. });
    assert_eq!(recorder.executor.clients().filter(is_reader).count(), 2);
    recorder
}

/// The account b withdraws from a joint write, and d then replaces a while another is pending.
fn joint_writes_and_organisations() -> Recorder {
    let mut recorder = founded(Sizes::STANDARD);
    let approval = propose(&mut recorder, Action::Put(Put::new("shared/rules/fee", "5")));
    let Command::Approve { id, .. } = approval else { panic!("not an approval") };
    let withdrawal = Command::Revoke { id };
    for (client, command, accepted) in [(1, &approval, 1), (2, &withdrawal, 0), (1, &withdrawal, 1), (2, &approval, 1)] {
        assert_eq!(recorder.commands(client, [command.clone()]).len(), accepted);
    }
    assert_eq!(recorder.revision, 1);
    assert_eq!(recorder.commands(1, [approval, withdrawal]).len(), 1);

    let approval = propose(&mut recorder, Action::Put(Put::new("shared/rules/fee", "6")));
    let replacement = |recorder: &Recorder, newcomer| {
        let edits = vec![
            edit("a", AccountEdit::RevokeAll),
            edit("a", AccountEdit::RevokeKey(entry(0).signing_key)),
            edit("d", AccountEdit::Create),
            edit("d", AccountEdit::AddKey { keys: entry(newcomer), user: None }),
        ];
        Amendment::Organisation(Box::new(OrganisationChange {
            add_operators: vec![entry(11)],
            threshold: 1,
            policy_revision: recorder.policy_revision,
            policy_edits: codec::encode(&edits),
            ..OrganisationChange::default()
        }))
    };
    assert!(ClusterOperation::decode_refusal(&recorder.submit_change(replacement(&recorder, 11))).is_some());
    recorder.time += SECOND;
    recorder.amend(replacement(&recorder, 50));
    assert_eq!(
        recorder.commands(1, [approval, Command::Policy, Command::Register(RegisterQuery::new(RegisterScope::All))]).len(),
        2
    );
    recorder
}

/// One organisation joins. Another then replaces the operator, which has given one of the newcomer's keys to a client.
fn organisations_without_accounts() -> Recorder {
    let mut recorder = open();
    recorder.amend(Amendment::Versions { protocol: 3, service: 6 });
    let admission = |operator, client| OrganisationChange {
        add_operators: vec![entry(operator)],
        add_clients: vec![entry(client)],
        threshold: 1,
        ..OrganisationChange::default()
    };
    recorder.amend(Amendment::Organisation(Box::new(admission(11, 50))));
    let squatter = ClientEntry { transport_key: entry(51).transport_key, ..entry(30) };
    operate(&mut recorder, MembershipOperation::Add { client: squatter, role: ClientRole::Write }.encode());
    recorder.amend(Amendment::Organisation(Box::new(OrganisationChange {
        remove_operators: vec![entry(OPERATOR).signing_key],
        revoke_clients: vec![entry(0).signing_key],
        ..admission(12, 51)
    })));
    assert_eq!(recorder.commands(51, [Command::Register(RegisterQuery::new(RegisterScope::All))]).len(), 1);
    recorder
}

fn resealing() -> Recorder {
    let mut recorder = founded(Sizes::STANDARD);
    let key = "shared/deals/1";
    let sealed = |format: SealedFormat, secret: u8| [&format.marker()[..], &[secret; 101]].concat();
    let reseal =
        |mod_revision, value: Vec<u8>| Command::Reseal(Reseal { key: key.as_bytes().into(), mod_revision, value: value.into() });
    recorder.commands(1, [Put::new(key, "plain").into()]);
    for secret in [1, 2] {
        let range =
            SealedRange { keys: Interval::prefix("shared/deals/"), secret: SecretId([secret; 16]), contact: "a".to_owned() };
        recorder.edit_policy(&[PolicyEdit::Seal(range)]);
        let (revision, old, new) = (recorder.revision, sealed(SealedFormat::V1, secret), sealed(SealedFormat::V2, secret));
        let longer = [&new[..], &[0]].concat();
        let attempts = [(1, &new), (revision, &old), (revision, &longer), (revision, &new), (revision + 1, &new)];
        let results = recorder.commands(0, attempts.map(|(revision, value)| reseal(revision, value.clone())));
        assert_eq!(results, [false, true].map(ResponseBody::Resealed));
    }
    let puts = [SealedFormat::V2, SealedFormat::V1].map(|format| Put::new(key, sealed(format, 2)).into());
    assert_eq!(recorder.commands(2, puts).len(), 2);
    assert_eq!(recorder.commands(1, [reseal(recorder.revision, sealed(SealedFormat::V2, 2)), Command::Policy]).len(), 2);
    assert_eq!(purge(&mut recorder, 1, "shared/deals/", Some(1)), []);
    assert_eq!(purge(&mut recorder, 1, "shared/deals/", Some(2))[0].versions, 2);
    recorder
}

fn purges(sizes: Sizes) -> Recorder {
    let mut recorder = founded(sizes);
    for round in 1..5 {
        recorder.time += SECOND;
        let put = |number: usize| Action::Put(Put::new(format!("a/{}/{number}", number % 8 / 7), vec![round; 1 + number % 400]));
        assert_eq!(recorder.commands(0, [transaction((0..4000).map(put).collect())]).len(), 1);
    }
    recorder.time += SECOND;
    recorder.commands(0, [Command::Action(delete(KeyRange::prefix("a/0/1"))), Range::new(KeyRange::key("a/0/2")).into()]);
    assert!(purge(&mut recorder, 0, "a/0/", None).len() > 1);
    let early = |key| Command::from(Range { revision: 3, ..Range::new(KeyRange::key(key)) });
    let history = Command::PurgedHistory { key: b"a/0/1"[..].into(), through: u64::MAX };
    assert_eq!(recorder.commands(0, [early("a/0/2"), early("a/1/7"), history, Command::Zones]).len(), 3);
    recorder.query(0, Query::Events(Cursor::start_of(3)));
    recorder
}

fn limits_of_purges() -> Recorder {
    let mut recorder = founded(Sizes::STANDARD);
    propose(&mut recorder, Action::Put(Put::new("shared/rules/fee", "5")));
    assert_eq!(purge(&mut recorder, 1, "shared/", None), []);
    assert_eq!(purge(&mut recorder, 1, "a/", None), []);
    assert!(purge(&mut recorder, 0, "shared/", None)[0].joint_write.is_some());
    for number in 0..5 {
        let key = format!("b/{number}{}", "x".repeat(4000));
        recorder.commands(1, ["old", "new"].map(|value| Put::new(&key, value).into()));
        assert_eq!(purge(&mut recorder, 1, &key, None).is_empty(), number == 4);
    }
    assert_eq!(purge(&mut recorder, 1, "b/", None)[0].versions, 1);
    recorder
}

/// The batches follow each other so fast that time repays little.
fn spare_room() -> Recorder {
    let mut recorder = open();
    for (has_rival, expected) in [(false, 2), (true, 1)] {
        recorder.time += 10 * SECOND;
        let mut accepted = 0;
        for _ in 0..8 {
            recorder.time += 1000;
            accepted += recorder.commands(0, [leased_puts(0..8000, 0)]).len();
            if has_rival {
                recorder.commands(1, [Put::new("cheap", "").into()]);
            }
        }
        assert_eq!(accepted, expected);
    }
    // The competition ends.
    for pause in [SECOND / 2 - 1, 1, 1] {
        recorder.commands(1, [leased_puts(0..8000, 0)]);
        recorder.time += pause;
    }
    // Debtors share the room that cheap commands leave.
    for cheap_puts in [0, 700, 2000] {
        recorder.commands(2, [leased_puts(0..3000, 0)]);
        recorder.commands(3, [leased_puts(0..1500, 0)]);
        recorder.commands(4, (0..=cheap_puts).map(|number| Put::new(format!("cheap/{number}"), "").into()));
        recorder.time += SECOND / 10;
    }
    recorder
}

/// One client, as a gateway is, runs commands of three sizes with and without reports that its callers compete.
fn reported_competition() -> Recorder {
    let mut recorder = open();
    for (puts, is_reported, expected) in [(3000, false, 5), (3000, true, 2), (1400, true, 8), (8000, true, 1)] {
        recorder.time += 10 * SECOND;
        let mut accepted = 0;
        for _ in 0..8 {
            recorder.time += 1000;
            accepted += recorder.commands(0, [leased_puts(0..puts, 0)]).len();
            if is_reported {
                assert_eq!(recorder.commands(0, [Command::Compete]), [ResponseBody::Done]);
            }
        }
        assert_eq!(accepted, expected, "{puts} puts");
    }
    recorder
}

/// Several clients write and delete ranges of different sizes in turn.
fn competing_deletions() -> Recorder {
    let mut recorder = open();
    for round in 0..12 {
        for client in 0..4_u8 {
            recorder.time += if round == 8 { SECOND } else { 1000 };
            let keys = 0..(u32::from(client) + 1) * 700;
            let everything = Command::Action(delete(KeyRange::prefix([0])));
            recorder.commands(client, [leased_puts(keys, 0), everything]);
        }
    }
    recorder
}

/// Large leases expire while one client writes, and a read-only client then reports competition.
fn expiry_beside_a_writer() -> Recorder {
    let mut recorder = open();
    for id in 1..=4 {
        recorder.time += SECOND;
        let first = u32::try_from(id).unwrap() * 5000;
        let grant = Command::Grant { id, ttl: 20 - id, sent: 0 };
        assert_eq!(recorder.commands(0, [grant, leased_puts(first..first + 5000, id)]).len(), 2);
    }
    recorder.time += 16 * SECOND;
    for _ in 0..8 {
        recorder.time += SECOND / 20;
        recorder.report_clocks();
        recorder.commands(0, [Put::new("small", "").into(), Command::Leases]);
    }
    operate(&mut recorder, MembershipOperation::Add { client: entry(30), role: ClientRole::Read }.encode());
    assert_eq!(recorder.commands(30, [Command::Compete]), [ResponseBody::Done]);
    recorder
}

#[test]
fn version_6_gives_the_results_and_state_roots_of_its_release() {
    let mut recording = Recording::default();
    recording.add("standard chunks", without_accounts(6, Sizes::STANDARD, 1));
    recording.add("tiny chunks", without_accounts(6, Sizes::TINY, 2));
    recording.add("bulk writes", bulk_writes(6));
    recording.add("accounts", with_accounts(6));
    recording.add("from version 1", migrated(&[6]));
    recording.add("from version 5", migrated(&[5, 6]));
    recording.add("imports", limits::imports(6));
    recording.add("sizes and work", limits::sizes_and_work(6));
    recording.add("users and joint writes", limits::users_and_joint_writes(6));
    recording.add("register and suspension", register_and_suspension(6));
    recording.add("sealed ranges", sealed_ranges(6));
    recording.add("withdrawn approvals", withdrawn_approvals());
    recording.add("operators and readers", operators_and_readers());
    recording.add("joint writes and organisations", joint_writes_and_organisations());
    recording.add("organisations without accounts", organisations_without_accounts());
    recording.add("resealing", resealing());
    recording.add("purges of standard chunks", purges(Sizes::STANDARD));
    recording.add("purges of tiny chunks", purges(Sizes::TINY));
    recording.add("limits of purges", limits_of_purges());
    recording.add("spare room", spare_room());
    recording.add("reported competition", reported_competition());
    recording.add("competing deletions", competing_deletions());
    recording.add("expiry beside a writer", expiry_beside_a_writer());
    recording.assert_equals(RELEASED);
}
