//! `pbft evidence verify`: checks an evidence file offline against a genesis.

use super::comparison::Comparison;
use pbft_admin::ceremony::Names;
use pbft_admin::diagnosis::evidence::file;
use pbft_admin::options::find_names;
use pbft_client::command::client_home::find_genesis;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::Genesis;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{FormatOption, by_ok, print_text};
use pbft_text::ReadError;
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(clap::Args)]
pub struct Verify {
    /// An evidence file written by `pbft evidence list`, `pbft evidence export` or `pbft audit`, or any text that quotes
    /// the form of `export --text`; `-` reads standard input.
    file: PathBuf,
    /// The genesis of the cluster.
    #[arg(long, value_name = "FILE", required_unless_present = "home")]
    genesis: Option<PathBuf>,
    /// A directory that contains the cluster's genesis.toml.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    /// The cluster id in the file.
    cluster_id: Option<Digest>,
    accused: Option<u32>,
    kind: Option<&'static str>,
    /// The epoch in which `accused` is the replica's id, and its signing key. Only for valid evidence.
    epoch: Option<u64>,
    accused_key: Option<PublicKey>,
    reason: String,
    #[serde(skip)]
    comparison: Option<Comparison>,
}

impl Verify {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.verify().map(|output| by_ok(output.ok, output)), show)
    }

    fn verify(&self) -> Result<Output, Failure> {
        let genesis = find_genesis(self.genesis.as_deref(), self.home.as_deref())?;
        match read_input(&self.file, file::LIMIT).and_then(file::binary_form) {
            Ok(bytes) => Ok(verify_bytes(&find_names(self.genesis.as_deref(), self.home.as_deref()), genesis, &bytes)),
            Err(ReadError::Io(error)) => Err(Failure::io(format!("cannot read {}: {error}", input_name(&self.file)))),
            Err(error) => Ok(not_evidence(&error.to_string())),
        }
    }
}

fn not_evidence(cause: &str) -> Output {
    Output {
        ok: false,
        cluster_id: None,
        accused: None,
        kind: None,
        epoch: None,
        accused_key: None,
        reason: format!("not an evidence file: {cause}"),
        comparison: None,
    }
}

fn verify_bytes(names: &Names, genesis: Genesis, bytes: &[u8]) -> Output {
    let contents = match file::decode(bytes) {
        Ok(contents) => contents,
        Err(error) => return not_evidence(&error.to_string()),
    };
    let cluster_id = Some(contents.cluster);
    let (accused, kind) = (Some(contents.evidence.accused().0.0), Some(contents.evidence.kind().name()));
    let output = |ok, reason| Output { ok, cluster_id, accused, kind, epoch: None, accused_key: None, reason, comparison: None };
    match contents.verify(Arc::new(genesis)) {
        Ok(proof) => Output {
            epoch: Some(proof.chain.epoch().0),
            accused_key: proof.accused_key(),
            comparison: Comparison::of(&proof.evidence),
            ..output(true, proof.describe(names))
        },
        Err(error) => output(false, error.to_string()),
    }
}

fn show(output: &Output) {
    match output.ok {
        true => print_text(&format!("valid: {}", output.reason)),
        false => print_text(&format!("INVALID: {}", output.reason)),
    }
    if let Some(comparison) = &output.comparison {
        comparison.print();
    }
}
