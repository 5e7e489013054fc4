//! `pbft snapshot verify`: checks a snapshot file offline against a genesis.

use crate::commands::fetch_options::FetchOptions;
use crate::commands::receipt::Trust;
use pbft_crypto::Digest;
use pbft_message::Epoch;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, print_text};
use pbft_recovery::snapshot::{Extent, Verified, verify};
use serde::Serialize;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Verify {
    /// A file or directory written by `pbft snapshot save`, or a repository of `pbft backup`. It may come from any replica.
    file: PathBuf,
    /// The genesis of the cluster.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Refuse a backup that was certified before this epoch. By default, the epochs are refused in which the hand-offs beside the
    /// genesis show more than f replicas' keys to be retired.
    #[arg(long, value_name = "N")]
    min_epoch: Option<u64>,
    #[command(flatten)]
    fetch: FetchOptions,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    cluster_id: Digest,
    #[serde(flatten)]
    extent: Extent,
    /// The replicas whose signatures certify the state.
    signers: Vec<u32>,
}

impl Verify {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.verify().map(|output| (output, ExitCode::Yes)), |output| {
            let Output { extent, signers, .. } = output;
            print_text(&format!("valid {extent}"));
            if !signers.is_empty() {
                print_text(&format!("state {} is certified by replicas {signers:?}", extent.state_root.short()));
            }
        })
    }

    fn verify(&self) -> Result<Output, Failure> {
        let trust = Trust::read(Some(&self.genesis), None, self.min_epoch)?;
        let cluster_id = trust.known().cluster_id();
        let backup = self.fetch.local(&self.file, cluster_id, &std::env::temp_dir())?;
        let Verified { extent, signers } = verify(backup.as_ref(), trust.known(), self.min_epoch.map(Epoch))?;
        Ok(Output { ok: true, cluster_id, extent, signers: signers.iter().map(|signer| signer.0).collect() })
    }
}
