//! `pbft member`: lists, adds, removes and replaces replicas (R22).

mod list;
mod mounted;
mod new_home;
mod restore;
mod target;

use crate::id_prefix::MIN_KEY_DIGITS;
use crate::membership::propose::ProposeOptions;
use crate::membership::repeat::Removals;
use crate::public_keys::KeysFile;
use pbft_ceremony::{Card, Role};
use pbft_command::failure::Failure;
use pbft_files::address_mistake;
use pbft_message::{Address, Amendment, Chain, Configuration, ReplicaEntry, ReplicaId};
use pbft_process::ExitCode;
use std::path::{Path, PathBuf};
use target::{ReplicaArgument, Target};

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
    #[arg(help = format!(
        "The replica's organisation, id or signing key, as shown by `pbft member list`. The first {MIN_KEY_DIGITS} digits \
         of a key are enough"
    ))]
    replica: ReplicaArgument,
    #[command(flatten)]
    options: ProposeOptions,
}

/// Give a replica's place to another, for example because it lied. Start the new home afterwards.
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
    #[arg(help = format!(
        "The replica's organisation, id or signing key, as shown by `pbft member list`. The first {MIN_KEY_DIGITS} digits \
         of a key are enough"
    ))]
    replica: ReplicaArgument,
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
    #[arg(help = format!(
        "The replica's organisation, id or signing key, as shown by `pbft member list`. The first {MIN_KEY_DIGITS} digits \
         of a key are enough"
    ))]
    replica: ReplicaArgument,
    /// File with the new public keys, as printed by `pbft key rotate`; `-` is standard input.
    #[arg(long, value_name = "KEYS")]
    with: PathBuf,
    #[command(flatten)]
    options: ProposeOptions,
}

#[derive(clap::Args)]
struct Place {
    /// The address at which the others reach the replica. By default, that on its card.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    address: Option<String>,
    /// The address at which clients reach it, if it differs.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address, requires = "address")]
    client_address: Option<String>,
}

impl Place {
    /// Reads a replica's keys, and takes the addresses from its card unless they are given.
    fn read_replica(self, file: &Path) -> Result<(ReplicaEntry, Self), Failure> {
        let KeysFile { keys, card, .. } = KeysFile::read(file, Role::Replica)?;
        let card = card.filter(|_| self.address.is_none());
        Ok((keys.into(), card.map_or(self, |Card { address, client_address, .. }| Self { address, client_address })))
    }

    /// The announced address. Fails if a replica other than `own` is known to have it.
    fn address(&self, current: &Configuration, configured: &[String], own: Option<ReplicaId>) -> Result<Option<Address>, Failure> {
        let Some(replicas) = self.address.clone() else { return Ok(None) };
        let has_it =
            |address: &Address| [address.for_replicas(configured), address.for_clients(configured)].contains(&Some(&replicas));
        if let Some((id, _)) = (0..).zip(current.addresses()).find(|(id, address)| Some(ReplicaId(*id)) != own && has_it(address)) {
            let message = format!("{replicas} is the address of replica {id}: choose another. Nothing was changed");
            return Err(Failure::new(ExitCode::Refused, "InvalidChange", message));
        }
        Ok(Some(Address::Announced { clients: self.client_address.clone().unwrap_or_else(|| replicas.clone()), replicas }))
    }
}

pub fn parse_address(text: &str) -> Result<String, String> {
    address_mistake(text).map_or_else(|| Ok(text.to_owned()), Err)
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
            MemberSubcommand::Remove(Remove { replica, options }) => {
                let home = &options.client.home;
                options.run_with_chain(|chain| replica.resolve(chain, home)?.removal(chain, &Removals::in_home(home)))
            }
            MemberSubcommand::Replace(Replace { replica: target, with, place, options }) => options.run_with_chain(|chain| {
                let target = target.resolve(chain, &options.client.home)?;
                let (keys, place) = place.read_replica(&with)?;
                let replica = target.id_for(&keys, chain)?;
                let own = chain.head().replica_with(keys.signing_key).unwrap_or(replica);
                let address = place.address(chain.head(), &options.client.addresses()?, Some(own))?;
                target.replacement(
                    Amendment::ReplaceReplica { replica, keys, address },
                    chain,
                    &Removals::in_home(&options.client.home),
                )
            }),
            MemberSubcommand::Rotate(Rotate { replica: target, with, options }) => {
                let removals = Removals::in_home(&options.client.home);
                options.run_with_chain(|chain| {
                    let target = target.resolve(chain, &options.client.home)?;
                    target.replacement(rotation(chain, &target, &with)?, chain, &removals)
                })
            }
        }
    }
}

/// Refuses keys that another replica has made: the named one would retire, because it does not hold them.
fn rotation(chain: &Chain, target: &Target, file: &Path) -> Result<Amendment, Failure> {
    let KeysFile { keys, predecessor, .. } = KeysFile::read(file, Role::Replica)?;
    let (keys, current) = (ReplicaEntry::from(keys), chain.head());
    let replica = target.id_for(&keys, chain)?;
    let owner = match predecessor.filter(|_| !current.has_listed(keys.signing_key)).map(|key| current.replica_with(key)) {
        Some(Some(owner)) if owner != replica => format!("replica {owner}"),
        Some(None) => "a replica that is not a member".to_owned(),
        _ => return Ok(Amendment::ReplaceReplica { replica, keys, address: None }),
    };
    let message = format!("these are the next keys of {owner}, not of replica {replica}. Nothing was changed");
    Err(Failure::new(ExitCode::Refused, "InvalidChange", message))
}
