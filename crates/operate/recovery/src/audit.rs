//! `pbft audit`: compares replicas' journals offline to find conflicting signed messages.

use super::data::open_to_read;
use super::evidence::{Item, print_items};
use pbft_command::client_home::read_genesis;
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, escape_path, print_stderr, print_text, print_warning};
use pbft_crypto::Digest;
use pbft_diagnosis::evidence::{Proof, file};
use pbft_message::{Authenticator, Chain, Epoch, codec};
use pbft_options::find_names;
use pbft_process::ExitCode;
use pbft_protocol::agreement::Record;
use pbft_replica::{Audit, EpochCursor, NeededSnapshot, read_hand_offs};
use pbft_storage::Journal;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Compare journals to find replicas that signed conflicting messages.
///
/// The journals are only read, and need not come from honest replicas: every signature is verified, so an honest replica is
/// never accused. A damaged journal is read up to the damage. A journal from another cluster or in another format is reported
/// and ignored.
///
/// Exit code 0 if no replica is accused, 1 if one is, 6 if none is but a journal could not be read completely.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft audit net/replica-1 net/replica-2 net/replica-3 --genesis net/genesis.toml\
        \n  pbft audit copies/* --genesis net/genesis.toml --output proofs -o json")]
pub struct AuditCommand {
    /// Homes or data directories of stopped replicas, or copies of them.
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// The genesis of the cluster.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Write each proof to a file in this directory, for `pbft evidence verify`.
    #[arg(long = "output", value_name = "DIR")]
    export: Option<PathBuf>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    /// True if no replica is accused and all journals were read completely.
    ok: bool,
    cluster_id: Digest,
    journals: Vec<Source>,
    /// Number of distinct signed statements compared.
    statements: usize,
    lies: Vec<Item>,
    /// Replicas that signed two different states for one checkpoint.
    diverged: Vec<Divergence>,
}

/// A journal that was read.
#[derive(Serialize)]
struct Source {
    directory: PathBuf,
    /// `None` if the journal's owner is not a replica of this cluster.
    replica: Option<u32>,
    records: u64,
    /// Location and kind of the damage, or `None` if the journal is intact.
    damage: Option<String>,
    /// A snapshot that the journal needs is missing or damaged. Snapshots hold no votes, so the audit is complete without it.
    warning: Option<String>,
}

#[derive(Serialize)]
struct Divergence {
    replica: u32,
    epoch: u64,
    sequence: u64,
}

impl AuditCommand {
    pub fn run(self) -> ExitCode {
        let with_code = |output: Output| {
            let code = match output.accuses_any() {
                true => ExitCode::No,
                false if output.ok => ExitCode::Yes,
                false => ExitCode::Io,
            };
            (output, code)
        };
        self.output.format.end(self.audit().map(with_code), show)
    }

    fn audit(&self) -> Result<Output, Failure> {
        let mut chain = Chain::new(Arc::new(read_genesis(&self.genesis)?));
        for directory in &self.directories {
            // A damaged or forged journal is reported below.
            let hand_offs = read_hand_offs(open_to_read(directory)?).map(|(_, hand_offs)| hand_offs).unwrap_or_default();
            chain = chain.extend(&hand_offs).unwrap_or(chain);
        }
        // Statements of different epochs never conflict.
        let epochs: Vec<Chain> = (0..=chain.epoch().0).filter_map(|epoch| chain.up_to(Epoch(epoch))).collect();
        let mut audits: Vec<Audit> = epochs.iter().cloned().map(Authenticator::for_chain).map(Audit::new).collect();
        let journals = self.directories.iter().map(|directory| read(directory, &chain, &mut audits));
        let journals: Vec<Source> = journals.collect::<Result<_, _>>()?;
        let (mut lies, mut diverged) = (Vec::new(), Vec::new());
        for (audit, chain) in audits.iter().zip(&epochs) {
            for evidence in audit.lies() {
                lies.push(self.item(&Proof { chain: chain.clone(), evidence: evidence.clone() })?);
            }
            let epoch = chain.epoch().0;
            diverged.extend(audit.diverged().map(|(replica, sequence)| Divergence {
                replica: replica.0,
                epoch,
                sequence: sequence.0,
            }));
        }
        Ok(Output {
            ok: lies.is_empty() && diverged.is_empty() && journals.iter().all(|source| source.damage.is_none()),
            cluster_id: chain.cluster_id(),
            journals,
            statements: audits.iter().map(Audit::statements).sum(),
            lies,
            diverged,
        })
    }

    fn item(&self, proof: &Proof) -> Result<Item, Failure> {
        let file = self.export.as_ref().map(|folder| file::write_into(folder, proof)).transpose()?;
        Ok(Item::new(proof, &find_names(Some(&self.genesis), None), file))
    }
}

impl Output {
    fn accuses_any(&self) -> bool {
        !self.lies.is_empty() || !self.diverged.is_empty()
    }
}

/// Feeds one journal to the audit. A faulty replica must not be able to block the audit with a bad journal, so damage is only
/// recorded and the records before it are used. Fails only if the directory cannot be opened.
fn read(directory: &Path, chain: &Chain, audits: &mut [Audit]) -> Result<Source, Failure> {
    let mut cursor = EpochCursor::default();
    let (mut undecoded, mut records, mut needed) = (None, 0_u64, NeededSnapshot::default());
    let read = Journal::inspect(open_to_read(directory)?, |place, bytes| match codec::decode::<Record>(bytes) {
        Ok(record) => {
            records = records.saturating_add(1);
            needed.read(&record);
            let (epoch, record) = match record {
                Record::PastEvidence(epoch, evidence) => (epoch, Record::Evidence(evidence)),
                record => (cursor.advance(&record), record),
            };
            audits.get_mut(usize::try_from(epoch.0).unwrap_or(usize::MAX)).into_iter().for_each(|audit| audit.read(record.clone()));
        }
        Err(_) => drop(undecoded.get_or_insert_with(|| format!("{}, offset {}", place.file, place.offset))),
    });
    let journal = match read {
        Ok(journal) => journal,
        Err(error) => {
            let damage = Some(error.to_string());
            return Ok(Source { directory: directory.to_owned(), replica: None, records, damage, warning: None });
        }
    };
    let warning = needed.check(open_to_read(directory)?, &journal).err().map(|error| error.to_string());
    let summary = journal.summary;
    let foreign = (summary.identity.cluster != chain.cluster_id())
        .then(|| format!("this journal is from another cluster and was ignored: it belongs to {}", summary.identity));
    let undecoded = undecoded.map(|at| format!("{at}: the record does not decode; it was written by another version, or altered"));
    let damage = foreign.or(undecoded);
    let owner = chain.head().history().find_map(|configuration| configuration.replica_with(summary.identity.owner));
    Ok(Source { directory: directory.to_owned(), replica: owner.map(|id| id.0), records, damage, warning })
}

fn show(output: &Output) {
    let records: u64 = output.journals.iter().fold(0, |sum, source| sum.saturating_add(source.records));
    let (journals, statements) = (output.journals.len(), output.statements);
    print_text(&format!("{journals} journals, {records} records, {statements} distinct statements"));
    for source in &output.journals {
        if let Some(warning) = &source.warning {
            print_warning(&format!("{}: {warning}", source.directory.display()));
        }
        if let Some(damage) = &source.damage {
            print_stderr(&format!(
                "pbft: {}: {damage}. Any records before that point were read; ask for another copy.",
                escape_path(&source.directory)
            ));
        }
    }
    if !output.accuses_any() {
        return print_text("no conflicting messages found");
    }
    if !output.lies.is_empty() {
        print_items(&output.lies);
    }
    for Divergence { replica, sequence, .. } in &output.diverged {
        print_text(&format!("replica {replica} signed two states for the checkpoint at {sequence}: it diverged"));
    }
}
