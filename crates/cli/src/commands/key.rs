//! `pbft key`: shows a home's public keys, and does its owner's side of a key rotation.

use crate::public_keys::PREDECESSOR_COMMENT;
use crate::replica_key::{NextReplicaKey, used_before};
use pbft_ceremony::PublicKeys;
use pbft_command::client_home::{ClientOptions, Cluster, load_client_home, local_chain};
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, escape_path, print_stderr, print_text};
use pbft_command::signing_key::SigningKey;
use pbft_command::signing_key::random_key;
use pbft_crypto::{PublicKey, SecretKey, key_path, read_secret_key, write_secret_key};
use pbft_files::sync_directory;
use pbft_node::{Home, NEXT_KEY_FILES, read_signing_key};
use pbft_process::ExitCode;
use serde::Serialize;
use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

/// File in `keys/` that holds the new transport key until the rotation is finished.
const NEXT_KEY: &str = "transport.next.key";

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
            KeySubcommand::Show(Show { home, output }) => print_keys(output, public_keys(&home, &key_path(&home, "transport.key"))),
            KeySubcommand::Rotate { show: Show { home, output }, signing_key } => output.format.end(
                next_replica_keys(&home, &signing_key).map(|keys| (Shown { ok: true, keys }, ExitCode::Yes)),
                |shown| {
                    if let Ok(present) = read_signing_key(&key_path(&home, "signing.key")) {
                        print_text(&format!("{PREDECESSOR_COMMENT}{}", present.public()));
                    }
                    print_text(&shown.keys.to_string());
                },
            ),
            KeySubcommand::RotateTransport(rotate) => {
                let format = rotate.client.format;
                format.end(rotate.rotate().map(|output| (output, ExitCode::Yes)), show)
            }
        }
    }
}

fn print_keys(output: FormatOption, keys: Result<PublicKeys, Failure>) -> ExitCode {
    output.format.end(keys.map(|keys| (Shown { ok: true, keys }, ExitCode::Yes)), |shown| print_text(&shown.keys.to_string()))
}

/// Creates a replica's next keys. Existing ones are reused, because operators may already have signed for them.
fn next_replica_keys(home: &Path, option: &NextReplicaKey) -> Result<PublicKeys, Failure> {
    Home::read_config(home)?;
    if !home.join("keys/signing.key").exists() {
        let message = "the replica's keys are not in keys/, so it cannot switch them: replace it instead (pbft member replace)";
        return Err(Failure::configuration(message));
    }
    let [signing, transport] = NEXT_KEY_FILES.map(|name| home.join("keys").join(name));
    if transport.exists() && !signing.exists() {
        return Err(Failure::configuration("the last rotation was interrupted: start the replica to complete it"));
    }
    if !signing.exists() {
        option.check_protection(home)?;
    }
    let given = option.key.given()?;
    if let Some(key) = &given {
        check_next_signing_key(home, &signing, key)?;
    }
    let public = |file: &Path, key: Option<SecretKey>| {
        if !file.exists() {
            write_secret_key(file, &key.map_or_else(random_key, Ok)?).map_err(Failure::io)?;
            // The replica must be able to read the key, also if root has created it.
            let owned = home.join("keys/signing.key").metadata().and_then(|present| lchown(file, Some(present.uid()), None));
            owned.map_err(|error| Failure::io(format!("cannot give {} to the owner of signing.key: {error}", file.display())))?;
        }
        read_signing_key(file).map(|key| key.public()).map_err(Failure::configuration)
    };
    Ok(PublicKeys { signing_key: public(&signing, given)?, transport_key: public(&transport, None)? })
}

/// Refuses a given key that is not new, or that would be ignored because another one waits in the file `next`.
fn check_next_signing_key(home: &Path, next: &Path, key: &SecretKey) -> Result<(), Failure> {
    let present = read_signing_key(&home.join("keys/signing.key"));
    if next.exists() {
        let message = format!(
            "another key waits in {}: finish that rotation, or delete both next keys if no operator has approved them",
            next.display()
        );
        let is_same = read_signing_key(next).is_ok_and(|waiting| waiting == *key);
        return if is_same { Ok(()) } else { Err(Failure::new(ExitCode::Io, "Exists", message)) };
    }
    let is_present = present.is_ok_and(|present| present == *key);
    if is_present || local_chain(home)?.head().has_listed(key.public()) { Err(used_before(key)) } else { Ok(()) }
}

impl RotateTransport {
    fn rotate(self) -> Result<Output, Failure> {
        let home = self.client.home.clone();
        if home.join("data").is_dir() {
            let message = "this is a replica's home: rotate both its keys with pbft key rotate";
            return Err(Failure::new(ExitCode::Configuration, "Replica", message));
        }
        if self.finish { self.finish(&home) } else { begin(&home) }
    }

    fn finish(self, home: &Path) -> Result<Output, Failure> {
        let (next, file) = (home.join("keys").join(NEXT_KEY), home.join("keys/transport.key"));
        if !next.exists() {
            let message = format!(
                "{} does not exist: either the rotation is already done, or run this command without --finish first",
                next.display()
            );
            return Err(Failure::new(ExitCode::Io, "NotBegun", message));
        }
        check_next_key(&self.client)?;
        let replaced = fs::rename(&next, &file).and_then(|()| sync_directory(&home.join("keys")));
        replaced.map_err(|error| Failure::io(format!("cannot replace {}: {error}", file.display())))?;
        output(home, file, true)
    }
}

/// Whether `key` is the transport key that this home is rotating to.
pub fn is_next_key(home: &Path, key: PublicKey) -> bool {
    read_secret_key(&home.join("keys").join(NEXT_KEY)).is_ok_and(|next| next.public() == key)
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
    load_client_home(home)?;
    let file = home.join("keys").join(NEXT_KEY);
    if !file.exists() {
        write_secret_key(&file, &random_key()?).map_err(Failure::io)?;
    }
    output(home, file, false)
}

fn output(home: &Path, file: PathBuf, finished: bool) -> Result<Output, Failure> {
    Ok(Output { ok: true, keys: public_keys(home, &file)?, file, finished })
}

pub fn public_keys(home: &Path, transport_key: &Path) -> Result<PublicKeys, Failure> {
    let signing_key = SigningKey::of_home(home)?.public();
    Ok(PublicKeys { signing_key, transport_key: read_secret_key(transport_key).map_err(Failure::configuration)?.public() })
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
