//! `pbft service export`: writes a program's state to a file of JSON lines.

use crate::commands::fetch_options::FetchOptions;
use crate::commands::kv::{require_data_access, store_failure};
use crate::commands::receipt::Trust;
use crate::commands::snapshot::{replay, scratch_directory};
use clap::Arg;
use clap::builder::ArgPredicate;
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_kv::Store;
use pbft_kv::state_file::{self, add_end, add_header, add_line};
use pbft_message::Genesis;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{escape_path, print_stderr, print_text, print_warning};
use pbft_os::paths::PathError;
use pbft_os::{ExitCode, Kind, Output, is_stream};
use pbft_program::{ProgramCommand, ProgramService};
use pbft_protocol::service::OnDisk;
use pbft_services::kv::Interval;
use pbft_services::kv::program::timer_keys;
use serde::Serialize;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const STATE: Kind = Kind { name: "an export", private: true, replaces: Some(|start| start.starts_with(b"{\"number\":")) };

/// Write a program's state to a file of JSON lines, from a running cluster or from a backup.
///
/// The file has the entries and timers as they were after one call, whose number is in its first line. `pbft calls --after` continues
/// from there without a gap, and a new cluster can start from the file. From a cluster, you get the keys that you may read.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
    \n  pbft service export state.jsonl --home net/client-0\
    \n  pbft service export state.jsonl --from backup/ --genesis net/genesis.toml")]
#[command(mut_arg("home", optional_beside_a_genesis))]
pub struct Export {
    /// The file to write, which only its owner may read. It replaces only an earlier export. /dev/stdout prints the state.
    file: PathBuf,
    /// Read this backup instead of the cluster: a file or directory of `pbft snapshot save`, or a repository of `pbft backup`.
    #[arg(long, value_name = "BACKUP")]
    from: Option<PathBuf>,
    /// With --from: the genesis of the cluster, if it is not the one in --home.
    #[arg(long, value_name = "FILE", requires = "from")]
    genesis: Option<PathBuf>,
    /// With --from: refuse a backup that was certified before this epoch, as `pbft snapshot verify` does.
    #[arg(long, value_name = "N", requires = "from")]
    min_epoch: Option<u64>,
    #[command(flatten)]
    fetch: FetchOptions,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Exported {
    ok: bool,
    /// The number of the last call in the state.
    number: u64,
    entries: u64,
    partial: bool,
}

impl Export {
    pub fn run(self) -> ExitCode {
        self.client.format.end(self.export().map(|exported| (exported, ExitCode::Yes)), |Exported { number, entries, .. }| {
            let summary = format!("{}: {entries} entries and timers, as they were after call {number}", escape_path(&self.file));
            if is_stream(&self.file) { print_stderr(&summary) } else { print_text(&summary) }
        })
    }

    fn export(&self) -> Result<Exported, Failure> {
        let output = STATE.create(&self.file).map_err(|error| self.unwritten(error))?;
        let exported = match &self.from {
            Some(backup) => self.copy_backup(backup, &output)?,
            None => self.client.run(|cluster| self.copy_cluster(cluster, &output))?,
        };
        output.commit().map_err(|error| self.unwritten(error))?;
        if exported.partial {
            print_warning("this client may not read all keys, so the file has only a part of the state, and no timers");
        }
        Ok(exported)
    }

    async fn copy_cluster(&self, cluster: Cluster, output: &Output) -> Result<Exported, Failure> {
        require_program(&cluster.genesis)?;
        require_data_access(&cluster.client)?;
        let store = Store::new(cluster.client);
        let failure = |error| store_failure(&store, error);
        let mut export = state_file::Export::begin(&store).await.map_err(failure)?;
        while let Some(lines) = export.next().await.map_err(failure)? {
            output.file().write_all(&lines).map_err(|error| self.unwritten(error))?;
        }
        Ok(Exported { ok: true, number: export.number, entries: export.lines, partial: export.is_partial })
    }

    fn copy_backup(&self, backup: &Path, output: &Output) -> Result<Exported, Failure> {
        let trust = Trust::read(self.genesis.as_deref(), Some(&self.client.home), self.min_epoch)?;
        let genesis = trust.known().head().genesis();
        require_program(genesis)?;
        let scratch = scratch_directory()?;
        let without_program = ProgramService::new(genesis, Arc::new(ProgramCommand::new(&[], Path::new("."), &[])));
        let mut service = replay(backup, &self.fetch, &trust, self.min_epoch, scratch.path(), without_program)?;
        let message = "the backup is from before the cluster had migrated, or had loaded its first state: take a newer one";
        let version = service.state_version().unwrap_or(1);
        let store = service.store_mut().filter(|store| !store.is_loading()).ok_or_else(|| Failure::configuration(message))?;
        let mut exported = Exported { ok: true, number: store.revision(), entries: 0, partial: false };
        let mut file = BufWriter::new(output.file());
        let mut line = Vec::new();
        add_header(&mut line, exported.number, version, false);
        let mut written = file.write_all(&line);
        for keys in [Interval::prefix(""), timer_keys()] {
            store.walk_at(keys, exported.number, |key, value| {
                line.clear();
                add_line(&mut line, key, value);
                exported.entries = exported.entries.saturating_add(1);
                if written.is_ok() {
                    written = file.write_all(&line);
                }
                written.is_ok()
            });
        }
        line.clear();
        add_end(&mut line);
        written.and_then(|()| file.write_all(&line)).and_then(|()| file.flush()).map_err(|error| self.unwritten(error))?;
        store.storage_failure().map_or(Ok(exported), |error| Err(Failure::io(error)))
    }

    fn unwritten(&self, error: io::Error) -> Failure {
        PathError::write(&self.file, error).into()
    }
}

/// The folder then serves only as a source of hand-offs.
fn optional_beside_a_genesis(home: Arg) -> Arg {
    home.required(false).required_unless_present("genesis").default_value_if("genesis", ArgPredicate::IsPresent, ".")
}

fn require_program(genesis: &Genesis) -> Result<(), Failure> {
    let message = "only a service program's state can be exported: for the store, use etcdctl snapshot save or pbft backup";
    if genesis.service.program { Ok(()) } else { Err(Failure::new(ExitCode::Configuration, "WrongService", message)) }
}
