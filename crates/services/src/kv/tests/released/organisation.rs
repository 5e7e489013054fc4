//! A change of an organisation edits the policy together with the configuration. Released protocol versions refuse it.

use super::recorder::{OPERATOR, Recorder, entry, genesis};
use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_message::{
    Address, Amendment, ClientRole, ClusterOperation, FAST_PATH_PROTOCOL, JoiningReplica, MembershipError, MembershipOperation,
    ORGANISATIONS_PROTOCOL, OrganisationChange, PolicyRefusal, ReplicaEntry, ReplicaId, codec,
};

const QUOTA: u64 = 1 << 30;

/// The accounts a, b and c have the clients 0 to 2, and guard `shared/log/` together.
fn consortium(protocol: u16) -> Recorder {
    let mut genesis = genesis(NEWEST_STORE_VERSION, QUOTA);
    genesis.set_protocol_version(protocol);
    Founders::add_to(&mut genesis, &["a", "b", "c"]);
    let mut recorder = Recorder::new(genesis, Sizes::STANDARD);
    recorder.policy_revision = recorder.executor.revisions().policy;
    recorder.edit_policy(&[PolicyEdit::AppendOnly(guard(&["a", "b", "c"]))]);
    recorder
}

fn guard(accounts: &[&str]) -> Guard {
    let accounts = accounts.iter().map(|name| (*name).to_owned()).collect();
    Guard { keys: Interval::prefix("shared/log/"), accounts, threshold: 2 }
}

fn policy(recorder: &mut Recorder) -> Policy {
    let [ResponseBody::Policy(report)] = &recorder.commands(1, [Command::Policy])[..] else { panic!("no policy") };
    report.policy.clone()
}

/// Expels a, and adds an operator. With a `newcomer`, the account d gets that client and takes the place of a.
fn amendment(recorder: &mut Recorder, newcomer: Option<u8>) -> Amendment {
    let policy = policy(recorder);
    let peers = ["a", "b", "c"].map(|name| policy.account(name).unwrap());
    let mut edits = policy.expulsion_edits(&peers[..1], &[entry(0).signing_key]);
    if let Some(number) = newcomer {
        let past = &PolicyPast::replay(policy.clone(), &[], &policy);
        let admission =
            Admission { name: "d", client: entry(number), peers: &peers, replaced: &peers[..1], quota_bytes: QUOTA, past };
        edits.extend(policy.admission_edits(&admission).unwrap());
    }
    Amendment::Organisation(Box::new(OrganisationChange {
        add_operators: vec![entry(11)],
        threshold: 1,
        policy_revision: policy.revision,
        policy_edits: codec::encode(&edits),
        ..OrganisationChange::default()
    }))
}

fn is_authorised(recorder: &Recorder, number: u8) -> bool {
    recorder.executor.authorised().contains_key(&entry(number).signing_key)
}

#[test]
fn r22_a_newcomer_gets_the_limits_shared_ranges_and_guards_of_the_organisation_that_it_replaces() {
    let mut recorder = consortium(ORGANISATIONS_PROTOCOL);
    let before = policy(&mut recorder);
    let amendment = amendment(&mut recorder, Some(50));
    let digest = recorder.executor.configuration().propose(amendment.clone()).digest();
    recorder.amend(amendment);
    assert_eq!([0, 11, 50].map(|number| is_authorised(&recorder, number)), [false, true, true]);

    let after = policy(&mut recorder);
    assert_eq!(after.account("a"), Some(&Account { name: "a".to_owned(), ..Account::default() }));
    let ranges = KeySet::from_iter(["d/", "shared/"].map(Interval::prefix));
    let expected = Account {
        name: "d".to_owned(),
        keys: vec![AccountKey { client: entry(50).signing_key, user: None }],
        read: ranges.clone(),
        write: ranges,
        ..before.account("a").unwrap().clone()
    };
    assert_eq!(after.account("d"), Some(&expected));
    assert_eq!(after.guards, [guard(&["d", "b", "c"])]);

    let bodies = recorder.commands(1, [Command::Register(RegisterQuery::new(RegisterScope::Cluster))]);
    let [ResponseBody::Register(page)] = &bodies[..] else { panic!("{bodies:?}") };
    let actions: Vec<&ApprovedAction> = page.entries.iter().map(|entry| &entry.action).collect();
    let [.., ApprovedAction::Policy(edits), ApprovedAction::Configuration(record)] = actions[..] else { panic!("{actions:?}") };
    assert_eq!((edits.digest, record.change.digest()), (digest, digest));
    assert_eq!(edits.approvers, [entry(OPERATOR).signing_key]);
}

#[test]
fn r22_an_expelled_organisation_leaves_its_guards_which_keep_their_threshold() {
    let mut recorder = consortium(ORGANISATIONS_PROTOCOL);
    let amendment = amendment(&mut recorder, None);
    recorder.amend(amendment);
    let after = policy(&mut recorder);
    assert_eq!(after.guards, [guard(&["b", "c"])]);
    assert_eq!(after.expulsion_edits(&[after.account("a").unwrap()], &[]), []);
}

#[test]
fn r22_a_refused_change_of_an_organisation_leaves_the_policy_and_the_epoch_as_they_are() {
    let assert_unchanged = |recorder: &mut Recorder, amendment: Amendment| {
        let before = policy(recorder);
        let result = recorder.submit_change(amendment);
        assert_eq!(recorder.executor.end_of_epoch(), None);
        assert_eq!(policy(recorder), before);
        assert!(is_authorised(recorder, 0));
        ClusterOperation::decode_refusal(&result)
    };

    // The newcomer's client has the keys of its operator.
    let mut recorder = consortium(ORGANISATIONS_PROTOCOL);
    let clashing = amendment(&mut recorder, Some(11));
    let refusal = PolicyRefusal::Client(MembershipError::KeyInUse(entry(11).signing_key.0));
    assert_eq!(assert_unchanged(&mut recorder, clashing), Some(refusal));

    // The organisation has got another client since the proposal was written.
    let mut recorder = consortium(ORGANISATIONS_PROTOCOL);
    let stale = amendment(&mut recorder, None);
    recorder.edit_policy(&[PolicyEdit::Account("a".to_owned(), AccountEdit::AddKey { keys: entry(51), user: None })]);
    assert_eq!(assert_unchanged(&mut recorder, stale), None);

    let mut recorder = consortium(FAST_PATH_PROTOCOL);
    let early = amendment(&mut recorder, None);
    assert_eq!(assert_unchanged(&mut recorder, early), None);
}

#[test]
fn r25_a_replica_reports_its_clock_although_the_expelled_operator_had_made_its_key_a_client() {
    let mut genesis = genesis(NEWEST_STORE_VERSION, QUOTA);
    genesis.set_protocol_version(ORGANISATIONS_PROTOCOL);
    let mut recorder = Recorder::new(genesis, Sizes::STANDARD);
    let newcomer = entry(30);
    recorder.run(OPERATOR, &[MembershipOperation::Add { client: newcomer.clone(), role: ClientRole::Write }.encode()]);
    assert!(is_authorised(&recorder, 30));

    let keys = ReplicaEntry { signing_key: newcomer.signing_key.0, transport_key: newcomer.transport_key };
    recorder.amend(Amendment::Organisation(Box::new(OrganisationChange {
        leaving_replica: Some(ReplicaId(3)),
        joining_replica: Some(JoiningReplica { keys, address: Address::Configured(ReplicaId(3)) }),
        add_operators: vec![entry(11)],
        remove_operators: vec![entry(OPERATOR).signing_key],
        threshold: 1,
        ..OrganisationChange::default()
    })));
    let report = recorder.executor.clock_report(newcomer.signing_key, recorder.time);
    let timestamp = report.timestamp;
    recorder.execute(30, report);
    assert_eq!(recorder.executor.last_clock_report(newcomer.signing_key), Some(timestamp));
    assert!(!is_authorised(&recorder, 30));
}
