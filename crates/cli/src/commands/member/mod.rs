//! `pbft member`: lists, adds, removes and replaces replicas (R22).

mod arguments;
mod list;
mod restore;

pub use arguments::parse_address;

use crate::propose::ProposeOptions;
use crate::public_keys::KeysFile;
use arguments::{Place, parse_replica, replica_help};
use pbft_admin::ceremony::Role;
use pbft_admin::changes::Target;
use pbft_message::Amendment;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::path::PathBuf;

/// List, add, remove and replace replicas while the cluster runs.
///
/// A change needs the signatures of k operators. Add --post to approve it and post it for the others; see `pbft proposal`. Without that,
/// the command writes a file, unless the home is an operator's and k is 1, as in a test network: then it makes the change.
#[derive(clap::Args)]
pub struct MemberCommand {
    #[command(subcommand)]
    command: MemberSubcommand,
}

#[derive(clap::Subcommand)]
enum MemberSubcommand {
    List(list::List),
    Add(Add),
    Remove(Remove),
    Restore(restore::Restore),
    Replace(Replace),
    Rotate(Rotate),
    Export(list::Export),
}

/// Add a replica. Start its home afterwards.
#[derive(clap::Args)]
#[command(after_help = "Example:\
        \n  pbft ceremony card epsilon --address epsilon.example.org:7100\
        \n  pbft ceremony combine epsilon/epsilon.card --join alpha/operator\
        \n  pbft ceremony adopt cluster.toml epsilon   # every organisation, with its own directory\
        \n  pbft member add epsilon/epsilon.card --post --home alpha/operator\
        \n  pbftd start --home epsilon/replica   # once the others have approved")]
struct Add {
    /// The replica's card, or its public keys as printed by `pbft keygen --replica`; `-` is standard input.
    keys: PathBuf,
    #[command(flatten)]
    place: Place,
    #[command(flatten)]
    options: ProposeOptions,
}

/// Remove a replica. It then stops by itself, and the replicas above it move down by one id.
///
/// A key always names the same replica. An id does not, so a command that may repeat an earlier removal removes nothing.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  pbft member remove SIGNING-KEY --post --home net/operator\n  pbft member remove 4 --post --home net/operator"
)]
struct Remove {
    #[arg(help = replica_help(), value_parser = parse_replica)]
    replica: String,
    #[command(flatten)]
    options: ProposeOptions,
}

/// Give a replica's place to another. Start the new home afterwards.
///
/// Its organisation keeps its operator key and clients. To remove those too, use `pbft organisation replace`.
///
/// The new replica takes over the id and, without a card or --address, the address. For a lost disk, use `pbft member restore`.
#[derive(clap::Args)]
#[command(after_help = "Example:\
        \n  pbft ceremony card epsilon --address epsilon.example.org:7100\
        \n  pbft ceremony combine epsilon/epsilon.card --join alpha/operator\
        \n  pbft ceremony adopt cluster.toml epsilon   # every organisation, with its own directory\
        \n  pbft member replace delta --with epsilon/epsilon.card --post --home alpha/operator\
        \n  pbftd start --home epsilon/replica   # once the others have approved")]
struct Replace {
    #[arg(help = replica_help(), value_parser = parse_replica)]
    replica: String,
    /// The new replica's card, or its public keys as printed by `pbft keygen --replica`; `-` is standard input.
    #[arg(long, value_name = "KEYS")]
    with: PathBuf,
    #[command(flatten)]
    place: Place,
    #[command(flatten)]
    options: ProposeOptions,
}

/// Rotate a replica's signing and transport keys. It keeps running, with its data.
#[derive(clap::Args)]
#[command(after_help = "Example:\
        \n  pbft key rotate --home net/replica-2 > next.toml\
        \n  pbft member rotate 2 --with next.toml --post --home net/operator")]
struct Rotate {
    #[arg(help = replica_help(), value_parser = parse_replica)]
    replica: String,
    /// File with the new public keys, as printed by `pbft key rotate`; `-` is standard input.
    #[arg(long, value_name = "KEYS")]
    with: PathBuf,
    #[command(flatten)]
    options: ProposeOptions,
}

impl MemberCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            MemberSubcommand::List(list) => list.run(),
            MemberSubcommand::Restore(restore) => restore.run(),
            MemberSubcommand::Export(export) => export.run(),
            MemberSubcommand::Add(Add { keys, place, options }) => options.run(|current| {
                let (keys, place) = place.read_replica(&keys)?;
                let address = place.address(current, &options.client.addresses()?, current.replica_with(keys.signing_key))?;
                let address =
                    address.ok_or_else(|| Failure::new(ExitCode::Usage, "Usage", "give --address, or the replica's card"))?;
                Ok(Amendment::AddReplica { keys, address })
            }),
            MemberSubcommand::Remove(Remove { replica, options }) => options.run_with_chain(|chain, session| {
                let target = Target::resolve(&replica, chain, &session.names)?;
                Ok(target.removal(chain, &session.removals)?)
            }),
            MemberSubcommand::Replace(Replace { replica, with, place, options }) => options.run_with_chain(|chain, session| {
                let target = Target::resolve(&replica, chain, &session.names)?;
                let (keys, place) = place.read_replica(&with)?;
                let replica = target.id_for(&keys, chain)?;
                let own = chain.head().replica_with(keys.signing_key).unwrap_or(replica);
                let address = place.address(chain.head(), &options.client.addresses()?, Some(own))?;
                Ok(target.replacement(keys, address, chain, &session.removals)?)
            }),
            MemberSubcommand::Rotate(Rotate { replica, with, options }) => options.run_with_chain(|chain, session| {
                let target = Target::resolve(&replica, chain, &session.names)?;
                let KeysFile { keys, predecessor, .. } = KeysFile::read(&with, Role::Replica)?;
                Ok(target.rotation(keys.into(), predecessor, chain, &session.removals)?)
            }),
        }
    }
}
