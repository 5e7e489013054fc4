//! `pbft snapshot save`: writes a replica's newest stable state and its certificate to a file.

use super::{failure, folder_and_name};
use crate::client_home::read_genesis;
use crate::commands::data::data_directory;
use crate::failure::Failure;
use crate::output::{FormatOption, print_text};
use pbft_crypto::Digest;
use pbft_message::{Authenticator, Genesis, StableCertificate};
use pbft_node::ExitCode;
use pbft_protocol::execution::FrozenState;
use pbft_replica::{BackupError, newest_stable_state};
use pbft_services::{kv::KeyValueStore, null::NullService};
use pbft_storage::{FileDisk, Identity, Journal, LockError, write_snapshot};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum number of reads of a running replica's data, since it may compact its journal during a read.
const MAX_ATTEMPTS: usize = 5;

#[derive(clap::Args)]
pub struct Save {
    /// The replica's home.
    #[arg(value_name = "DIR")]
    home: PathBuf,
    /// The file to write.
    file: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    cluster_id: Digest,
    sequence: u64,
    state_root: Digest,
    file: PathBuf,
}

impl Save {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.save().map(|output| (output, ExitCode::Yes)), |output| {
            print_text(&format!("{}: saved the state at sequence number {}", output.file.display(), output.sequence));
        })
    }

    fn save(&self) -> Result<Output, Failure> {
        let genesis = Arc::new(read_genesis(&self.home.join("genesis.toml"))?);
        let (identity, (state, certificate)) = read(&data_directory(&self.home), &genesis)?;
        let (folder, name) = folder_and_name(&self.file)?;
        let mut folder = FileDisk::open_unlocked(folder).map_err(Failure::io)?;
        let label = (&identity, certificate.sequence.0);
        write_snapshot(&mut folder, name, label, &state.header(&certificate), state.chunks().map(Ok))
            .map_err(|error| failure(error.into()))?;
        Ok(Output {
            ok: true,
            cluster_id: genesis.cluster_id(),
            sequence: certificate.sequence.0,
            state_root: certificate.digest,
            file: self.file.clone(),
        })
    }
}

type StableState = (Identity, (FrozenState, StableCertificate));

/// Reads the newest stable state. A running replica's files are read without the lock: a concurrent change causes an error
/// and a retry, never a wrong state, because the result is checked against its certificate.
fn read(data: &Path, genesis: &Arc<Genesis>) -> Result<StableState, Failure> {
    let named = |failure: Failure| Failure { message: format!("{}: {failure}", data.display()), ..failure };
    match FileDisk::open_to_read(data) {
        Ok(disk) => newest(disk, genesis).map_err(named),
        Err(LockError::Locked { .. }) => {
            let read = || newest(FileDisk::open_unlocked_to_read(data).map_err(Failure::io)?, genesis).map_err(named);
            let mut found = read();
            for _ in 1..MAX_ATTEMPTS {
                found = found.or_else(|_| read());
            }
            found
        }
        Err(error) => Err(Failure::io(error)),
    }
}

fn newest(disk: FileDisk, genesis: &Arc<Genesis>) -> Result<StableState, Failure> {
    let authenticator = Authenticator::new(genesis.clone());
    let identity = Journal::read(disk.share(), |_, _| {}).map_err(|error| failure(error.into()))?.identity;
    if identity.cluster != genesis.cluster_id() {
        return Err(Failure::configuration(format!("the journal belongs to {identity}, which does not match this genesis")));
    }
    let disks = (disk.share(), disk);
    let found: Result<_, BackupError> = match genesis.service.name.as_str() {
        "kv" => newest_stable_state(disks, KeyValueStore::new(&genesis.service), &authenticator),
        "null" => newest_stable_state(disks, NullService, &authenticator),
        other => {
            return Err(Failure::configuration(format!(
                "the genesis names the service {other}, but only kv and null are built in"
            )));
        }
    };
    Ok((identity, found.map_err(failure)?))
}
