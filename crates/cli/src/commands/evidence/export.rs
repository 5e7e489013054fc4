//! `pbft evidence export`: fetches one proof from the cluster and writes it to a file.

use super::list::collect;
use pbft_admin::changes::find_by_prefix;
use pbft_admin::diagnosis::evidence::{Proof, file};
use pbft_admin::options::home_names;
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_crypto::Digest;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{escape_path, print_stderr, print_text};
use pbft_os::{ExitCode, is_stream};
use serde::Serialize;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Export {
    /// The id shown by `pbft evidence list`, or a unique prefix of it.
    id: String,
    /// The file to write, or `-` for standard output. An existing file is replaced only if it holds the same proof.
    file: PathBuf,
    /// Write text that survives mail and copy-paste, instead of binary data.
    #[arg(long)]
    text: bool,
    #[command(flatten)]
    options: ClientOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    id: String,
    cluster_id: Digest,
    accused: u32,
    kind: &'static str,
    file: PathBuf,
    #[serde(skip)]
    description: String,
}

impl Export {
    pub fn run(mut self) -> ExitCode {
        if self.file.as_os_str() == "-" {
            self.file = PathBuf::from("/dev/stdout");
        }
        // The summary must not become part of the proof.
        let print = if is_stream(&self.file) { print_stderr } else { print_text };
        let exported = self.options.run(|cluster| self.export(cluster));
        self.options.format.end(exported.map(|output| (output, ExitCode::Yes)), |output| {
            print(&format!("{}: {}", escape_path(&output.file), output.description));
        })
    }

    async fn export(&self, cluster: Cluster) -> Result<Output, Failure> {
        let cluster_id = cluster.genesis.cluster_id();
        // A proof never goes out of date, so one that `evidence list` has saved needs no replica.
        let found = match collect(&cluster).await {
            Ok(found) => found,
            Err(failure) => {
                let saved = file::read_folder(&self.options.home.join("evidence"), &cluster.client.chain());
                Some(saved).filter(|saved| find_by_id(saved, &self.id).is_ok()).ok_or(failure)?
            }
        };
        let proof = find_by_id(&found, &self.id)?;
        let evidence = &proof.evidence;
        let write = if self.text { file::write_text } else { file::write };
        write(&self.file, proof)?;
        Ok(Output {
            ok: true,
            id: evidence.id().to_string(),
            cluster_id,
            accused: evidence.accused().0.0,
            kind: evidence.kind().name(),
            file: self.file.clone(),
            description: proof.describe(&home_names(&self.options.home)),
        })
    }
}

fn find_by_id<'a>(found: &'a [Proof], id: &str) -> Result<&'a Proof, Failure> {
    find_by_prefix(found, |proof| proof.evidence.id(), id)?.ok_or_else(|| {
        let message = format!("no reachable replica holds evidence with the id {id:?}: see pbft evidence list");
        Failure::new(ExitCode::No, "NoSuchEvidence", message)
    })
}
