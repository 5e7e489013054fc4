//! Calls the library as another program would, without a network.

use crate::ceremony::Names;
use crate::changes::*;
use crate::diagnosis::doctor::fixture::healthy;
use pbft_crypto::SecretKey;
use pbft_message::{Amendment, Approval, Chain, ClientEntry, ClientId, ReplicaEntry, ReplicaId};
use pbft_os::{CodedError, ExitCode};

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

/// Four replicas with the keys 1 to 4, and one operator with key 20.
fn chain() -> Chain {
    Chain::new(healthy().genesis)
}

fn proposal(amendment: Amendment) -> Proposal {
    Proposal::new(Subject::Change(chain().head().propose(amendment)), &chain())
}

#[test]
fn r22_a_proposal_is_written_signed_and_reviewed() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("proposal.toml");
    let added = ClientEntry { signing_key: ClientId(key(30).public()), transport_key: key(31).public() };
    proposal(operator_addition(added, None, chain().head())).create(&file).unwrap();

    let mut read = Proposal::read_to_sign(&file).unwrap();
    let chain = read.chain(&chain(), &|warning| panic!("{warning}")).unwrap();
    assert!(!read.is_approved(chain.head()).unwrap());
    read.sign(chain.head(), |digest| Ok::<_, Error>(Approval::sign(digest, &key(20)))).unwrap();
    read.update(&file).unwrap();

    let names = Names::from_iter([(key(30).public(), "beta".to_owned())]);
    let review = Review::of_file(&Proposal::read(&file).unwrap(), &file, &chain, &names).unwrap();
    let addition = format!("Add operator {} (beta), with transport key {}.", key(30).public(), key(31).public());
    assert_eq!(review.description.effects, [addition.as_str(), "A change then needs 2 of 2 operators, instead of 1 of 1."]);
    assert_eq!(review.signed_by, [ClientId(key(20).public())]);
    assert!(review.approved);
}

#[test]
fn r22_a_file_is_neither_replaced_by_nor_merged_with_another_proposal() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = ["first.toml", "second.toml"].map(|name| folder.path().join(name));
    let [small, large] = [1 << 20, 1 << 30].map(|bytes| proposal(Amendment::Quota { bytes }));
    small.create(&first).unwrap();
    large.create(&second).unwrap();
    assert_eq!(large.create(&first).unwrap_err().codes(), (ExitCode::Io, "Exists"));
    let error = Proposal::read_copies(&first, std::slice::from_ref(&second)).unwrap_err();
    assert_eq!(error.to_string(), format!("{} is another proposal: submit one at a time", second.display()));
}

#[test]
fn a_text_that_is_no_proposal_is_refused_with_its_cause() {
    assert_eq!(Proposal::parse("name = 'a'"), Err(FormatError::OtherDocument));
    assert_eq!(Proposal::parse("format = 3"), Err(FormatError::UnknownFormat(3)));
    assert_eq!(Proposal::parse("ed25519-secret:00"), Err(FormatError::SecretKey));
}

#[test]
fn r22_a_replica_is_found_by_its_organisation_and_rotates_only_to_its_own_keys() {
    let home = tempfile::tempdir().unwrap();
    let removals = Removals::in_home(home.path());
    let names = Names::from_iter([(key(3).public(), "gamma".to_owned())]);
    let target = Target::resolve("gamma", &chain(), &names).unwrap();
    let keys = ReplicaEntry { signing_key: key(40).public(), transport_key: key(41).public() };
    let rotate = |maker| target.rotation(keys.clone(), Some(key(maker).public()), &chain(), &removals);

    let expected = Amendment::ReplaceReplica { replica: ReplicaId(2), keys: keys.clone(), address: None };
    assert_eq!(rotate(3).unwrap(), Intent::Make(expected));
    let error = rotate(1).unwrap_err();
    assert_eq!(error.to_string(), "these are the next keys of replica 0, not of replica 2. Nothing was changed");
    assert_eq!(error.codes(), (ExitCode::Refused, "InvalidChange"));
}

#[test]
fn a_setting_changes_one_parameter() {
    let current = healthy().genesis.parameters.clone();
    let changed = with_settings(&current, &["max_clients=77".to_owned()]).unwrap();
    assert_eq!(changed, pbft_message::Parameters { max_clients: 77, ..current.clone() });
    let error = with_settings(&current, &["max_clients".to_owned()]).unwrap_err();
    assert_eq!(error.to_string(), "max_clients: write NAME=VALUE");
}
