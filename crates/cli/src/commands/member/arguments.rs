//! The arguments that name a replica and its addresses.

use crate::public_keys::KeysFile;
use pbft_admin::ceremony::{Card, Role, parse_name};
use pbft_admin::changes::{Error, MIN_KEY_DIGITS, Target, announced_address};
use pbft_message::{Address, Configuration, ReplicaEntry, ReplicaId};
use pbft_os::command::failure::Failure;
use pbft_text::address_mistake;
use std::path::Path;

/// The help of an argument that names a replica.
pub fn replica_help() -> String {
    format!(
        "The replica's organisation, id or signing key, as shown by `pbft member list`. The first {MIN_KEY_DIGITS} digits \
         of a key are enough"
    )
}

/// Accepts an organisation's name, an id or a key. The chain is needed to look it up.
pub fn parse_replica(text: &str) -> Result<String, String> {
    if parse_name(text).is_err() {
        text.parse::<Target>()?;
    }
    Ok(text.to_owned())
}

#[derive(clap::Args)]
pub struct Place {
    /// The address at which the others reach the replica. By default, that on its card.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    address: Option<String>,
    /// The address at which clients reach it, if it differs.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address, requires = "address")]
    client_address: Option<String>,
}

impl Place {
    /// Reads a replica's keys, and takes the addresses from its card unless they are given.
    pub fn read_replica(self, file: &Path) -> Result<(ReplicaEntry, Self), Failure> {
        let KeysFile { keys, card, .. } = KeysFile::read(file, Role::Replica)?;
        let card = card.filter(|_| self.address.is_none());
        Ok((keys.into(), card.map_or(self, |Card { address, client_address, .. }| Self { address, client_address })))
    }

    /// The announced address. Fails if a replica other than `own` is known to have it.
    pub fn address(
        &self,
        current: &Configuration,
        configured: &[String],
        own: Option<ReplicaId>,
    ) -> Result<Option<Address>, Error> {
        let announce = |replicas| announced_address(replicas, self.client_address.as_deref(), current, configured, own);
        self.address.as_deref().map(announce).transpose()
    }
}

pub fn parse_address(text: &str) -> Result<String, String> {
    address_mistake(text).map_or_else(|| Ok(text.to_owned()), Err)
}
