//! `pbft recover`: builds the successor of a cluster that has lost more than f replicas (R22).

use crate::commands::fetch_options::{FetchOptions, local};
use crate::public_keys::KeysFile;
use pbft_admin::ceremony::Role;
use pbft_admin::ceremony::profile::Profile;
use pbft_client::command::client_home::{known_chain, read_client_home};
use pbft_client::command::signing_key::SigningKey;
use pbft_crypto::Digest;
use pbft_message::{ClientId, Genesis};
use pbft_node::built_in::{ServiceError, listed_names};
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_text, print_warning};
use pbft_os::{CommandLine, ExitCode, parent_directory};
use pbft_protocol::service::Service;
use pbft_recovery::backup::Fetch;
use pbft_recovery::successor::{NewReplica, RaisedRevision, Recovery, Source, Successor, describe_loss, raise_revision};
use pbft_replica::{INITIAL_STATE_FILE, Loss};
use pbft_services::kv::is_store;
use serde::Serialize;
use std::path::{Path, PathBuf};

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
    /// The command that starts the service's program, in the current directory. Only a cluster that had not migrated to rounds needs
    /// it. No command is ever taken from a file.
    #[arg(long, value_name = "COMMAND")]
    service: Option<CommandLine>,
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
    #[serde(skip)]
    is_store: bool,
    #[serde(skip)]
    is_program: bool,
}

impl Output {
    fn new(successor: Successor, raised: Option<RaisedRevision>, lost: &Genesis) -> Self {
        let Successor { cluster_id, loss, sources, read_only_clients, proposal, genesis, cluster_file } = successor;
        Self {
            ok: true,
            cluster_id,
            sequence: loss.recovered.0,
            prepared_only: loss.prepared_only,
            highest_seen: loss.highest_seen.0,
            complete: loss.is_complete(),
            journals: loss.journals,
            journals_needed: loss.journals_needed,
            sources,
            revisions: raised.map(|raised| [raised.last, raised.first]),
            revision_warning: raised.and_then(|raised| raised.warning),
            read_only_clients,
            proposal,
            genesis,
            cluster_file,
            loss,
            is_store: is_store(lost),
            is_program: lost.service.program,
        }
    }
}

impl Recover {
    pub fn run(self) -> ExitCode {
        self.format.format.end(self.recover().map(|output| (output, ExitCode::Yes)), |output| self.show(output))
    }

    fn recover(&self) -> Result<Output, Failure> {
        self.fetch.check_sources(&self.sources)?;
        let chain = known_chain(None, Some(&self.home))?;
        let replicas = self.replicas.iter().map(|file| read_replica(file)).collect::<Result<Vec<_>, _>>()?;
        let genesis = chain.head().genesis().clone();
        let service = self.new_service(&genesis)?;
        let mut recovery = Recovery::begin(chain, &self.output)?;
        for source in &self.sources {
            if let Some(damage) = self.add(&mut recovery, source, genesis.cluster_id())? {
                let source = source.display();
                print_warning(&format!("{source} is used only as far as it is valid, or other sources complete it: {damage}"));
            }
        }
        let mut recovered = recovery.finish(service, &self.home)?;
        let raised = raise_revision(&mut recovered, self.revision_margin)?;
        let profile = read_client_home(&self.home).map_or(Profile::Wan, |home| Profile::like(home.network));
        let plan = recovered.plan(&replicas, &self.home, profile, &print_warning)?;
        let key = SigningKey::of_home(&self.home).ok().filter(|key| plan.is_operator(ClientId(key.public())));
        let approval = key.map(|key| key.approve(&plan.digest())).transpose()?;
        Ok(Output::new(plan.write(approval, &print_warning)?, raised, &genesis))
    }

    fn new_service(&self, genesis: &Genesis) -> Result<Box<dyn Service>, Failure> {
        let homes = [self.sources.as_slice(), std::slice::from_ref(&self.home)].concat();
        pbft_node::built_in::service_for_replay(genesis, self.service.clone(), &homes).map_err(|error| match error {
            ServiceError::Unknown(_) => Failure::configuration(format!(
                "only {} are built in: recover {:?} with pbft_replica::Salvage",
                listed_names(),
                genesis.service.name
            )),
            error => error.into(),
        })
    }

    /// Adds a source, which is first fetched if it is a repository. Returns its damage.
    fn add(&self, recovery: &mut Recovery, source: &Path, cluster: Digest) -> Result<Option<String>, Failure> {
        let fetch = Fetch { allows_gaps: true, ..self.fetch.select(Some(cluster)) };
        match local(&fetch, source, parent_directory(&self.output)) {
            Ok(local) => Ok(recovery.add(source, local)?),
            Err(failure) if failure.code == "Invalid" => {
                let advice = "fetch an earlier backup with pbft backup fetch --backup NUMBER, and give that too";
                let damage = format!("{failure}. Nothing of this repository is used: {advice}");
                recovery.add_unusable(source, damage.clone());
                Ok(Some(damage))
            }
            Err(failure) => Err(failure),
        }
    }

    fn show(&self, output: &Output) {
        print_text(&format!("Recovered the writes up to sequence number {}.", output.sequence));
        describe_loss(&output.loss, &output.sources).iter().for_each(|line| print_text(line));
        if let Some([last, first]) = output.revisions {
            print_text(&format!("Entries keep their revisions. The store's revision jumps from {last} to {first}."));
        }
        if let Some(reason) = output.revision_warning {
            print_text(&format!("Revisions and fencing tokens MAY REPEAT if the cluster is recovered more than once: {reason}."));
        }
        let advice = if output.is_store {
            "give it an account with only --read, or run pbft client add --role read in a cluster without accounts"
        } else {
            "run pbft client add --role read"
        };
        for client in &output.read_only_clients {
            print_text(&format!("Add the read-only client {client} to the successor: {advice}."));
        }
        let (folder, proposal) = (escape_path(&self.output), escape_path(&output.proposal));
        print_text(&format!("\nThe successor is cluster {}. Next:", output.cluster_id));
        print_text("- Make sure that no old replica, and no successor built before this one, ever runs again.");
        if output.is_program {
            print_text(
                "- Give each new replica the program: set command under [service] in its config.toml, or adopt with --service.",
            );
        }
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

fn read_replica(file: &Path) -> Result<NewReplica, Failure> {
    let KeysFile { keys, card, .. } = KeysFile::read(file, Role::Replica)?;
    Ok(NewReplica { keys: keys.into(), card })
}
