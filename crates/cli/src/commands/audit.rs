//! `pbft audit`: compares replicas' journals offline to find conflicting signed messages.

use super::evidence::{Item, print_items};
use pbft_admin::diagnosis::evidence::{Proof, file};
use pbft_admin::options::find_names;
use pbft_client::command::client_home::read_genesis;
use pbft_crypto::Digest;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_stderr, print_text, print_warning};
use pbft_recovery::audit::{Divergence, Report, Source, audit};
use serde::Serialize;
use std::path::PathBuf;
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
        let genesis = Arc::new(read_genesis(&self.genesis)?);
        let cluster_id = genesis.cluster_id();
        let Report { journals, statements, lies, diverged } = audit(genesis, &self.directories)?;
        let lies = lies.iter().map(|proof| self.item(proof)).collect::<Result<Vec<_>, _>>()?;
        let ok = lies.is_empty() && diverged.is_empty() && journals.iter().all(|source| source.damage.is_none());
        Ok(Output { ok, cluster_id, journals, statements, lies, diverged })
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
