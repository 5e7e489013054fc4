//! Tests what a plan takes from an organisation, and gives to one.

#![allow(clippy::arithmetic_side_effects)]

use super::*;
use crate::ceremony::{CardError, PublicKeys};
use crate::changes::explain::organisation::{client_warnings, exposed_secrets, follow_ups};
use crate::changes::explain::policy_text::newcomer_edit_text;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_crypto::SecretKey;
use pbft_message::{CLIENT_CHANGES_PROTOCOL, ClientRole, ClientStatus, Genesis, ORGANISATIONS_PROTOCOL, ServiceSettings};
use pbft_samples::first_genesis;
use pbft_services::kv::{Founders, Interval, NEWEST_STORE_VERSION, Right, SealedRange, SecretId, Transition};
use std::assert_matches;
use std::sync::Arc;

/// The first four have every role. Then come a founder without a replica, and a newcomer.
const NAMES: [&str; 6] = ["alpha", "beta", "gamma", "delta", "shop", "epsilon"];
const SHOP: usize = 4;
const EPSILON: usize = 5;

fn secret(organisation: usize, role: Role) -> SecretKey {
    SecretKey::from_seed(&[(1 + organisation * 3 + role as usize) as u8; 32])
}

fn keys(organisation: usize, role: Role) -> PublicKeys {
    let transport_key = secret(organisation + 20, role).public();
    PublicKeys { signing_key: secret(organisation, role).public(), transport_key }
}

fn id(organisation: usize, role: Role) -> ClientId {
    ClientId(keys(organisation, role).signing_key)
}

fn card(name: &str, organisation: usize) -> Card {
    let all = Role::ALL.map(|role| (role, keys(organisation, role))).into();
    let addresses = [Some("127.0.0.1:7100".to_owned()), None];
    Card::new::<CardError>(name.to_owned(), addresses, all, |role, digest| Ok(secret(organisation, role).sign(digest))).unwrap()
}

struct Cluster {
    chain: Chain,
    policy: Option<Policy>,
    /// The edits of each change that has led to the policy.
    changes: Vec<Vec<PolicyEdit>>,
}

impl Cluster {
    fn new() -> Self {
        let mut genesis = first_genesis("test", (0..SHOP).map(|index| keys(index, Role::Replica).into()).collect());
        genesis.operators = (0..EPSILON).map(|index| keys(index, Role::Operator).into()).collect();
        genesis.clients = (0..EPSILON).map(|index| keys(index, Role::Client).into()).collect();
        genesis.set_service_settings(ServiceSettings { version: NEWEST_STORE_VERSION, quota_bytes: 6 << 20 });
        genesis.set_protocol_version(ORGANISATIONS_PROTOCOL);
        Founders::add_to(&mut genesis, &NAMES[..EPSILON]);
        Self { policy: Some(Policy::first(&genesis).unwrap()), chain: Chain::new(Arc::new(genesis)), changes: Vec::new() }
    }

    fn change(&mut self, edits: &[PolicyEdit]) {
        self.policy = Some(self.edited(edits));
        self.changes.push(edits.to_vec());
    }

    /// Epsilon's account after its admission, and the warnings that come with it.
    fn admit_epsilon(&self) -> Result<(Account, Vec<String>), Error> {
        let edits = edits(&self.plan(None, Some(card("epsilon", EPSILON)))?);
        let after = self.edited(&edits);
        let warnings = follow_ups(&Transition { before: self.policy.as_ref().unwrap(), after: &after, edits: &edits });
        Ok((after.account("epsilon").unwrap().clone(), warnings))
    }

    fn edited(&self, edits: &[PolicyEdit]) -> Policy {
        self.policy.as_ref().unwrap().edited(edits, 6 << 20, usize::MAX).unwrap()
    }

    fn plan(&self, leaver: Option<Leaver>, newcomer: Option<Card>) -> Result<OrganisationChange, Error> {
        let mut names = Vec::new();
        for (index, name) in NAMES.iter().enumerate() {
            names.extend(Role::ALL.map(|role| (keys(index, role).signing_key, (*name).to_owned())));
        }
        let names = Names::from_iter(names);
        let authorised: Vec<ClientId> = (0..EPSILON).map(|index| id(index, Role::Client)).collect();
        let first = Policy::first(self.chain.head().genesis()).unwrap();
        let past = self.policy.as_ref().map(|policy| PolicyPast::replay(first, &self.changes, policy)).unwrap_or_default();
        let planner =
            Planner { chain: &self.chain, names: &names, policy: self.policy.as_ref(), past: &past, authorised: &authorised };
        let intent = planner.plan(&OrganisationRequest { leaver, newcomer, ..OrganisationRequest::default() })?;
        let Intent::Make(amendment) = intent else { panic!("{intent:?}") };

        let change = self.chain.head().propose(amendment.clone());
        self.chain.head().apply(&change).unwrap();
        let proposal = Proposal::new(Subject::Change(change), &self.chain);
        assert_eq!(Proposal::parse(&proposal.text().unwrap()).unwrap(), proposal);
        Ok(amendment.organisation().unwrap().clone())
    }
}

fn leaver(name: &str) -> Leaver {
    Leaver { name: name.to_owned(), ..Leaver::default() }
}

fn edits(change: &OrganisationChange) -> Vec<PolicyEdit> {
    codec::decode(&change.policy_edits).unwrap()
}

fn edit(name: &str, edit: AccountEdit) -> PolicyEdit {
    PolicyEdit::Account(name.to_owned(), edit)
}

#[test]
fn r22_an_expulsion_finds_every_account_and_gateway_of_an_organisation_without_a_replica() {
    let mut cluster = Cluster::new();
    let add = |organisation| AccountEdit::AddKey { keys: keys(organisation, Role::Client).into(), user: None };
    cluster.policy = Some(cluster.edited(&[edit("shop", add(10)), edit("till", AccountEdit::Create), edit("till", add(11))]));
    let change = cluster.plan(Some(Leaver { accounts: vec!["till".to_owned()], ..leaver("shop") }), None).unwrap();
    assert_eq!((change.leaving_replica, change.threshold), (None, 3));
    assert_eq!(change.remove_operators, [id(SHOP, Role::Operator)]);
    let revoke = |organisation| AccountEdit::RevokeKey(id(organisation, Role::Client));
    let expected = [
        edit("shop", revoke(SHOP)),
        edit("shop", revoke(10)),
        edit("shop", AccountEdit::RevokeAll),
        edit("shop", AccountEdit::Quota(0)),
        edit("shop", AccountEdit::Leases(0)),
        edit("till", revoke(11)),
    ];
    assert_eq!(edits(&change), expected);
}

#[test]
fn r22_an_admission_keeps_the_ratio_of_signatures_and_gives_an_equal_share() {
    let cluster = Cluster::new();
    let change = cluster.plan(None, Some(card("epsilon", EPSILON))).unwrap();
    assert_eq!(change.joining_replica.as_ref().unwrap().keys, keys(EPSILON, Role::Replica).into());
    assert_eq!((change.add_operators.len(), change.threshold), (1, 4));
    let after = cluster.edited(&edits(&change));
    let account = after.account("epsilon").unwrap();
    assert_eq!(account.quota_bytes, 1 << 20);
    assert_eq!(account.write.intervals(), ["epsilon/", "shared/"].map(Interval::prefix));
}

#[test]
fn r22_a_newcomers_name_opens_no_range_that_another_account_holds_or_has_held() {
    let grant = |name, right, prefix| edit(name, AccountEdit::Grant(right, Interval::prefix(prefix)));
    let join = edit("epsilon", AccountEdit::AddKey { keys: keys(10, Role::Client).into(), user: None });
    let leave = edit("epsilon", AccountEdit::RevokeKey(id(10, Role::Client)));
    let histories = [
        vec![vec![grant("alpha", Right::Write, "epsilon/")]],
        vec![vec![grant("alpha", Right::Write, "epsilon/salaries/")]],
        vec![vec![grant("alpha", Right::Write, "e")]],
        vec![vec![grant("alpha", Right::Read, "epsilon/")]],
        vec![vec![grant("default", Right::Write, "")], vec![edit("default", AccountEdit::RevokeAll)]],
        vec![
            vec![grant("alpha", Right::Write, "epsilon/")],
            vec![edit("alpha", AccountEdit::Revoke(Right::Write, Interval::prefix("e")))],
        ],
        vec![
            vec![edit("epsilon", AccountEdit::Create), join, grant("epsilon", Right::Write, "epsilon/")],
            vec![leave, edit("epsilon", AccountEdit::RevokeAll)],
        ],
    ];
    for history in histories {
        let mut cluster = Cluster::new();
        history.iter().for_each(|edits| cluster.change(edits));
        let (account, warnings) = cluster.admit_epsilon().unwrap();
        assert_eq!(account.write.intervals(), [Interval::prefix("shared/")], "{history:?}");
        assert_eq!(account.read, account.write);
        assert!(warnings[0].ends_with("pbft account grant epsilon --read-write epsilon/ --post"), "{warnings:?}");
    }
}

#[test]
fn r22_a_newcomer_gets_its_range_beside_an_auditor_but_not_if_earlier_changes_are_unknown() {
    let mut cluster = Cluster::new();
    cluster.change(&[edit("audit", AccountEdit::Create), edit("audit", AccountEdit::Grant(Right::Read, Interval::prefix("")))]);
    let (account, warnings) = cluster.admit_epsilon().unwrap();
    assert_eq!((account.write.intervals(), warnings.len()), (&["epsilon/", "shared/"].map(Interval::prefix)[..], 0));

    // The register lacks the changes from before store version 5, and the edits of a very large one.
    for changes in [vec![], vec![vec![]]] {
        cluster.changes = changes;
        assert_eq!(cluster.admit_epsilon().unwrap().0.write.intervals(), [Interval::prefix("shared/")]);
    }
}

#[test]
fn r22_a_newcomer_gets_a_prepared_account_but_not_one_whose_clients_have_left() {
    let mut cluster = Cluster::new();
    cluster.change(&[
        edit("epsilon", AccountEdit::Create),
        edit("epsilon", AccountEdit::Grant(Right::Read, Interval::prefix("alpha/"))),
    ]);
    assert_eq!(cluster.admit_epsilon().unwrap().0.read.intervals(), [Interval::prefix("alpha/")]);
    let joining = &edits(&cluster.plan(None, Some(card("epsilon", EPSILON))).unwrap())[0];
    let text = newcomer_edit_text(joining, cluster.policy.as_ref().unwrap());
    assert!(text.ends_with(r#"That account may read the keys that begin with "alpha/"."#), "{text}");

    cluster.change(&[edit("epsilon", AccountEdit::AddKey { keys: keys(10, Role::Client).into(), user: None })]);
    cluster.change(&[edit("epsilon", AccountEdit::RevokeKey(id(10, Role::Client)))]);
    assert_matches!(cluster.admit_epsilon(), Err(Error::BadEdits(error)) if error.to_string().contains("from an earlier holder"));
}

#[test]
fn r22_a_cluster_without_accounts_stays_without_a_policy() {
    let cluster = Cluster { policy: None, ..Cluster::new() };
    let change = cluster.plan(Some(leaver("beta")), Some(card("epsilon", EPSILON))).unwrap();
    assert_eq!((change.leaving_replica, change.threshold), (Some(ReplicaId(1)), 3));
    assert_eq!(change.revoke_clients, [id(1, Role::Client)]);
    assert_eq!(change.add_clients, [ClientEntry::from(keys(EPSILON, Role::Client))]);
    assert!(change.policy_edits.is_empty());
}

#[test]
fn r22_a_request_that_names_the_wrong_thing_is_refused() {
    let cluster = Cluster::new();
    let expel = |leaver| cluster.plan(Some(leaver), None);
    assert!(matches!(expel(leaver("alpha")), Err(Error::ReplicaNeeded(_))));
    assert_eq!(expel(Leaver { keeps_replica: true, ..leaver("alpha") }).unwrap().leaving_replica, None);
    assert!(matches!(expel(leaver("omega")), Err(Error::UnknownOrganisation(_))));
    assert!(matches!(expel(leaver("epsilon")), Err(Error::NothingToChange(_))));
    assert!(matches!(expel(Leaver { accounts: vec!["default".to_owned()], ..leaver("shop") }), Err(Error::UnknownAccount(_))));
    let stranger = Leaver { clients: vec![id(12, Role::Client)], ..leaver("shop") };
    assert!(matches!(expel(stranger), Err(Error::Refused(ChangeError::UnknownClient(_)))));
    assert!(matches!(cluster.plan(None, Some(card("beta", EPSILON))), Err(Error::CardNotAdopted(_))));
    assert!(matches!(cluster.plan(Some(leaver("beta")), Some(card("beta", 1))), Err(Error::ReplacesItself(_))));
}

#[test]
fn r38_an_expulsion_names_each_range_whose_secret_the_organisation_may_hold() {
    let mut cluster = Cluster::new();
    let seal = |prefix: &str, secret: u8, contact: &str| {
        PolicyEdit::Seal(SealedRange {
            keys: Interval::prefix(prefix),
            secret: SecretId([secret; 16]),
            contact: contact.to_owned(),
        })
    };
    let seals = [seal("alpha/", 1, "alpha"), seal("beta/", 2, "shop"), seal("gamma/", 3, "gamma"), seal("shared/", 3, "gamma")];
    let before = cluster.edited(&seals);
    cluster.policy = Some(before.clone());
    let edits = edits(&cluster.plan(Some(leaver("shop")), None).unwrap());
    let warnings = follow_ups(&Transition { before: &before, after: &cluster.edited(&edits), edits: &edits });
    let named: Vec<&str> = warnings.iter().map(|warning| warning.split('"').nth(1).unwrap()).collect();
    assert_eq!(named, ["beta/", "gamma/", "shared/"]);

    let exposed = |changes: &[Vec<PolicyEdit>]| exposed_secrets(Cluster::new().policy.unwrap(), changes);
    assert_eq!(exposed(&[seals.to_vec(), edits.clone()]), [2, 3, 3].map(|secret| SecretId([secret; 16])));
    assert!(exposed(&[edits, seals.to_vec()]).is_empty());
}

#[test]
fn r22_approvers_see_each_client_that_an_expulsion_leaves_without_an_owner_or_displaces() {
    let cluster = Cluster { policy: None, ..Cluster::new() };
    let request = Leaver { clients: vec![id(SHOP, Role::Client)], ..leaver("beta") };
    let change = cluster.plan(Some(request), Some(card("epsilon", EPSILON))).unwrap();
    let amendment = Amendment::Organisation(Box::new(change));
    let names = Names::from_iter([(id(0, Role::Client).0, "alpha".to_owned())]);
    let client = |number, transport_key| (id(number, Role::Client), ClientStatus::Client { transport_key, role: ClientRole::Read });
    let mut table = Vec::from([0, 1, SHOP, 10].map(|number| client(number, keys(number, Role::Client).transport_key)));
    table.push(client(11, keys(EPSILON, Role::Replica).transport_key));
    table.extend([12, EPSILON].map(|number| (id(number, Role::Client), ClientStatus::Revoked)));

    let warnings = client_warnings(&amendment, Some(&table), &cluster.chain, &names);
    let named = |warning: &String| (0..13).filter(|number| warning.contains(&id(*number, Role::Client).to_string())).collect();
    assert_eq!(warnings.iter().map(named).collect::<Vec<Vec<usize>>>(), [[10], [11], [EPSILON]]);
    assert!(client_warnings(&amendment, Some(&table[..3]), &cluster.chain, &names).is_empty());
    assert!(client_warnings(&amendment, None, &cluster.chain, &names)[0].contains("could not be listed"));
}

#[test]
fn r22_a_replacement_sets_the_keys_of_a_new_client_that_is_authorised_already() {
    let cluster = Cluster { policy: None, ..Cluster::new() };
    let request = Leaver { keeps_replica: true, ..leaver("beta") };
    let change = cluster.plan(Some(request), Some(card("gamma", 2))).unwrap();
    assert_eq!(change.add_clients, [ClientEntry::from(keys(2, Role::Client))]);
}

#[test]
fn r22_an_expulsion_names_the_clients_that_one_operator_may_have_rekeyed() {
    let cluster = Cluster { policy: None, ..Cluster::new() };
    let change = cluster.plan(Some(Leaver { keeps_replica: true, ..leaver("beta") }), None).unwrap();
    let amendment = Amendment::Organisation(Box::new(change));
    let names = Names::from_iter([(id(0, Role::Client).0, "alpha".to_owned())]);
    let transport_key = keys(10, Role::Client).transport_key;
    let table = [(id(0, Role::Client), ClientStatus::Client { transport_key, role: ClientRole::Write })];
    let warnings = client_warnings(&amendment, Some(&table), &cluster.chain, &names);
    assert_matches!(&warnings[..], [only] if only.contains("a new transport key") && only.ends_with(&table[0].0.to_string()));

    let mut genesis = Genesis::clone(cluster.chain.head().genesis());
    genesis.set_protocol_version(CLIENT_CHANGES_PROTOCOL);
    assert_eq!(client_warnings(&amendment, Some(&table), &Chain::new(Arc::new(genesis)), &names), [""; 0]);
}
