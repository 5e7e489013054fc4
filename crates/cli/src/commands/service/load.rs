//! `pbft service digest` and `pbft service load`: the state from which a program's cluster starts.

use pbft_client::command::client_home::{ClientOptions, load_client_home};
use pbft_kv::state_file::FirstState;
use pbft_kv::store_access::require_no_operator;
use pbft_message::{MAX_KEY_BYTES, MAX_VALUE_BYTES, ServiceParameters};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, print_text};
use serde::Serialize;
use std::path::PathBuf;

/// Check a file of a program's state, and print the digest by which a genesis names it.
///
/// The digest depends on the entries and timers, and not on their order or on how the file was saved.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft service digest state.jsonl")]
pub struct Digest {
    /// A file of JSON lines, such as {"key": "alice", "value": "7"}.
    file: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

/// Send a new cluster the state that its genesis names.
///
/// The cluster takes no calls until then. Any client that may write can do it, because the replicas take only the state with that digest.
/// After an interruption, run it again to continue.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft service load state.jsonl --home alpha/client")]
pub struct Load {
    /// The file that was given to `pbft ceremony combine --state`.
    file: PathBuf,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    digest: pbft_crypto::Digest,
    entries: u64,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    already_done: Option<bool>,
}

impl Output {
    const fn of(state: &FirstState, already_done: Option<bool>) -> (Self, ExitCode) {
        (Self { ok: true, digest: state.digest, entries: state.count, bytes: state.bytes, already_done }, ExitCode::Yes)
    }
}

/// Limits that no cluster exceeds.
fn widest_limits() -> ServiceParameters {
    ServiceParameters { max_key_bytes: MAX_KEY_BYTES, max_value_bytes: MAX_VALUE_BYTES, ..ServiceParameters::default() }
}

impl Digest {
    pub fn run(self) -> ExitCode {
        let state = FirstState::read(&self.file, &widest_limits());
        self.output.format.end(state.map(|state| Output::of(&state, None)), |Output { digest, entries, bytes, .. }| {
            print_text(&format!("{digest}\n{entries} entries and timers, which count for {bytes} bytes of the quota"));
        })
    }
}

impl Load {
    pub fn run(self) -> ExitCode {
        self.client.format.end(self.load(), |output| match output.already_done {
            Some(true) => print_text("The cluster has loaded this state already. Nothing was changed."),
            _ => print_text(&format!("Loaded {} entries and timers. The cluster takes calls now.", output.entries)),
        })
    }

    fn load(&self) -> Result<(Output, ExitCode), Failure> {
        let genesis = load_client_home(&self.client.home)?.config.genesis;
        let state = FirstState::read(&self.file, &genesis.service)?;
        self.client.run(|cluster| async move {
            require_no_operator(&cluster.client)?;
            let was_incomplete = state.load(&cluster.client).await?;
            Ok(Output::of(&state, Some(!was_incomplete)))
        })
    }
}
