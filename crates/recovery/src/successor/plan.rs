//! Turns a recovered state into the files of a successor.

use super::cluster_file::{NewReplica, of_successor};
use super::loss::{Source, describe_loss};
use super::work_files::WorkFiles;
use crate::error::Error;
use pbft_admin::ceremony::ClusterFile;
use pbft_admin::ceremony::draft::write_finalised;
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::changes::{Proposal, Subject, reset_settings, restored_access};
use pbft_crypto::Digest;
use pbft_message::{Approval, Chain, ChangeError, ClientId, ClientRole, Genesis, Succession};
use pbft_os::read_toml;
use pbft_protocol::service::Service;
use pbft_replica::{Loss, Salvaged, write_initial_state};
use pbft_storage::FileDisk;
use pbft_text::Limit;
use std::path::{Path, PathBuf};

/// The newest state that the sources of a recovery prove.
pub struct Recovered<S> {
    pub(super) salvaged: Salvaged<S>,
    pub(super) sources: Vec<Source>,
    pub(super) work: WorkFiles,
}

/// A successor whose files are not written yet.
pub struct Plan<S> {
    recovered: Recovered<S>,
    succession: Succession,
    cluster_file: Option<ClusterFile>,
}

/// A successor whose files are written.
#[derive(Clone, Debug)]
pub struct Successor {
    /// Its cluster id.
    pub cluster_id: Digest,
    /// The extent of its state, and of the possible loss.
    pub loss: Loss,
    /// The sources, in the order in which they were added.
    pub sources: Vec<Source>,
    /// The clients that its operators must add again, because a genesis cannot list them.
    pub read_only_clients: Vec<ClientId>,
    /// The proposal that the lost cluster's operators sign.
    pub proposal: PathBuf,
    /// `None` until k operators have signed.
    pub genesis: Option<PathBuf>,
    /// `None` unless all new replicas have cards.
    pub cluster_file: Option<PathBuf>,
}

impl<S: Service> Recovered<S> {
    /// The service after the last recovered batch. The successor starts in the state in which the caller leaves it.
    pub const fn service_mut(&mut self) -> &mut S {
        &mut self.salvaged.service
    }

    /// Plans a successor with these replicas, in the order of their ids. `warn` is told of settings that need attention.
    ///
    /// The successor's cluster file keeps the cards and the profile of the one in `home`. Without that file, it gets `profile`.
    pub fn plan(self, replicas: &[NewReplica], home: &Path, profile: Profile, warn: &dyn Fn(&str)) -> Result<Plan<S>, Error> {
        let chain = &self.salvaged.chain;
        for replica in replicas {
            check_keys_are_new(replica, chain)?;
        }
        let succession = self.salvaged.successor(replicas.iter().map(|replica| replica.keys.clone()).collect());
        let genesis = &succession.successor;
        genesis.check()?;
        for warning in reset_settings(genesis, chain.head()) {
            warn(&warning);
        }
        for hazard in genesis.hazards() {
            warn(&format!("{hazard}, with pbft change parameters once the successor runs"));
        }
        let cluster_file = of_successor(genesis, replicas, home, profile)?;
        Ok(Plan { recovered: self, succession, cluster_file })
    }
}

impl<S: Service> Plan<S> {
    /// The digest that the operators sign.
    pub fn digest(&self) -> Digest {
        self.succession.digest()
    }

    /// Whether a signing key belongs to an operator in the lost cluster's newest known epoch.
    pub fn is_operator(&self, key: ClientId) -> bool {
        self.recovered.salvaged.chain.head().is_operator(key)
    }

    /// Writes the initial state, the cluster file and the proposal, and also the genesis if the `approvals` suffice.
    /// `warn` is told if revoked clients may have regained their access.
    pub fn write(self, approvals: impl IntoIterator<Item = Approval>, warn: &dyn Fn(&str)) -> Result<Successor, Error> {
        let Self { recovered: Recovered { salvaged, sources, work }, succession, cluster_file } = self;
        let Salvaged { service, chain, clients, loss, .. } = salvaged;
        let mut folder = FileDisk::open_unlocked(&work.output)?;
        write_initial_state(&mut folder, &succession.successor, &service).map_err(Error::SnapshotIo)?;
        let path = work.output.join(ClusterFile::FILE);
        let cluster_file = cluster_file.map(|file| file.write(&path).map(|()| path)).transpose()?;

        let cluster_id = succession.successor.cluster_id();
        let mut proposal = Proposal::new(Subject::Succession(Box::new(succession)), &chain);
        proposal.add_approvals(approvals);
        if !loss.is_complete() {
            warn(&restored_access(loss.recovered.0));
            proposal.warnings = describe_loss(&loss, &[]);
        }
        let file = work.output.join(Proposal::SUCCESSOR_FILE);
        proposal.create(&file)?;
        let is_approved = chain.head().amended().operators.is_empty() || proposal.is_approved(chain.head())?;
        let genesis = if is_approved { Some(write_genesis(&proposal, &chain, &work.output)?.0) } else { None };

        // The state refers to the work files.
        drop(service);
        work.remove()?;
        let read_only = clients.iter().filter(|(_, role)| *role == ClientRole::Read);
        let read_only_clients = read_only.map(|(entry, _)| entry.signing_key).collect();
        Ok(Successor { cluster_id, loss, sources, read_only_clients, proposal: file, genesis, cluster_file })
    }
}

/// Refuses a replica whose keys the lost cluster has used, such as one that is given by its card from the first ceremony.
fn check_keys_are_new(replica: &NewReplica, chain: &Chain) -> Result<(), Error> {
    let mut keys = [replica.keys.signing_key, replica.keys.transport_key].into_iter();
    let Some(key) = keys.find(|key| chain.head().has_listed(*key)) else { return Ok(()) };
    let refusal = ChangeError::KeyInUse(key);
    match &replica.card {
        Some(card) => Err(Error::OldCard { organisation: card.name.clone(), refusal }),
        None => Err(pbft_admin::changes::Error::Refused(refusal).into()),
    }
}

/// Writes the successor's `genesis.toml` into `folder` if k operators have signed. Returns the file and the new cluster id.
///
/// A repeated call succeeds if the genesis is valid, but a file with other contents is never replaced.
pub fn write_genesis(proposal: &Proposal, lost: &Chain, folder: &Path) -> Result<(PathBuf, Digest), Error> {
    let successor = proposal.approved_successor(lost.head())?;
    let file = folder.join("genesis.toml");
    let is_written = read_toml::<Genesis>(&file, Limit::GENESIS).is_ok_and(|written| written == *successor);
    if !is_written || successor.check().is_err() {
        write_finalised(&file, successor)?;
    }
    Ok((file, successor.cluster_id()))
}
