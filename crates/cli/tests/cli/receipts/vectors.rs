//! The test vectors of docs/reference/receipt-format.md, on which `pbft` and deploy/verify_receipt.py must agree.

use super::{python_verifier, repository_file};
use crate::harness::{Shell, assert_contains, path, pbft};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{
    Address, Amendment, Approval, Blobs, Chain, Checkpoint, CheckpointState, ClientEntry, ClientId, Configuration, Epoch, Genesis,
    HandOff, JoiningReplica, ORGANISATIONS_PROTOCOL, OrganisationChange, Parameters, Receipt, ReplicaEntry, ReplicaId, Request,
    SequenceNumber, SignedChange, Signer, StableCertificate, Timestamp, View, codec, sign_request,
};
use pbft_os::hand_offs;
use pbft_samples::first_genesis;
use pbft_services::kv::{Entry, KvResult, Operation, StepResult};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

const CLIENT: u8 = 30;
const STRANGER: u8 = 40;

fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

fn replica(number: u8) -> ReplicaEntry {
    ReplicaEntry { signing_key: key(number).public(), transport_key: key(number + 100).public() }
}

fn client(number: u8) -> ClientEntry {
    ClientEntry { signing_key: ClientId(key(number).public()), transport_key: key(number + 100).public() }
}

fn secret_of(public: pbft_crypto::PublicKey) -> SecretKey {
    (0..STRANGER).map(key).find(|key| key.public() == public).unwrap()
}

fn genesis() -> Genesis {
    let mut genesis = first_genesis("receipt vectors", (0..4).map(replica).collect());
    genesis.operators = (20..23).map(client).collect();
    genesis.clients = vec![client(CLIENT)];
    genesis
}

/// A cluster whose secret keys are all known, in one epoch.
#[derive(Clone)]
struct Cluster {
    configuration: Arc<Configuration>,
    hand_offs: Vec<HandOff>,
}

impl Cluster {
    fn new(genesis: Genesis) -> Self {
        Self { configuration: Arc::new(Configuration::of_genesis(Arc::new(genesis))), hand_offs: Vec::new() }
    }

    fn signer(&self, id: u32) -> Signer {
        let public = self.configuration.amended().replicas[id as usize].signing_key;
        Signer::new(ReplicaId(id), *self.configuration.domain(), secret_of(public))
    }

    fn certificate(&self, state: &CheckpointState, voters: impl IntoIterator<Item = u32>) -> StableCertificate {
        let (sequence, digest) = (state.sequence, state.digest());
        let vote = |id| (ReplicaId(id), self.signer(id).sign(Checkpoint { sequence, digest, replica: ReplicaId(id) }).signature());
        StableCertificate { sequence, digest, checkpoints: voters.into_iter().map(vote).collect() }
    }

    fn hand_off(&self, change: pbft_message::Change) -> HandOff {
        let members = self.configuration.amended();
        let operators = members.operators.iter().take(self.configuration.threshold() as usize);
        let keys = Vec::from_iter(operators.map(|operator| secret_of(operator.signing_key.0)));
        let first_view = View(self.configuration.epoch().0 + 1);
        let state = CheckpointState {
            sequence: SequenceNumber(64 * first_view.0),
            epoch: self.configuration.epoch(),
            configuration: HandOff::configuration_digest(&change, first_view),
            service_root: Digest::of("service", &[]),
            clients_root: Digest::of("clients", &[]),
            time: 1_800_000_000_000_000,
        };
        let certificate = self.certificate(&state, 0..members.quorum() as u32);
        HandOff { change: SignedChange::new(change, &keys), first_view, state, certificate }
    }

    fn amended(&self, amendment: Amendment) -> Self {
        let hand_off = self.hand_off(self.configuration.propose(amendment));
        let configuration = Arc::new(self.configuration.apply_signed(&hand_off.change).unwrap());
        Self { configuration, hand_offs: [self.hand_offs.clone(), vec![hand_off]].concat() }
    }

    /// A receipt with the signatures of the last f + 1 replicas.
    fn receipt(&self, operation: &Operation, result: StepResult) -> Receipt {
        let first = Configuration::of_genesis(self.configuration.genesis().clone());
        let operations = Blobs::new(&[operation.encode()]);
        let request = Request { client: client(CLIENT).signing_key, timestamp: Timestamp(1_800_000_000_000_001), operations };
        let receipt = Receipt {
            cluster: first.domain().cluster,
            epoch: self.configuration.epoch(),
            request: sign_request(request, first.domain(), &key(CLIENT)),
            sequence: SequenceNumber(1000),
            results: Blobs::new(&[KvResult::Step(result).encode()]),
            signatures: Vec::new(),
            hand_offs: self.hand_offs.clone(),
        };
        let members = self.configuration.amended();
        self.attested(receipt, (members.replica_count() - members.weak_quorum()) as u32..members.replica_count() as u32)
    }

    fn put(&self) -> Receipt {
        self.receipt(&Operation::put("colour", "blue"), StepResult::Put { revision: 7, previous: Some(3) })
    }

    fn attested(&self, receipt: Receipt, signers: impl IntoIterator<Item = u32>) -> Receipt {
        let attest = |id| (ReplicaId(id), self.signer(id).sign(receipt.attestation(ReplicaId(id))).signature());
        Receipt { signatures: signers.into_iter().map(attest).collect(), ..receipt.clone() }
    }
}

fn announced() -> Address {
    Address::Announced { replicas: "replica.example:7000".to_owned(), clients: "[2001:db8::1]:7001".to_owned() }
}

/// Every kind of amendment and of address. The cluster grows to seven replicas, so that f changes too.
fn amendments() -> Vec<Amendment> {
    let mut amendments = vec![
        Amendment::Quota { bytes: 1 << 32 },
        Amendment::Versions { protocol: 2, service: 4 },
        Amendment::Parameters(Parameters { max_clients: 50, ..Parameters::default() }),
        Amendment::Operators { add: vec![client(23), client(24)], remove: vec![client(20).signing_key], threshold: 3 },
        Amendment::ReplaceReplica { replica: ReplicaId(3), keys: replica(4), address: None },
        Amendment::ReplaceReplica { replica: ReplicaId(2), keys: replica(5), address: Some(Address::Configured(ReplicaId(2))) },
        Amendment::ReplaceReplica { replica: ReplicaId(1), keys: replica(6), address: Some(announced()) },
    ];
    amendments.extend((7..11).map(|number| Amendment::AddReplica { keys: replica(number), address: announced() }));
    amendments.push(Amendment::RemoveReplica { replica: ReplicaId(0) });
    amendments
}

fn changed(mut receipt: Receipt, change: impl FnOnce(&mut Receipt)) -> Receipt {
    change(&mut receipt);
    receipt
}

fn valid_receipts(first: &Cluster, last: &Cluster) -> Vec<(&'static str, Receipt)> {
    let entry =
        Entry { key: b"colour"[..].into(), value: b"blue"[..].into(), create_revision: 3, mod_revision: 7, version: 2, lease: 0 };
    vec![
        ("put", first.put()),
        ("get", first.receipt(&Operation::get("colour"), StepResult::Get { revision: 9, entry: Some(entry) })),
        ("missing-key", first.receipt(&Operation::get("shape"), StepResult::Get { revision: 9, entry: None })),
        ("other-operation", first.receipt(&Operation::delete("colour"), StepResult::Delete { revision: 10, deleted: 1 })),
        ("all-signers-in-any-order", first.attested(first.put(), [3, 0, 2, 1])),
        ("every-amendment", last.put()),
    ]
}

fn forged_attestations(first: &Cluster, last: &Cluster) -> Vec<(&'static str, Receipt)> {
    let other_request = first.receipt(&Operation::put("colour", "red"), StepResult::Put { revision: 7, previous: Some(3) });
    let unsigned_request = sign_request((*first.put().request).clone(), first.configuration.domain(), &key(STRANGER));
    let next = first.amended(Amendment::Quota { bytes: 1 << 32 });
    let mut another = genesis();
    another.name = "another".into();
    vec![
        ("result", changed(first.put(), |receipt| receipt.results = Blobs::new(&[b"red"]))),
        ("request", changed(first.put(), |receipt| receipt.request = other_request.request)),
        ("client-signature", changed(first.put(), |receipt| receipt.request = unsigned_request)),
        ("sequence-number", changed(first.put(), |receipt| receipt.sequence = SequenceNumber(1001))),
        ("one-signer", first.attested(first.put(), [1])),
        ("repeated-signer", first.attested(first.put(), [1, 1])),
        ("unknown-signer", changed(first.put(), |receipt| receipt.signatures[1].0 = ReplicaId(4))),
        ("other-cluster", Cluster::new(another).put()),
        ("too-few-signers-after-growth", last.attested(last.put(), [0, 1])),
        ("signed-in-an-earlier-epoch", first.attested(next.put(), [0, 1])),
        ("missing-hand-off", changed(next.put(), |receipt| receipt.hand_offs.clear())),
        ("surplus-hand-off", changed(first.put(), |receipt| receipt.hand_offs.clone_from(&next.hand_offs))),
    ]
}

/// Receipts of epoch 1 with true attestations, whose hand-off has one flaw.
fn forged_hand_offs(first: &Cluster) -> Vec<(&'static str, Receipt)> {
    let quota = Amendment::Quota { bytes: 1 << 32 };
    let next = first.amended(quota.clone());
    let flawed = |flaw: &dyn Fn(&mut HandOff)| changed(next.put(), |receipt| flaw(&mut receipt.hand_offs[0]));
    let certified =
        |amendment: Amendment| flawed(&|hand_off| *hand_off = first.hand_off(first.configuration.propose(amendment.clone())));
    let other_base = pbft_message::Change { configuration: Digest::ZERO, ..first.configuration.propose(quota) };
    let by_stranger = |hand_off: &HandOff| Approval::sign(&hand_off.change.change.digest(), &key(STRANGER));
    let of_next_epoch = |hand_off: &mut HandOff| {
        hand_off.state.epoch = Epoch(1);
        hand_off.certificate = first.certificate(&hand_off.state, 0..3);
    };
    vec![
        ("amendment", flawed(&|hand_off| hand_off.change.change.amendment = Amendment::Quota { bytes: 1 << 33 })),
        ("change-of-another-configuration", flawed(&|hand_off| *hand_off = first.hand_off(other_base.clone()))),
        ("too-few-approvals", flawed(&|hand_off| hand_off.change.approvals.truncate(1))),
        ("repeated-approval", flawed(&|hand_off| hand_off.change.approvals[1] = hand_off.change.approvals[0])),
        ("approval-of-a-stranger", flawed(&|hand_off| hand_off.change.approvals[1] = by_stranger(hand_off))),
        ("approval-signature", flawed(&|hand_off| hand_off.change.approvals[1].signature = by_stranger(hand_off).signature)),
        ("first-view", flawed(&|hand_off| hand_off.first_view = View(9))),
        ("state", flawed(&|hand_off| hand_off.state.time = 0)),
        ("state-of-another-epoch", flawed(&of_next_epoch)),
        ("too-few-votes", flawed(&|hand_off| hand_off.certificate = first.certificate(&hand_off.state, 0..2))),
        ("too-many-votes", flawed(&|hand_off| hand_off.certificate = first.certificate(&hand_off.state, 0..4))),
        ("repeated-vote", flawed(&|hand_off| hand_off.certificate = first.certificate(&hand_off.state, [0, 1, 1]))),
        ("votes-out-of-order", flawed(&|hand_off| hand_off.certificate.checkpoints.reverse())),
        ("vote-signature", flawed(&|hand_off| hand_off.certificate.checkpoints[0].1 = hand_off.certificate.checkpoints[1].1)),
        ("reused-key", certified(Amendment::ReplaceReplica { replica: ReplicaId(0), keys: replica(0), address: None })),
        ("unknown-replica", certified(Amendment::ReplaceReplica { replica: ReplicaId(4), keys: replica(4), address: None })),
        ("threshold-of-zero", certified(Amendment::Operators { add: Vec::new(), remove: Vec::new(), threshold: 0 })),
    ]
}

/// The contents of each file, by its name.
fn vectors() -> BTreeMap<String, String> {
    let first = Cluster::new(genesis());
    let last = amendments().into_iter().fold(first.clone(), |cluster, amendment| cluster.amended(amendment));
    let forged = [forged_attestations(&first, &last), forged_hand_offs(&first)].concat();
    let mut files = BTreeMap::from([("genesis.toml".to_owned(), toml::to_string(&genesis()).unwrap())]);
    let mut add = |name: &str, text: String| assert!(files.insert(format!("{name}.receipt"), text).is_none());
    valid_receipts(&first, &last).iter().for_each(|(name, receipt)| add(&format!("valid-{name}"), receipt.to_text()));
    forged.iter().for_each(|(name, receipt)| add(&format!("forged-{name}"), receipt.to_text()));

    let put = first.put().to_text();
    let block = |header: &[u8], body: &[u8]| pbft_text::armor::encode("PBFT RECEIPT", &[header, body].concat());
    let body = codec::encode(&first.put());
    add("valid-quoted-in-mail", format!("Hello,\n> {}\n", put.replace('\n', "\n> ")));
    add("valid-two-blocks", put.repeat(2));
    add("forged-second-block", put + &forged[0].1.to_text());
    add("forged-header", block(b"pbft receipt 0\n", &body));
    add("forged-truncated", block(b"pbft receipt 1\n", &body[..body.len() - 1]));
    add("forged-trailing-byte", block(b"pbft receipt 1\n", &[&body[..], &[0]].concat()));
    files
}

fn folder() -> PathBuf {
    repository_file("tests/fixtures/receipts")
}

#[test]
fn r27_the_published_vectors_are_what_this_build_encodes() {
    let read = |entry: fs::DirEntry| (entry.file_name().into_string().unwrap(), fs::read_to_string(entry.path()).unwrap());
    let published = BTreeMap::from_iter(fs::read_dir(folder()).unwrap().map(Result::unwrap).map(read));
    let encoded = vectors();
    if published != encoded {
        let copy = tempfile::tempdir().unwrap().keep();
        encoded.iter().for_each(|(name, text)| fs::write(copy.join(name), text).unwrap());
        panic!("the vectors of this build differ, and are in {}; a published one must never change", copy.display());
    }
}

#[test]
#[ignore = "a long scenario"]
fn r27_both_verifiers_accept_each_valid_vector_and_refuse_each_forged_one() {
    let genesis = folder().join("genesis.toml");
    for name in vectors().keys().filter(|name| name.ends_with(".receipt")) {
        let file = folder().join(name);
        let arguments = [path(&file), "--genesis", path(&genesis)];
        let ours = pbft(&[&["receipt", "verify"], &arguments[..]].concat());
        let (code, text) = python_verifier(&arguments);
        let expected = i32::from(name.starts_with("forged-"));
        assert_eq!((ours.code, code), (expected, expected), "{name}: {}{text}", ours.text());
        assert!(text.starts_with(if expected == 0 { "valid: " } else { "INVALID: " }), "{name}: {text}");
    }
}

#[test]
fn r27_the_python_verifier_says_what_a_receipt_proves() {
    let genesis = folder().join("genesis.toml");
    for (name, statement) in [
        ("put", "put 'colour' = 'blue': stored at revision 7"),
        ("get", "get 'colour': the value was 'blue' at revision 9"),
        ("missing-key", "get 'shape': the key did not exist at revision 9"),
    ] {
        let file = folder().join(format!("valid-{name}.receipt"));
        let (_, text) = python_verifier(&[path(&file), "--genesis", path(&genesis)]);
        assert_eq!(text.lines().last().unwrap(), format!("  operation 1: {statement}"));
    }
}

#[test]
fn the_python_verifier_asks_for_the_genesis_when_it_gets_a_cluster_file() {
    let scratch = tempfile::tempdir().unwrap();
    let cluster_file = scratch.path().join("cluster.toml");
    fs::write(&cluster_file, "cluster_format = 1").unwrap();
    let (_, text) = python_verifier(&[path(&folder().join("valid-put.receipt")), "--genesis", path(&cluster_file)]);
    assert_contains(text, "it is a cluster.toml, but this verifier needs the genesis.toml");
}

#[test]
fn r27_both_verifiers_follow_organisations_that_join_and_leave() {
    let joining = |number| Some(JoiningReplica { keys: replica(number), address: announced() });
    let empty = OrganisationChange { threshold: 2, ..OrganisationChange::default() };
    let changes = [
        OrganisationChange {
            joining_replica: joining(4),
            add_operators: vec![client(23)],
            add_clients: vec![client(31)],
            ..empty.clone()
        },
        OrganisationChange {
            leaving_replica: Some(ReplicaId(4)),
            joining_replica: joining(5),
            policy_edits: vec![0; 8],
            ..empty.clone()
        },
        OrganisationChange { leaving_replica: Some(ReplicaId(0)), remove_operators: vec![client(20).signing_key], ..empty },
    ];
    let mut cluster = Cluster::new(genesis()).amended(Amendment::Versions { protocol: ORGANISATIONS_PROTOCOL, service: 6 });
    for change in changes {
        cluster = cluster.amended(Amendment::Organisation(Box::new(change)));
    }
    let scratch = tempfile::tempdir().unwrap();
    let file = scratch.path().join("put.receipt");
    fs::write(&file, cluster.put().to_text()).unwrap();
    let genesis = folder().join("genesis.toml");
    let arguments = [path(&file), "--genesis", path(&genesis)];
    let ours = pbft(&[&["receipt", "verify"], &arguments[..]].concat());
    let (code, text) = python_verifier(&arguments);
    assert_eq!((ours.code, code), (0, 0), "{}{text}", ours.text());
}

#[test]
fn r27_a_home_refuses_receipts_that_its_retired_keys_could_have_forged() {
    let replace = |id, number| Amendment::ReplaceReplica { replica: ReplicaId(id), keys: replica(number), address: None };
    let first = Cluster::new(genesis());
    let second = first.amended(replace(0, 4));
    let third = second.amended(replace(1, 5));
    let forked = first.amended(Amendment::Quota { bytes: 1 << 32 }).amended(Amendment::Quota { bytes: 1 << 33 });

    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    for (name, cluster) in [("first", &first), ("second", &second), ("third", &third), ("forked", &forked)] {
        shell.write(&format!("{name}.receipt"), cluster.put().to_text());
        fs::create_dir(shell.path(name)).unwrap();
        shell.write(&format!("{name}/genesis.toml"), toml::to_string(&genesis()).unwrap());
        let chain = Chain::new(Arc::new(genesis())).extend(&cluster.hand_offs).unwrap();
        hand_offs::write(&chain, &shell.path(name).join(hand_offs::FILE)).unwrap();
    }
    let retired = "signed in epoch 0, but at least epoch 1 is required, because keys that are now retired";
    for (arguments, refusal) in [
        ("first.receipt --home second", None),
        ("second.receipt --home third", None),
        ("third.receipt --home first", None),
        ("first.receipt --home third --min-epoch 0", None),
        ("first.receipt --home third", Some(retired)),
        ("first.receipt --genesis third/genesis.toml", Some(retired)),
        ("first.receipt --genesis first/genesis.toml --home third", Some(retired)),
        ("forked.receipt --home third", Some("the hand-off that ends epoch 0 contradicts the known one")),
    ] {
        let outcome = shell.line(&format!("receipt verify {arguments}"));
        assert_eq!(outcome.code, i32::from(refusal.is_some()), "{arguments}: {outcome:?}");
        assert_contains(outcome.text(), refusal.unwrap_or("valid: cluster"));
    }
    for (receipt, home, code) in [("first", "second", 0), ("second", "third", 0), ("first", "third", 1), ("forked", "third", 1)] {
        let (receipt, genesis) = (shell.path(&format!("{receipt}.receipt")), shell.path(home).join("genesis.toml"));
        let (found, text) = python_verifier(&[path(&receipt), "--genesis", path(&genesis)]);
        assert_eq!(found, code, "{receipt:?} in {home}: {text}");
    }
    assert_contains(shell.fail("secret reveal first.receipt colour --home third", 1, "Invalid"), retired);
}
