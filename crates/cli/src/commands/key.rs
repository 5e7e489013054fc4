//! `pbft key rotate-transport`: the client's side of a transport key rotation.

use crate::client_home::{ClientHome, ClientOptions, Cluster};
use crate::failure::Failure;
use crate::output::{print_stderr, print_text};
use crate::testnet::random_key;
use pbft_crypto::{PublicKey, read_secret_key, write_secret_key};
use pbft_node::ExitCode;
use serde::Serialize;
use std::fs;
use std::path::{Path, PathBuf};

/// File in `keys/` that holds the new transport key until the rotation is finished.
const NEXT_KEY: &str = "transport.next.key";

/// Rotate a client's or operator's transport key.
#[derive(clap::Args)]
pub struct KeyCommand {
    #[command(subcommand)]
    command: KeySubcommand,
}

#[derive(clap::Subcommand)]
enum KeySubcommand {
    RotateTransport(RotateTransport),
}

/// Generate a new transport key for a client or operator, or switch to it.
///
/// Without --finish, this creates keys/transport.next.key and prints the public keys. An operator then submits them with
/// `pbft client rotate`, after which only the new key can connect. With --finish, this tests the new key against the cluster
/// and replaces keys/transport.key with it. The signing key, which identifies the client, does not change.
///
/// A replica's transport key cannot be rotated: it is part of the genesis, whose hash is the cluster id.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft key rotate-transport --home net/client-0 > new.toml\
        \n  pbft client rotate new.toml --home net/operator\
        \n  pbft key rotate-transport --home net/client-0 --finish")]
struct RotateTransport {
    /// Switch to the new key, after an operator has run `pbft client rotate`.
    #[arg(long)]
    finish: bool,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    signing_key: PublicKey,
    transport_key: PublicKey,
    /// The file that holds the new secret key.
    file: PathBuf,
    /// Whether the new key is in use.
    finished: bool,
}

impl KeyCommand {
    pub fn run(self) -> ExitCode {
        let KeySubcommand::RotateTransport(rotate) = self.command;
        let format = rotate.client.format;
        format.end(rotate.rotate().map(|output| (output, ExitCode::Yes)), show)
    }
}

impl RotateTransport {
    fn rotate(self) -> Result<Output, Failure> {
        let home = self.client.home.clone();
        if home.join("data").is_dir() {
            let message = "this is a replica's home: a replica's transport key is part of the genesis and cannot be changed";
            return Err(Failure::new(ExitCode::Configuration, "Replica", message));
        }
        if self.finish { self.finish(&home) } else { begin(&home) }
    }

    fn finish(self, home: &Path) -> Result<Output, Failure> {
        let (next, file) = (home.join("keys").join(NEXT_KEY), home.join("keys/transport.key"));
        if !next.exists() {
            let message = format!("{} does not exist: run this command without --finish first", next.display());
            return Err(Failure::new(ExitCode::Io, "NotBegun", message));
        }
        check_next_key(&self.client)?;
        fs::rename(&next, &file).map_err(|error| Failure::io(format!("cannot replace {}: {error}", file.display())))?;
        output(home, file, true)
    }
}

/// Checks that a quorum accepts connections with this home's new transport key.
pub fn check_next_key(client: &ClientOptions) -> Result<(), Failure> {
    let timeout = client.timeout;
    client.run_with(NEXT_KEY, async move |cluster: Cluster| {
        cluster.client.wait_for_quorum(timeout).await.map_err(|error| cluster.failure(&error))
    })
}

/// Creates the new key. An existing one is reused, because an operator may already have submitted it.
fn begin(home: &Path) -> Result<Output, Failure> {
    ClientHome::load(home)?;
    let file = home.join("keys").join(NEXT_KEY);
    if !file.exists() {
        write_secret_key(&file, &random_key()?).map_err(Failure::io)?;
    }
    output(home, file, false)
}

fn output(home: &Path, file: PathBuf, finished: bool) -> Result<Output, Failure> {
    let public = |path: &Path| read_secret_key(path).map(|key| key.public()).map_err(Failure::configuration);
    let (signing_key, transport_key) = (public(&home.join("keys/signing.key"))?, public(&file)?);
    Ok(Output { ok: true, signing_key, transport_key, file, finished })
}

fn show(output: &Output) {
    if output.finished {
        return print_text(&format!("transport key {} is in use", output.transport_key));
    }
    print_text(&format!("signing_key   = \"{}\"\ntransport_key = \"{}\"", output.signing_key, output.transport_key));
    print_stderr(&format!("The secret key is in {}: keep it private.", output.file.display()));
    print_stderr("Send these lines to an operator to submit with `pbft client rotate`, then run this command again with --finish.");
}
