//! `pbft volume`: makes a home of an empty volume and a mounted secret, without ever giving a key a second journal (R16).
//!
//! A secret outlives its volume, so it must not be enough to create a journal. A new volume therefore draws a random id, and the
//! home in which the key was created gives up its unused journal for that one id. Each of the two steps is a single rename.

use super::data::open_to_read;
use super::keygen::create_journal;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pbft_ceremony::ClusterFile;
use pbft_command::client_home::{known_chain, read_genesis, read_toml};
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, escape_path, print_text};
use pbft_command::signing_key::SigningKey;
use pbft_command::signing_key::random_key;
use pbft_crypto::{Digest, PublicKey, key_path, read_secret_key};
use pbft_files::paths::{PathError, copy_file, rename, temporary_directory, write_file};
use pbft_files::{Kind, Limit, read_text};
use pbft_message::Chain;
use pbft_node::check_pairing;
use pbft_process::ExitCode;
use pbft_storage::{FileDisk, Identity, Journal};
use serde_json::json;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use toml::Table;

const FILE: Kind = Kind { name: "a home's file", private: true, replaces: Some(|_| true) };
const GRANT_FILE: &str = "keys/volume.grant";
/// The file in which a client remembers the sealed ranges.
const SEALS_FILE: &str = "seals";
/// With the volume's id, the name of its journal until that is granted.
const WAITING_PREFIX: &str = "data.waiting-";
/// With the volume's id, the name of the journal that was given up.
const MOVED_PREFIX: &str = "data.moved-";
const ID_DIGITS: usize = 32;

/// Whether an entry of a home is a journal that waits for a grant, or that a grant has given up.
pub fn is_unused_journal(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with(WAITING_PREFIX) || name.starts_with(MOVED_PREFIX)
}

/// Set up a home on a container's volume. The Helm chart uses these commands.
#[derive(clap::Args)]
pub struct VolumeCommand {
    #[command(subcommand)]
    command: VolumeSubcommand,
}

#[derive(clap::Subcommand)]
enum VolumeSubcommand {
    /// Copy a home's files out of keys/, where a secret is mounted, and check that a replica has its journal.
    ///
    /// On a replica's new volume, this prints the volume's id and exits with 3 until keys/ holds the grant for that id.
    #[command(after_help = "Example:\n  pbft volume prepare --home /home")]
    Prepare(Options),
    /// Give up a new replica's unused journal in favour of one volume, and write keys/volume.grant.
    ///
    /// A key gets only one grant. If the volume is lost, the replica must be replaced.
    #[command(after_help = "Example:\n  pbft volume grant VOLUME-ID --home alpha/replica")]
    Grant {
        /// The id that `pbft volume prepare` printed.
        #[arg(value_parser = parse_id)]
        volume: String,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(clap::Args)]
struct Options {
    /// The home.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

impl VolumeCommand {
    pub fn run(self) -> ExitCode {
        let (done, options) = match &self.command {
            VolumeSubcommand::Prepare(options) => (prepare(&options.home).map(|()| options.home.clone()), options),
            VolumeSubcommand::Grant { volume, options } => (grant(&options.home, volume), options),
        };
        let line = done.as_ref().map(|path| format!("{} is ready.", escape_path(path))).unwrap_or_default();
        options.output.format.end(done.map(|_| (json!({ "ok": true }), ExitCode::Yes)), |_| print_text(&line))
    }
}

/// A mistyped id would use up the only grant, so an id ends with a checksum.
fn with_checksum(digits: &str) -> String {
    format!("{digits}{}", Digest::of("pbft volume id", &[digits.as_bytes()]).short())
}

fn parse_id(text: &str) -> Result<String, &'static str> {
    let id = text.get(..ID_DIGITS).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit())).map(with_checksum);
    id.filter(|id| id == text).ok_or("copy the 40 digits that pbft volume prepare printed")
}

/// The contents of the grant file. It is a signature, so that nobody is tempted to write one by hand.
fn grant_text(home: &Path, key: &SigningKey, volume: &str) -> Result<String, Failure> {
    let digest = match key {
        SigningKey::Plain(_) => Digest::of("pbft volume grant", &[volume.as_bytes()]),
        // Anyone can make a second home for a key in an HSM. Its grant must not work beside the first one's transport key.
        SigningKey::OpenSsh(_) => Digest::of("pbft paired volume grant", &[volume.as_bytes(), transport_key(home)?.as_bytes()]),
    };
    Ok(STANDARD.encode(key.sign(&digest)?.as_bytes()))
}

fn transport_key(home: &Path) -> Result<PublicKey, Failure> {
    read_secret_key(&key_path(home, "transport.key")).map(|key| key.public()).map_err(Failure::configuration)
}

fn prepare(home: &Path) -> Result<(), Failure> {
    let secret = home.join("keys");
    let is_replica = read_toml::<Table>(&secret.join("config.toml"), Limit::CONFIG)?.contains_key("listen");
    if is_replica && home.join("data").exists() {
        return check_owner(home).and_then(|()| copy_files(&secret, home));
    }
    copy_files(&secret, home)?;
    if is_replica { claim_journal(home) } else { Ok(()) }
}

/// Refuses the volume of another replica before any of its files is replaced. A damaged journal is left for `pbftd` to report.
fn check_owner(home: &Path) -> Result<(), Failure> {
    let Ok(journal) = Journal::read(FileDisk::open_unlocked_to_read(&home.join("data")).map_err(Failure::io)?, |_, _| {}) else {
        return Ok(());
    };
    if journal.identity.owner == SigningKey::of_home(home)?.public() {
        return Ok(());
    }
    let message = "this volume holds the data of a replica with other keys: save what you need of it, and use a new volume";
    Err(Failure::new(ExitCode::Configuration, "Foreign", message))
}

fn copy_files(secret: &Path, home: &Path) -> Result<(), Failure> {
    let (mut chain, file) = (known_chain(None, Some(secret))?, home.join(Chain::FILE));
    // The volume's hand-offs may be newer than the secret's, unless they are those of a predecessor.
    if read_genesis(&home.join("genesis.toml")).is_ok_and(|genesis| genesis.cluster_id() == chain.cluster_id()) {
        chain = chain.extend_from_file(&file).map_err(|error| Failure::configuration(format!("{}: {error}", file.display())))?;
    }
    chain.write_file(&file).map_err(|error| PathError::new("write", &file, error))?;
    // A gateway adds the seals that it sees to the volume's file, and must not forget them.
    if secret.join(SEALS_FILE).exists() && !home.join(SEALS_FILE).exists() {
        copy_file(FILE, &secret.join(SEALS_FILE), &home.join(SEALS_FILE))?;
    }
    let mut names =
        ["genesis.toml", "config.toml", ClusterFile::FILE, "gateway.secret"].into_iter().filter(|name| secret.join(name).exists());
    Ok(names.try_for_each(|name| copy_file(FILE, &secret.join(name), &home.join(name)))?)
}

fn claim_journal(home: &Path) -> Result<(), Failure> {
    let key = SigningKey::of_home(home)?;
    let (volume, journal) = waiting_journal(home, key.public())?;
    let action = match read_text(&home.join(GRANT_FILE), Limit::KEY) {
        Ok(grant) if grant.trim() == grant_text(home, &key, &volume)? => return Ok(rename(&journal, &home.join("data"))?),
        Ok(_) => {
            "its key's journal is on another volume. Mount that one; if it is lost, replace the replica with pbft member restore"
                .to_owned()
        }
        Err(_) => format!(
            "run pbft volume grant {volume} in the home of key {}, and add {GRANT_FILE} to the secret",
            key.public().short()
        ),
    };
    Err(Failure::new(
        ExitCode::Configuration,
        "NoJournal",
        format!("this volume has no journal, so the replica must not vote: {action}"),
    ))
}

/// The volume's id and the path of its unused journal, which are created at the first call for a key.
fn waiting_journal(home: &Path, owner: PublicKey) -> Result<(String, PathBuf), Failure> {
    let prefix = format!("{WAITING_PREFIX}{}-", owner.short());
    let mut entries = home.read_dir().map_err(|error| PathError::new("list", home, error))?.flatten();
    if let Some(found) =
        entries.find_map(|entry| Some((entry.file_name().to_str()?.strip_prefix(&prefix)?.to_owned(), entry.path())))
    {
        return Ok(found);
    }
    let volume = with_checksum(random_key()?.public().to_string().split_at(ID_DIGITS).0);
    let (unfinished, journal) = (temporary_directory(home)?, home.join(format!("{prefix}{volume}")));
    create_journal(unfinished.path(), owner)?;
    Ok(rename(&unfinished.path().join("data"), &journal).map(|()| (volume, journal))?)
}

fn grant(home: &Path, volume: &str) -> Result<PathBuf, Failure> {
    let (key, data, moved) = (SigningKey::of_home(home)?, home.join("data"), home.join(format!("{MOVED_PREFIX}{volume}")));
    let refused = |reason| Err(Failure::new(ExitCode::Configuration, "NoJournal", format!("{} {reason}", home.display())));
    if !moved.exists() {
        if !data.exists() {
            return refused(
                "has no journal to give, and a key never gets a second one: replace the replica with pbft member restore",
            );
        }
        if matches!(key, SigningKey::OpenSsh(_)) {
            check_pairing(home, transport_key(home)?).map_err(Failure::configuration)?;
        }
        let locked = open_to_read(&data)?;
        let journal = Journal::read(locked.share(), |_, _| {}).map_err(Failure::configuration)?;
        if journal.records > 0 || journal.identity != (Identity { cluster: Digest::ZERO, owner: key.public() }) {
            return refused(
                "has no unused journal, so its replica may have voted: make a new one for the volume with pbft member restore",
            );
        }
        rename(&data, &moved)?;
    }
    let file = home.join(GRANT_FILE);
    Ok(write_file(FILE, &file, grant_text(home, &key, volume)? + "\n").map(|()| file)?)
}
