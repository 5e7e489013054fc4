//! `pbft recover`: builds the successor of a cluster that has lost more than f replicas (R22).

mod cluster_file;
mod loss;
mod revision;
mod sources;
mod work_files;

use super::snapshot;
use crate::public_keys::KeysFile;
use loss::Source;
use pbft_backup::FetchOptions;
use pbft_ceremony::draft::write_finalised;
use pbft_ceremony::{ClusterFile, Role};
use pbft_changes::{Proposal, Subject, reset_settings, restored_access};
use pbft_command::client_home::known_chain;
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, escape_path, print_text, print_warning};
use pbft_command::signing_key::SigningKey;
use pbft_crypto::Digest;
use pbft_message::{Chain, ChangeError, ClientId, ClientRole, Genesis};
use pbft_process::ExitCode;
use pbft_protocol::service::Service;
use pbft_replica::{INITIAL_STATE_FILE, Loss, Salvage, Salvaged, unpack_initial_state, write_initial_state};
use pbft_services::kv::KeyValueStore;
use pbft_services::null::NullService;
use pbft_storage::{ChunkFiles, FileDisk};
use revision::{LostStore, Start};
use serde::Serialize;
use sources::Reader;
use std::path::{Path, PathBuf};
use work_files::with_work_files;

/// Build a successor for a cluster that has lost more than f replicas for good.
///
/// This rebuilds the newest state that the surviving journals and backups prove, reports what may be lost, and writes that state
/// and a proposal. Once k operators have signed, the successor's genesis is written; it has a new cluster id and the same
/// operators and read-write clients. Entries keep their revisions. No replica needs to run, and the sources are only read.
#[derive(clap::Args)]
#[command(after_help = "Example:\
        \n  pbft recover net/replica-0 nightly.snapshot --home net/operator --output successor \\\
        \n      --replica a.toml --replica b.toml --replica c.toml --replica d.toml")]
pub struct Recover {
    /// Homes or data directories of stopped replicas, backups, and repositories of `pbft backup`. Give all that survive.
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<PathBuf>,
    /// The card of a new replica, or its public keys as printed by `pbft keygen --replica`. Give at least four, in the order of ids.
    #[arg(long = "replica", required = true, value_name = "KEYS")]
    replicas: Vec<PathBuf>,
    /// The directory to create for the results.
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
    /// A directory with the lost cluster's genesis.toml. If it is an operator's home, that operator signs.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
    /// Raise the store's revision by exactly this much. By default it jumps to the current time in microseconds, which is above
    /// every revision that the lost cluster or another successor has issued. With this option, ensuring that is up to you.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(..=1 << 53))]
    revision_margin: Option<u64>,
    #[command(flatten)]
    fetch: FetchOptions,
    #[command(flatten)]
    format: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    /// The successor's id.
    cluster_id: Digest,
    /// The last recovered sequence number.
    sequence: u64,
    prepared_only: u64,
    highest_seen: u64,
    /// Whether no acknowledged write is lost, provided that `journals_needed` of the counted journals are honest and current.
    complete: bool,
    /// The number of counted journals: those that may hold all of a current replica's votes.
    journals: usize,
    journals_needed: usize,
    sources: Vec<Source>,
    /// The store's last recovered revision, and the one at which the successor starts.
    revisions: Option<[u64; 2]>,
    /// The reason why the successor may issue revisions that were issued before.
    revision_warning: Option<&'static str>,
    /// The clients that the successor's operators must add again.
    read_only_clients: Vec<ClientId>,
    proposal: PathBuf,
    /// `None` until k operators have signed.
    genesis: Option<PathBuf>,
    /// `None` unless all new replicas were given by their cards.
    cluster_file: Option<PathBuf>,
    #[serde(skip)]
    loss: Loss,
}

impl Recover {
    pub fn run(self) -> ExitCode {
        self.format.format.end(self.recover().map(|output| (output, ExitCode::Yes)), |output| self.show(output))
    }

    fn recover(&self) -> Result<Output, Failure> {
        self.fetch.check_sources(&self.sources)?;
        let chain = known_chain(None, Some(&self.home))?;
        let replicas = self.replicas.iter().map(|file| KeysFile::read(file, Role::Replica)).collect::<Result<Vec<_>, _>>()?;
        with_work_files(&self.output, |files| self.build_successor(chain, &replicas, files))
    }

    fn build_successor(&self, chain: Chain, replicas: &[KeysFile], files: Option<&ChunkFiles>) -> Result<Output, Failure> {
        let genesis = chain.head().genesis().clone();
        match genesis.service.name.as_str() {
            "kv" => {
                let (mut salvaged, sources) = self.salvage(chain, KeyValueStore::new(&genesis.service), files)?;
                let lost = LostStore { revision: salvaged.service.revision(), time: salvaged.time };
                let Start { revision, warning } = revision::choose(lost, self.revision_margin, revision::now())?;
                salvaged.service.skip_revisions(revision.saturating_sub(lost.revision));
                let output = self.write((salvaged, sources), replicas)?;
                Ok(Output { revisions: Some([lost.revision, revision]), revision_warning: warning, ..output })
            }
            "null" => self.write(self.salvage(chain, NullService, files)?, replicas),
            other => {
                Err(Failure::configuration(format!("only kv and null are built in: recover {other:?} with pbft_replica::Salvage")))
            }
        }
    }

    /// Rebuilds the newest state that the sources prove.
    fn salvage<S: Service>(
        &self,
        chain: Chain,
        mut service: S,
        files: Option<&ChunkFiles>,
    ) -> Result<(Salvaged<S>, Vec<Source>), Failure> {
        let genesis = chain.head().genesis().clone();
        let mut salvage = Salvage::new(chain).unpacking_into(files);
        let mut reader = Reader {
            salvage: &mut salvage,
            fetch: self.fetch.allowing_gaps(),
            cluster: genesis.cluster_id(),
            output: &self.output,
            files,
        };
        let mut sources = reader.read_all(&self.sources)?;
        if !salvage.has_state() {
            self.load_initial(&genesis, &mut service, files)?;
        }
        let salvaged = salvage.finish(service).map_err(snapshot::failure)?;
        if salvaged.loss.recovered.0 == 0 && sources.iter().all(|source| source.damage.is_some()) {
            return Err(Failure::new(ExitCode::No, "Invalid", "none of the sources is usable"));
        }
        for (source, doubt) in sources.iter_mut().filter(|source| source.has_journal).zip(&salvaged.doubts) {
            source.judge(*doubt);
        }
        Ok((salvaged, sources))
    }

    /// Loads the initial state if the lost cluster was itself a successor.
    fn load_initial(&self, genesis: &Genesis, service: &mut impl Service, files: Option<&ChunkFiles>) -> Result<(), Failure> {
        let home = self.sources.iter().find(|source| source.join(INITIAL_STATE_FILE).exists()).unwrap_or(&self.home);
        unpack_initial_state(FileDisk::open_unlocked_to_read(home).map_err(Failure::io)?, genesis, service, files)
            .map_err(Failure::configuration)
    }

    fn write<S: Service>(&self, (salvaged, sources): (Salvaged<S>, Vec<Source>), replicas: &[KeysFile]) -> Result<Output, Failure> {
        let (chain, loss) = (&salvaged.chain, salvaged.loss);
        replicas.iter().try_for_each(|replica| check_keys_are_new(replica, chain))?;
        let succession = salvaged.successor(replicas.iter().map(|file| file.keys.into()).collect());
        succession.successor.check().map_err(Failure::configuration)?;
        reset_settings(&succession.successor, chain.head()).iter().for_each(|warning| print_warning(warning));
        for hazard in succession.successor.hazards() {
            print_warning(&format!("{hazard}, with pbft change parameters once the successor runs"));
        }
        let cluster_file = cluster_file::of_successor(&succession.successor, replicas, &self.home)?;
        let key = SigningKey::of_home(&self.home).ok().filter(|key| chain.head().is_operator(ClientId(key.public())));
        let approval = key.map(|key| key.approve(&succession.digest())).transpose()?;
        let mut folder = FileDisk::open_unlocked(&self.output).map_err(Failure::io)?;
        write_initial_state(&mut folder, &succession.successor, &salvaged.service).map_err(Failure::io)?;
        let path = self.output.join(ClusterFile::FILE);
        let cluster_file = cluster_file.map(|file| file.write(&path).map(|()| path)).transpose()?;
        let cluster_id = succession.successor.cluster_id();
        let mut proposal = Proposal::new(Subject::Succession(Box::new(succession)), chain);
        proposal.add_approvals(approval);
        if !loss.is_complete() {
            print_warning(&restored_access(loss.recovered.0));
            proposal.warnings = loss::describe(&loss, &[]);
        }
        let file = self.output.join(Proposal::SUCCESSOR_FILE);
        proposal.create(&file)?;
        let is_approved = chain.head().amended().operators.is_empty() || proposal.is_approved(chain.head())?;
        let read_only = salvaged.clients.iter().filter(|(_, role)| *role == ClientRole::Read);
        Ok(Output {
            ok: true,
            cluster_id,
            sequence: loss.recovered.0,
            prepared_only: loss.prepared_only,
            highest_seen: loss.highest_seen.0,
            complete: loss.is_complete(),
            journals: loss.journals,
            journals_needed: loss.journals_needed,
            sources,
            revisions: None,
            revision_warning: None,
            read_only_clients: read_only.map(|(entry, _)| entry.signing_key).collect(),
            proposal: file,
            cluster_file,
            genesis: is_approved.then(|| write_successor(&proposal, chain, &self.output)).transpose()?.map(|(genesis, _)| genesis),
            loss,
        })
    }

    fn show(&self, output: &Output) {
        print_text(&format!("Recovered the writes up to sequence number {}.", output.sequence));
        loss::describe(&output.loss, &output.sources).iter().for_each(|line| print_text(line));
        if let Some([last, first]) = output.revisions {
            print_text(&format!("Entries keep their revisions. The store's revision jumps from {last} to {first}."));
        }
        if let Some(reason) = output.revision_warning {
            print_text(&format!("Revisions and fencing tokens MAY REPEAT if the cluster is recovered more than once: {reason}."));
        }
        for client in &output.read_only_clients {
            print_text(&format!(
                "Add the read-only client {client} to the successor: give it an account with only --read, or run \
                 pbft client add --role read in a cluster without accounts."
            ));
        }
        let (folder, proposal) = (escape_path(&self.output), escape_path(&output.proposal));
        print_text(&format!("\nThe successor is cluster {}. Next:", output.cluster_id));
        print_text("- Make sure that no old replica, and no successor built before this one, ever runs again.");
        if let Some(file) = &output.cluster_file {
            if output.genesis.is_none() {
                print_text(&format!("- Have the operators run pbft proposal sign {proposal}, one after another."));
            }
            let file = escape_path(file);
            return print_text(&format!(
                "- Send {folder} to each organisation, which runs pbft ceremony adopt {file} DIR and starts its replica."
            ));
        }
        if output.genesis.is_none() {
            print_text(&format!(
                "- Have the operators run pbft proposal sign {proposal}, then run pbft proposal submit {proposal}."
            ));
        }
        print_text(&format!(
            "- Copy {folder}/genesis.toml and {folder}/{INITIAL_STATE_FILE} into each new replica's home, write its config.toml, and start it.\n\
             - In each client's and operator's home, replace genesis.toml, delete hand-offs, and list the new addresses in config.toml.\n  \
             Before that, pbft proposal show {proposal} --home HOME proves to its owner that the operators chose this successor."
        ));
    }
}

/// Refuses a replica whose keys the lost cluster has used, such as one that is given by its card from the first ceremony.
fn check_keys_are_new(replica: &KeysFile, chain: &Chain) -> Result<(), Failure> {
    let mut keys = [replica.keys.signing_key, replica.keys.transport_key].into_iter();
    let Some(key) = keys.find(|key| chain.head().has_listed(*key)) else { return Ok(()) };
    let mut failure: Failure = pbft_changes::Error::Refused(ChangeError::KeyInUse(key)).into();
    if let Some(card) = &replica.card {
        failure.message = format!(
            "the card of {} lists a key of the lost cluster, and keys are never reused: ask for the card that \
             pbft ceremony card --new-replica writes. Nothing was changed",
            card.name
        );
    }
    Err(failure)
}

/// Writes the successor's `genesis.toml` into `folder` if k operators have signed. Returns the file and the new cluster id.
pub fn write_successor(proposal: &Proposal, chain: &Chain, folder: &Path) -> Result<(PathBuf, Digest), Failure> {
    let (successor, file) = (proposal.approved_successor(chain.head())?, folder.join("genesis.toml"));
    write_finalised(&file, successor)?;
    Ok((file, successor.cluster_id()))
}
