//! Runs the ceremony as another program would.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]

use pbft_admin::ceremony::adoption::{Adopter, Adoption, AdoptionError, homes_in};
use pbft_admin::ceremony::combine::{Access, Cards, CombineError, Founding};
use pbft_admin::ceremony::draft::{DraftError, Finalisation, UnsuitableKeys, add_member};
use pbft_admin::ceremony::keyring::{KeyFiles, Keyring};
use pbft_admin::ceremony::organisation::{Organisation, OrganisationError};
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_admin::ceremony::summary::Summary;
use pbft_admin::ceremony::volume::{self, VolumeError};
use pbft_admin::ceremony::{Card, ClusterFile, Role};
use pbft_node::Home;
use pbft_os::{CodedError, ExitCode};
use std::fs;
use std::path::Path;

const NAMES: [&str; 4] = ["alpha", "beta", "gamma", "delta"];

fn organisation(folder: &Path, name: &str) -> Organisation {
    Organisation {
        name: name.to_owned(),
        directory: folder.join(name),
        roles: Role::ALL.to_vec(),
        address: Some(format!("{name}.example.org:7100")),
        ..Organisation::default()
    }
}

fn card(folder: &Path, name: &str) -> Card {
    let made = organisation(folder, name).make_card(&KeyFiles, |_| {}).unwrap();
    Card::read(&made.card).unwrap()
}

fn found(folder: &Path) -> ClusterFile {
    let founding = Founding {
        service: pbft_message::ServiceParameters::default(),
        name: "registry".to_owned(),
        profile: Profile::Wan,
        access: Access::FounderAccounts,
        test_network: false,
        service_options: ServiceOptions::default(),
    };
    Cards::new(NAMES.map(|name| card(folder, name)).into()).unwrap().found(founding).unwrap()
}

fn adopt(home: &Path, file: &ClusterFile) -> Result<(), Box<AdoptionError>> {
    let adopter = Adopter { home, key: KeyFiles.key(home).unwrap().public, chain: None };
    Ok(Adoption::check(adopter, file, home, |_| panic!("a new home has no predecessor"))?.write()?)
}

#[test]
fn four_cards_become_complete_homes() {
    let folder = tempfile::tempdir().unwrap();
    let file = ClusterFile::parse(&found(folder.path()).text().unwrap()).unwrap();
    let summary = Summary::of(&file, &[pbft_services::kv::NAME]);
    assert_eq!(summary.description[0], "Cluster \"registry (with accounts)\" has 4 replicas (f = 1, a quorum is 3).");
    assert_eq!(summary.members.len(), 12);
    assert!(summary.has_words(&file.words().join(", ").to_uppercase()));
    assert!(!summary.has_words(&file.words()[1..].join(" ")));

    let gamma = organisation(folder.path(), "gamma");
    let homes = homes_in(&gamma.directory).unwrap();
    assert_eq!(homes, Role::ALL.map(|role| gamma.home(role)));
    for home in &homes {
        adopt(home, &file).unwrap();
    }
    let config = Home::read_config(&gamma.home(Role::Replica)).unwrap();
    assert_eq!(config.listen.to_string(), "0.0.0.0:7100");
    assert_eq!(config.timing, Profile::Wan.tuning().timing);
    let client = pbft_client::ClientHome::load(gamma.home(Role::Client)).unwrap();
    assert_eq!(client.chain().cluster_id(), summary.cluster_id);
}

#[test]
fn a_new_replica_inherits_the_routes_of_its_earlier_home_or_else_of_its_operator() {
    const TCP: &str = "[tcp]\nlisten = \"0.0.0.0:7443\"\n";
    let route = |port: u16| format!("[[routes]]\nmember = \"*\"\nto = \"tcp://*:{port}\"\n");
    let folder = tempfile::tempdir().unwrap();
    let lost = found(folder.path());
    // Alpha's replica has routes, beta's needs none, and gamma loses its home.
    for (name, own_settings) in [("alpha", route(7443) + TCP), ("beta", String::new()), ("gamma", String::new())] {
        for (role, added) in [("replica", own_settings), ("operator", route(443))] {
            let home = folder.path().join(name).join(role);
            adopt(&home, &lost).unwrap();
            let path = home.join("config.toml");
            fs::write(&path, fs::read_to_string(&path).unwrap() + &added).unwrap();
        }
    }
    fs::remove_dir_all(folder.path().join("gamma/replica")).unwrap();
    for name in NAMES {
        Organisation { new_replica: true, ..organisation(folder.path(), name) }.make_card(&KeyFiles, |_| {}).unwrap();
    }

    let next = found(folder.path());
    for (name, expected) in [("alpha", route(7443) + TCP), ("beta", String::new()), ("gamma", route(443))] {
        let home = folder.path().join(name).join("replica");
        adopt(&home, &next).unwrap();
        let mut settings: toml::Table = fs::read_to_string(home.join("config.toml")).unwrap().parse().unwrap();
        settings.retain(|name, _| matches!(name, "routes" | "tcp"));
        assert_eq!(settings, expected.parse::<toml::Table>().unwrap(), "{name}");
    }
}

#[test]
fn each_step_names_the_cause_of_a_refusal() {
    let folder = tempfile::tempdir().unwrap();
    let nowhere = Organisation { address: None, ..organisation(folder.path(), "alpha") };
    assert!(matches!(nowhere.make_card(&KeyFiles, |_| {}), Err(OrganisationError::NoAddress)));

    let twice = Cards::new(vec![card(folder.path(), "epsilon"); 2]);
    assert!(matches!(twice, Err(CombineError::Duplicate { name, role: Role::Replica }) if name == "epsilon"));

    let stranger = folder.path().join("epsilon/client");
    let refusal = adopt(&stranger, &found(folder.path())).unwrap_err();
    assert_eq!(refusal.codes(), (ExitCode::Configuration, "NoCard"));
    assert!(!stranger.join("genesis.toml").exists());
}

#[test]
fn a_draft_becomes_a_genesis_that_is_never_changed() {
    let folder = tempfile::tempdir().unwrap();
    let [draft, genesis] = ["draft.toml", "genesis.toml"].map(|name| folder.path().join(name));
    let keys = NAMES.map(|name| card(folder.path(), name).member(Role::Replica).unwrap());
    assert_eq!(keys.map(|keys| add_member(&draft, Role::Replica, keys).unwrap()), [0, 1, 2, 3]);
    assert!(matches!(add_member(&draft, Role::Client, keys[0]), Err(DraftError::Keys(UnsuitableKeys::Listed { .. }))));
    let client = card(folder.path(), "alpha").member(Role::Client).unwrap();
    assert_eq!(add_member(&draft, Role::Client, client).unwrap(), 0);

    let services = [pbft_services::kv::NAME];
    assert!(matches!(Finalisation::default().finalise(&draft, &genesis, &services), Err(DraftError::Open)));
    let finalised = Finalisation { open: true, ..Finalisation::default() }.finalise(&draft, &genesis, &services).unwrap();
    assert_eq!((finalised.genesis.replica_count(), finalised.former_id), (4, None));
    assert!(matches!(add_member(&genesis, Role::Client, client), Err(DraftError::Finalised(path)) if path == genesis));
}

#[test]
fn a_journal_is_granted_to_only_one_volume() {
    let folder = tempfile::tempdir().unwrap();
    let file = found(folder.path());
    let home = folder.path().join("alpha/replica");
    adopt(&home, &file).unwrap();
    let prepare = |name: &str| {
        let secret = folder.path().join(name).join("keys");
        fs::create_dir_all(&secret).unwrap();
        let files = ["config.toml", "genesis.toml", "keys/signing.key", "keys/transport.key", "keys/volume.grant"];
        for path in files.map(|name| home.join(name)).iter().filter(|path| path.exists()) {
            fs::copy(path, secret.join(path.file_name().unwrap())).unwrap();
        }
        volume::prepare(&KeyFiles, &folder.path().join(name), |_| Ok(file.chain.clone()))
    };
    let [first, second] = ["first", "second"].map(|name| match prepare(name) {
        Err(VolumeError::NotGranted { volume, .. }) => volume.parse().unwrap(),
        other => panic!("{other:?}"),
    });

    assert_eq!(volume::grant(&KeyFiles, &home, &first).unwrap(), home.join("keys/volume.grant"));
    assert!(matches!(volume::grant(&KeyFiles, &home, &second), Err(VolumeError::NoJournal(_))));
    prepare("first").unwrap();
    assert!(matches!(prepare("second"), Err(VolumeError::GrantedElsewhere)));
}
