//! Calls the library on the data of a cluster that has never run.

#![cfg(test)]

use pbft_admin::ceremony::profile::Profile;
use pbft_admin::changes::{Proposal, Subject};
use pbft_crypto::{Digest, PublicKey, SecretKey};
use pbft_message::{Approval, Chain, ClientEntry, ClientId, Genesis, ReplicaEntry, ServiceParameters};
use pbft_node::initialise_data;
use pbft_os::{CodedError, ExitCode};
use pbft_protocol::service::Service;
use pbft_recovery::snapshot::{self, Replica};
use pbft_recovery::successor::{NewReplica, Recovered, Recovery, raise_revision, write_genesis};
use pbft_recovery::{Error, audit, journal};
use pbft_replica::BackupError;
use pbft_samples::first_genesis;
use pbft_services::kv::KeyValueStore;
use pbft_services::null::NullService;
use pbft_storage::FileDisk;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use tempfile::TempDir;

const OPERATOR: u8 = 50;

fn key(seed: u8) -> PublicKey {
    SecretKey::from_seed(&[seed; 32]).public()
}

fn replicas(seeds: [u8; 4]) -> Vec<ReplicaEntry> {
    seeds.map(|seed| ReplicaEntry { signing_key: key(seed), transport_key: key(!seed) }).into()
}

fn new_replicas(seeds: [u8; 4]) -> Vec<NewReplica> {
    replicas(seeds).into_iter().map(|keys| NewReplica { keys, card: None }).collect()
}

struct Cluster {
    folder: TempDir,
    genesis: Arc<Genesis>,
    homes: Vec<PathBuf>,
}

impl Cluster {
    fn new(service: &str) -> Self {
        let mut genesis = first_genesis("test", replicas([1, 2, 3, 4]));
        genesis.service = ServiceParameters { name: service.to_owned(), ..ServiceParameters::default() };
        genesis.operators = vec![ClientEntry { signing_key: ClientId(key(OPERATOR)), transport_key: key(!OPERATOR) }];
        let folder = tempfile::tempdir().unwrap();
        let homes = Vec::from_iter((0..4).map(|id| folder.path().join(format!("replica-{id}"))));
        for (home, replica) in homes.iter().zip(&genesis.replicas) {
            initialise_data(home, genesis.cluster_id(), replica.signing_key).unwrap();
        }
        Self { folder, genesis: Arc::new(genesis), homes }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn recover<S: Service>(&self, service: S) -> Recovered<S> {
        let mut recovery = Recovery::begin(Chain::new(self.genesis.clone()), &self.path("successor")).unwrap();
        for home in &self.homes {
            assert_eq!(recovery.add(home, home.clone()).unwrap(), None);
        }
        recovery.finish(service, self.folder.path()).unwrap()
    }
}

#[test]
fn a_journal_is_checked_only_while_its_replica_is_stopped() {
    let cluster = Cluster::new("ledger");
    let report = journal::verify(&cluster.homes[0]).unwrap();
    assert_eq!((report.records, report.damage), (0, None));
    assert_eq!(report.journal.unwrap().summary.identity.owner, key(1));

    let data = cluster.homes[0].join("data");
    let _running = FileDisk::open(&data).unwrap();
    assert!(matches!(journal::verify(&cluster.homes[0]), Err(Error::Running(in_use)) if in_use.0 == data));
}

#[test]
fn an_audit_names_the_owners_and_reports_a_foreign_journal() {
    let cluster = Cluster::new("ledger");
    initialise_data(&cluster.path("foreign"), Digest::ZERO, key(9)).unwrap();
    let report = audit::audit(cluster.genesis.clone(), &[cluster.homes[2].clone(), cluster.path("foreign")]).unwrap();
    let journals = Vec::from_iter(report.journals.iter().map(|source| (source.replica, source.damage.is_some())));
    assert_eq!(journals, [(Some(2), false), (None, true)]);
    assert!(report.lies.is_empty());
}

#[test]
fn a_replica_without_a_committed_batch_has_nothing_to_save() {
    let cluster = Cluster::new("ledger");
    let replica = Replica { home: &cluster.homes[0], genesis: cluster.genesis.clone(), http: None, listen: None };
    let Err(Error::Data { error, .. }) = snapshot::save(&replica, &cluster.path("backup"), |_| Ok(NullService)) else { panic!() };
    assert!(matches!(*error, Error::Backup(BackupError::NothingStable)), "{error}");
    assert!(!cluster.path("backup").exists());
}

#[test]
fn r22_a_service_of_any_name_gets_a_successor() {
    let cluster = Cluster::new("ledger");
    let mut recovered = cluster.recover::<Box<dyn Service>>(Box::new(NullService));
    assert_eq!(raise_revision(&mut recovered, None).unwrap(), None);
    let plan = recovered.plan(&new_replicas([5, 6, 7, 8]), cluster.folder.path(), Profile::Lan, &|_| {}).unwrap();
    let signature = SecretKey::from_seed(&[OPERATOR; 32]).sign(&plan.digest());
    let successor = plan.write([Approval { operator: ClientId(key(OPERATOR)), signature }], &|_| {}).unwrap();
    assert_eq!(successor.genesis, Some(cluster.path("successor/genesis.toml")));
    assert_eq!((successor.sources.len(), successor.cluster_file), (4, None));
}

#[test]
fn r22_a_successor_s_genesis_can_be_written_again_but_replaces_no_other_file() {
    let cluster = Cluster::new("ledger");
    let recovered = cluster.recover(NullService);
    let plan = recovered.plan(&new_replicas([5, 6, 7, 8]), cluster.folder.path(), Profile::Lan, &|_| {}).unwrap();
    let approval = Approval::sign(&plan.digest(), &SecretKey::from_seed(&[OPERATOR; 32]));
    let successor = plan.write([approval], &|_| {}).unwrap();
    let file = successor.genesis.unwrap();
    let proposal = Proposal::read(&successor.proposal).unwrap();
    let repeat = || write_genesis(&proposal, &Chain::new(cluster.genesis.clone()), &cluster.path("successor"));
    assert_eq!(repeat().unwrap(), (file.clone(), successor.cluster_id));

    let other = pbft_admin::ceremony::draft::finalised(&cluster.genesis).unwrap();
    fs::write(&file, &other).unwrap();
    assert_eq!(repeat().unwrap_err().codes(), (ExitCode::Io, "Exists"));
    assert_eq!(fs::read_to_string(&file).unwrap(), other);
}

#[test]
fn r22_an_invalid_genesis_on_disk_does_not_count_as_written() {
    let cluster = Cluster::new("ledger");
    let recovered = cluster.recover(NullService);
    let plan = recovered.plan(&new_replicas([5, 6, 7, 8]), cluster.folder.path(), Profile::Lan, &|_| {}).unwrap();
    let unsigned = plan.write([], &|_| {}).unwrap();
    let Subject::Succession(mut succession) = Proposal::read(&unsigned.proposal).unwrap().subject else { panic!() };
    succession.successor.replicas.truncate(3);
    assert!(succession.successor.check().is_err());
    let file = cluster.path("successor/genesis.toml");
    fs::write(&file, pbft_admin::ceremony::draft::finalised(&succession.successor).unwrap()).unwrap();

    let lost = Chain::new(cluster.genesis.clone());
    let approval = Approval::sign(&succession.digest(), &SecretKey::from_seed(&[OPERATOR; 32]));
    let mut proposal = Proposal::new(Subject::Succession(succession), &lost);
    proposal.add_approvals([approval]);
    let error = write_genesis(&proposal, &lost, &cluster.path("successor")).unwrap_err();
    assert_eq!(error.codes(), (ExitCode::Io, "Exists"));
}

#[test]
fn r22_the_store_skips_revisions_and_no_key_is_reused() {
    let cluster = Cluster::new(pbft_services::kv::NAME);
    let mut recovered = cluster.recover::<Box<dyn Service>>(Box::new(KeyValueStore::new(&cluster.genesis.service)));
    let raised = raise_revision(&mut recovered, Some(1000)).unwrap().unwrap();
    assert_eq!(raised.first.checked_sub(raised.last), Some(1000));
    assert_eq!(raise_revision(&mut recovered, Some(0)).unwrap().unwrap().last, raised.first);
    let reused = recovered.plan(&new_replicas([5, 6, 7, 1]), cluster.folder.path(), Profile::Lan, &|_| {});
    assert!(matches!(reused, Err(Error::Proposal(pbft_admin::changes::Error::Refused(_)))));
}
