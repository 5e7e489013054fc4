//! `pbft key`: shows a home's public keys, and does its owner's side of a key rotation.

use crate::keyring::{AnyKeys, caller_error};
use crate::public_keys::PREDECESSOR_COMMENT;
use crate::replica_key::NextReplicaKey;
use pbft_admin::ceremony::PublicKeys;
use pbft_admin::ceremony::keyring::public_keys;
use pbft_admin::ceremony::rotation::{NEXT_TRANSPORT_KEY, TransportRotation, next_replica_keys};
use pbft_client::command::client_home::{ClientOptions, Cluster, load_client_home, local_chain};
use pbft_node::read_signing_key;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_stderr, print_text};
use pbft_os::{ExitCode, key_path};
use serde::Serialize;
use std::path::PathBuf;

/// Show public keys, or prepare new keys for a replica, client or operator.
#[derive(clap::Args)]
pub struct KeyCommand {
    #[command(subcommand)]
    command: KeySubcommand,
}

#[derive(clap::Subcommand)]
enum KeySubcommand {
    Show(Show),
    /// Generate the next signing and transport keys of a replica, and print their public keys.
    ///
    /// The keys wait in keys/ until `pbft member rotate` has taken effect. The running replica then switches to them, erases the
    /// old ones and keeps its data. Repeating this command before that prints the same keys.
    #[command(after_help = "Example:\
            \n  pbft key rotate --home net/replica-2 > next.toml\
            \n  pbft member rotate 2 --with next.toml --post --home net/operator")]
    Rotate {
        #[command(flatten)]
        show: Show,
        #[command(flatten)]
        signing_key: NextReplicaKey,
    },
    RotateTransport(RotateTransport),
}

/// Print the public keys of a replica, client or operator, as `pbft keygen` did.
///
/// The output is the input for `pbft account grant --key`, `pbft client add` and `pbft genesis add`. The home needs only keys/.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft key show --home replica > alpha.toml\n  pbft key show --home net/client-0 -o json")]
struct Show {
    /// The directory that contains keys/.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Shown {
    ok: bool,
    #[serde(flatten)]
    keys: PublicKeys,
}

/// Generate a new transport key for a client or operator, or switch to it.
///
/// Without --finish, this creates keys/transport.next.key and prints the public keys. An operator then submits them with
/// `pbft account grant ACCOUNT --key FILE --post`, or with `pbft client rotate` in a cluster without accounts. After that, only the
/// new key can connect. With --finish, this tests the new key against the cluster and replaces keys/transport.key with it. The signing
/// key, which identifies the client, does not change.
///
/// For a replica, use `pbft key rotate`. An operator submits its own new key. With accounts and a threshold above 1, replace an
/// operator instead: see `pbft operator`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft key rotate-transport --home net/client-0 > new.toml\
        \n  pbft client rotate new.toml --home net/operator\
        \n  pbft key rotate-transport --home net/client-0 --finish")]
struct RotateTransport {
    /// Switch to the new key, after the operators have admitted it.
    #[arg(long)]
    finish: bool,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    #[serde(flatten)]
    keys: PublicKeys,
    /// The file that holds the new secret key.
    file: PathBuf,
    /// Whether the new key is in use.
    finished: bool,
}

impl KeyCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            KeySubcommand::Show(show) => show.run(),
            KeySubcommand::Rotate { show, signing_key } => show.rotate(&signing_key),
            KeySubcommand::RotateTransport(rotate) => {
                rotate.client.format.end(rotate.rotate().map(|output| (output, ExitCode::Yes)), show)
            }
        }
    }
}

impl Show {
    fn run(&self) -> ExitCode {
        let keys = public_keys(&AnyKeys, &self.home, &key_path(&self.home, "transport.key"));
        let shown = keys.map(|keys| (Shown { ok: true, keys }, ExitCode::Yes));
        self.output.format.end(shown.map_err(Failure::from), |shown| print_text(&shown.keys.to_string()))
    }

    fn rotate(&self, signing_key: &NextReplicaKey) -> ExitCode {
        let keys = next_replica_keys(&self.home, signing_key.choice(), || local_chain(&self.home).map_err(caller_error));
        let shown = keys.map(|keys| (Shown { ok: true, keys }, ExitCode::Yes));
        self.output.format.end(shown.map_err(Failure::from), |shown| {
            if let Ok(present) = read_signing_key(&key_path(&self.home, "signing.key")) {
                print_text(&format!("{PREDECESSOR_COMMENT}{}", present.public()));
            }
            print_text(&shown.keys.to_string());
        })
    }
}

impl RotateTransport {
    fn rotate(&self) -> Result<Output, Failure> {
        let home = &self.client.home;
        let rotation = TransportRotation::of_home(home)?;
        let file = if self.finish {
            rotation.finish(|| check_next_key(&self.client).map_err(caller_error))?
        } else {
            load_client_home(home)?;
            rotation.begin()?
        };
        Ok(Output { ok: true, keys: public_keys(&AnyKeys, home, &file)?, file, finished: self.finish })
    }
}

/// Checks that a quorum accepts connections with this home's new transport key.
pub fn check_next_key(client: &ClientOptions) -> Result<(), Failure> {
    let timeout = client.timeout;
    client.run_with(NEXT_TRANSPORT_KEY, async move |cluster: Cluster| {
        cluster.client.wait_for_quorum(timeout).await.map_err(|error| cluster.failure(&error))
    })
}

fn show(output: &Output) {
    if output.finished {
        return print_text(&format!("transport key {} is in use", output.keys.transport_key));
    }
    print_text(&output.keys.to_string());
    print_stderr(&format!("The secret key is in {}: keep it private.", escape_path(&output.file)));
    print_stderr(
        "Send these lines to an operator, to submit with `pbft account grant ACCOUNT --key FILE --post` (and the client's --user, if it \
         has one), or with `pbft client rotate` in a cluster without accounts. Then run this command again with --finish.",
    );
    print_stderr("In a cluster with accounts and a threshold above 1, an operator is replaced instead: see `pbft operator`.");
}
