//! Restores a replica's home as another program would.

#![allow(clippy::unwrap_used, clippy::panic)]

use pbft_admin::ceremony::combine::{Access, Cards, Founding};
use pbft_admin::ceremony::keyring::{KeyFiles, Keyring};
use pbft_admin::ceremony::organisation::Organisation;
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::ceremony::rotation::NextSigningKey;
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_admin::ceremony::{Card, ClusterFile, Role};
use pbft_admin::changes::Intent;
use pbft_admin::changes::restore::{NewHome, Notice, RestoreError};
use pbft_crypto::Digest;
use pbft_message::{Amendment, ReplicaId};
use std::cell::RefCell;
use std::path::Path;

fn found(folder: &Path) -> ClusterFile {
    let card = |name: &str| {
        let organisation = Organisation {
            name: name.to_owned(),
            directory: folder.join(name),
            roles: Role::ALL.to_vec(),
            address: Some(format!("{name}.example.org:7100")),
            ..Organisation::default()
        };
        Card::read(&organisation.make_card(&KeyFiles, |_| {}).unwrap().card).unwrap()
    };
    let founding = Founding {
        service: pbft_message::ServiceParameters::default(),
        name: "registry".to_owned(),
        profile: Profile::Wan,
        access: Access::Open,
        test_network: false,
        service_options: ServiceOptions::default(),
    };
    Cards::new(["alpha", "beta", "gamma", "delta"].map(card).into()).unwrap().found(founding).unwrap()
}

#[test]
fn r16_only_the_replicas_own_home_is_replaced_and_only_once() {
    let folder = tempfile::tempdir().unwrap();
    let file = found(folder.path());
    let path = folder.path().join("alpha/replica");
    let key = || KeyFiles.key(&path).unwrap().public;
    let replica = file.chain.head().replica_with(key()).unwrap();
    let notices = RefCell::new(Vec::new());
    let notify = |notice| notices.borrow_mut().push(notice);
    let restore = |replica, old_cluster| {
        let home = NewHome {
            path: &path,
            operator_home: folder.path(),
            old_cluster,
            file: &file,
            replica,
            address: None,
            keyring: &KeyFiles,
            notify: &notify,
        };
        home.prepare(NextSigningKey::File).map_err(Box::new)
    };
    assert!(matches!(*restore(ReplicaId(replica.0 ^ 1), None).unwrap_err(), RestoreError::NotItsHome(..)));
    assert!(matches!(*restore(replica, Some(Digest::ZERO)).unwrap_err(), RestoreError::NotItsHome(..)));

    let intent = restore(replica, None).unwrap();
    let Intent::Make(Amendment::ReplaceReplica { keys, .. }) = &intent else { panic!("{intent:?}") };
    assert_eq!(keys.signing_key, key());
    assert_eq!(restore(replica, None).unwrap(), intent);
    assert!(matches!(notices.take().as_slice(), [Notice::HomeSetAside(old)] if *old == path.with_extension("old-1")));
}

#[test]
fn r16_a_home_that_is_lost_with_its_settings_gets_the_routes_of_its_operator() {
    let folder = tempfile::tempdir().unwrap();
    let file = found(folder.path());
    let [path, operator_home] = ["alpha/replica", "alpha/operator"].map(|home| folder.path().join(home));
    let replica = file.chain.head().replica_with(KeyFiles.key(&path).unwrap().public).unwrap();
    let routes = "[[routes]]\nmember = \"*\"\nto = \"tcp://*:443\"\n";
    std::fs::write(operator_home.join("config.toml"), format!("state_directory = \"state\"\n{routes}")).unwrap();
    std::fs::remove_dir_all(&path).unwrap();

    let notices = RefCell::new(Vec::new());
    let notify = |notice| notices.borrow_mut().push(notice);
    let home = NewHome {
        path: &path,
        operator_home: &operator_home,
        old_cluster: None,
        file: &file,
        replica,
        address: None,
        keyring: &KeyFiles,
        notify: &notify,
    };
    home.prepare(NextSigningKey::File).unwrap();
    let config = std::fs::read_to_string(path.join("config.toml")).unwrap();
    assert!(config.contains(routes) && !config.contains("state_directory"), "{config}");
    assert!(matches!(notices.take().as_slice(), [Notice::RoutesInherited(routes)] if routes.source == operator_home));
}
