//! Gives a new home the genesis, the hand-offs and the settings of an existing one.
//!
//! In a cluster with separate client ports, `replicas` in a client's home and in a replica's list different addresses. A new
//! replica that starts from a client's home therefore asks the running replicas for theirs.

use crate::ceremony::cluster_file::{Addresses, ClusterFile, ClusterFileError};
use crate::ceremony::codes::{CONFIGURATION, USAGE};
use crate::ceremony::document::{InvalidFile, read_config};
use crate::ceremony::profile::Profile;
use crate::ceremony::settings::port;
use pbft_client::Client;
use pbft_message::{Chain, PeerAddresses};
use pbft_network::NetworkConfig;
use pbft_os::paths::{PathError, write_file};
use pbft_os::{CodedError, ExitCode, Kind, hand_offs, read_bytes};
use pbft_text::{Limit, ReadError, address_mistake};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::{Table, Value};

const FILE: Kind = Kind { name: "a home's file", private: false, replaces: None };
/// A route may hold a proxy's password.
const CONFIG: Kind = Kind { private: true, ..FILE };
/// Time allowed for connecting to the replicas, and again for their answers.
pub const ASK_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why a new home cannot get a running cluster's files.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// This replica's home does not list the addresses that a client needs.
    #[error(
        "{} is the home of a replica with a separate client port, and does not list the addresses for clients: give a client's or an \
         operator's home",
        .0.display()
    )]
    NoClientAddresses(PathBuf),
    /// This client's home has no address that a new replica could take over.
    #[error("{} is a client's home, so give --listen, the address that the new replica listens on", .0.display())]
    NoListenAddress(PathBuf),
    /// The replicas' addresses are unknown.
    #[error("too few replicas confirmed their addresses: run pbft doctor, and try again")]
    Unconfirmed,
    /// The existing home's genesis is unreadable.
    #[error(transparent)]
    Genesis(ReadError),
    /// A file is unreadable or malformed.
    #[error(transparent)]
    Read(#[from] InvalidFile<ReadError>),
    /// The home's cluster file is invalid.
    #[error(transparent)]
    Adopted(#[from] InvalidFile<ClusterFileError>),
    /// The cluster file is invalid, or cannot be written.
    #[error(transparent)]
    ClusterFile(#[from] ClusterFileError),
    /// A value cannot be expressed in TOML.
    #[error(transparent)]
    Encode(#[from] toml::ser::Error),
    /// An operation on a file has failed.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl CodedError for JoinError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::NoClientAddresses(_) | Self::NoListenAddress(_) => USAGE,
            Self::Unconfirmed => (ExitCode::Unknown, "NoQuorum"),
            Self::ClusterFile(error) => error.codes(),
            Self::Path(error) => error.codes(),
            _ => CONFIGURATION,
        }
    }
}

/// The addresses on which a new replica listens, as far as they are given.
#[derive(Clone, Copy, Debug, Default)]
pub struct Listen {
    /// The address for the other replicas.
    pub replicas: Option<SocketAddr>,
    /// The separate address for clients.
    pub clients: Option<SocketAddr>,
}

/// A fact about derived settings that the new home's owner should check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Too few replicas confirmed the addresses that they use among themselves, so the settings have those for clients.
    UnconfirmedAddresses,
    /// The cluster has separate client ports, so the replica listens for clients at this address.
    ClientAddress(SocketAddr),
    /// The settings have the other home's routes, with any proxy's password.
    Routes,
    /// The service is a program, but the settings have no command for it.
    NoCommand,
    /// The program's working directory is in the new home, which has none of the program's files.
    ProgramInHome,
}

/// The news that a cluster's running replicas give.
#[derive(Debug)]
pub struct Answer {
    /// The newest hand-offs.
    pub chain: Chain,
    /// The replicas' addresses, or `None` if too few of them agree.
    pub addresses: Option<Addresses>,
}

/// The files that make a folder with keys a home of the cluster.
pub struct HomeFiles {
    /// The contents of `genesis.toml`.
    pub genesis: Vec<u8>,
    /// The settings in `config.toml`.
    pub config: Table,
    /// The hand-offs.
    pub chain: Chain,
    /// The text of the cluster file, if there is one.
    pub cluster_file: Option<String>,
}

/// The two ports of an existing replica.
#[derive(Clone, Copy)]
struct Ports {
    replicas: u16,
    clients: u16,
}

impl HomeFiles {
    /// Derives a client's files from the home `like`, whose files prove `chain`.
    pub fn for_client(like: &Path, chain: Chain, mut notify: impl FnMut(Notice)) -> Result<Self, JoinError> {
        let mut files = Self::read(like, chain)?;
        if files.config.contains_key("listen_clients") {
            return Err(JoinError::NoClientAddresses(like.to_owned()));
        }
        files.config.retain(|name, _| matches!(name, "replicas" | "network" | "routes"));
        if files.config.contains_key("routes") {
            notify(Notice::Routes);
        }
        Ok(files)
    }

    /// Derives a replica's files from the home `like`, whose files prove `chain`. The replica needs an address, unless it takes over
    /// that of another replica. If `like` is a client's home, `ask` is called to [`ask_replicas`] as that client.
    pub fn for_replica(
        like: &Path,
        chain: Chain,
        listen: Listen,
        ask: impl FnOnce() -> Option<Answer>,
        mut notify: impl FnMut(Notice),
    ) -> Result<Self, JoinError> {
        let mut files = Self::read(like, chain)?;
        let is_replica_home = files.config.contains_key("listen");
        if let Some(address) = listen.replicas {
            let examples = if is_replica_home {
                Vec::from_iter(files.own_ports())
            } else if let Some(ports) = ask().and_then(|answer| files.take_over(answer)) {
                ports
            } else {
                notify(Notice::UnconfirmedAddresses);
                Vec::new()
            };
            files.config.retain(|name, _| !matches!(name, "listen_clients" | "http" | "tcp" | "state_directory"));
            files.config.entry("replica").or_insert(Value::Integer(0));
            files.set("listen", address);
            if let Some(clients) = client_address(address, &examples).filter(|_| listen.clients.is_none()) {
                notify(Notice::ClientAddress(clients));
                files.set("listen_clients", clients);
            }
        } else if !is_replica_home {
            return Err(JoinError::NoListenAddress(like.to_owned()));
        }
        if let Some(clients) = listen.clients {
            files.set("listen_clients", clients);
        }
        if files.config.contains_key("routes") {
            notify(Notice::Routes);
        }
        if let Some(notice) = files.program_notice() {
            notify(notice);
        }
        Ok(files)
    }

    /// The reason why a replica with these files may be unable to start its service's program.
    pub fn program_notice(&self) -> Option<Notice> {
        if !self.chain.head().genesis().service.program {
            return None;
        }
        let Some(table) = self.config.get("service").filter(|table| table.get("command").is_some()) else {
            return Some(Notice::NoCommand);
        };
        let is_outside = table.get("directory").and_then(Value::as_str).is_some_and(|directory| Path::new(directory).is_absolute());
        (!is_outside).then_some(Notice::ProgramInHome)
    }

    fn read(like: &Path, chain: Chain) -> Result<Self, JoinError> {
        let genesis = read_bytes(&like.join("genesis.toml"), Limit::GENESIS).map_err(JoinError::Genesis)?;
        let cluster_file = ClusterFile::of_home(like)?.map(|file| file.text()).transpose()?;
        Ok(Self { genesis, cluster_file, config: read_config(like)?, chain })
    }

    fn set(&mut self, name: &str, address: SocketAddr) {
        self.config.insert(name.to_owned(), Value::String(address.to_string()));
    }

    /// The ports of the replica whose settings these are, if it has two.
    fn own_ports(&self) -> Option<Ports> {
        let port_in = |name| port(self.config.get(name)?.as_str()?);
        Some(Ports { replicas: port_in("listen")?, clients: port_in("listen_clients")? })
    }

    /// Replaces a client's addresses with those that the replicas use among themselves. Returns the ports of those replicas.
    fn take_over(&mut self, answer: Answer) -> Option<Vec<Ports>> {
        self.chain = answer.chain;
        let Addresses { for_replicas, for_clients } = answer.addresses?;
        let ports = |(replicas, clients): (&String, &String)| Some(Ports { replicas: port(replicas)?, clients: port(clients)? });
        let examples = for_replicas.iter().zip(&for_clients).filter_map(ports).collect();
        self.config.insert("replicas".to_owned(), for_replicas.into());
        Some(examples)
    }

    /// Writes the files into a home that has none of them.
    pub fn write(&self, home: &Path) -> Result<(), JoinError> {
        let config = toml::to_string_pretty(&self.config)?;
        write_file(CONFIG, &home.join("config.toml"), config)?;
        let names = self.cluster_file.as_ref().map(|text| (ClusterFile::FILE, text.as_bytes()));
        for (name, bytes) in [("genesis.toml", &*self.genesis)].into_iter().chain(names) {
            write_file(FILE, &home.join(name), bytes)?;
        }
        let file = home.join(hand_offs::FILE);
        if self.chain.hand_offs().is_empty() {
            Ok(())
        } else {
            Ok(hand_offs::write(&self.chain, &file).map_err(|error| PathError::write(&file, error))?)
        }
    }
}

/// Asks the running replicas for the newest hand-offs and their addresses. `for_clients` are the addresses that `client` uses.
pub async fn ask_replicas(client: &Client, for_clients: Vec<String>) -> Answer {
    // Without a quorum, the answers of f + 1 replicas still suffice.
    if client.wait_for_quorum(ASK_TIMEOUT).await.is_ok() {
        client.refresh_chain(ASK_TIMEOUT).await;
    }
    let answers: Vec<PeerAddresses> = client.peer_addresses(ASK_TIMEOUT).await.into_values().collect();
    let chain = client.chain();
    let for_replicas = agreed_addresses(&for_clients, &answers, chain.head().amended().weak_quorum());
    Answer { chain, addresses: for_replicas.map(|for_replicas| Addresses { for_replicas, for_clients }) }
}

impl Answer {
    /// The cluster file of the home that has asked, with the newest hand-offs. A cluster that was founded without cards gets one, with
    /// the profile that the home's `network` settings resemble.
    pub fn cluster_file(self, home: &Path, network: NetworkConfig) -> Result<ClusterFile, JoinError> {
        let Self { chain, addresses } = self;
        if let Some(adopted) = ClusterFile::of_home(home)? {
            return Ok(ClusterFile { chain, ..adopted });
        }
        let addresses = addresses.ok_or(JoinError::Unconfirmed)?;
        Ok(ClusterFile { chain, profile: Profile::like(network), addresses, cards: Vec::new() })
    }
}

/// The addresses for a new replica. Each needs `needed` replicas that name it, so that faulty ones cannot choose it.
fn agreed_addresses(for_clients: &[String], answers: &[PeerAddresses], needed: usize) -> Option<Vec<String>> {
    let answers: Vec<&PeerAddresses> = answers.iter().filter(|answer| answer.replicas.len() >= for_clients.len()).collect();
    if answers.len() >= needed && answers.iter().all(|answer| !answer.has_client_port) {
        return Some(for_clients.to_vec());
    }
    let agreed = |index: usize| {
        let named = || answers.iter().filter_map(|answer| answer.replicas.get(index));
        let support = |address: &&String| named().filter(|other| other == address).count();
        named().filter(|address| address_mistake(address).is_none() && support(address) >= needed).max_by_key(support).cloned()
    };
    (0..for_clients.len()).map(agreed).collect()
}

/// The address for clients that is as far from `listen` as an existing replica's two ports are from each other. The replica with
/// the same port is the best example, because the new one may be taking its place.
fn client_address(listen: SocketAddr, examples: &[Ports]) -> Option<SocketAddr> {
    let example = examples.iter().find(|ports| ports.replicas == listen.port()).or(examples.first())?;
    let distance = i32::from(example.clients).checked_sub(example.replicas.into()).filter(|distance| *distance != 0)?;
    Some(SocketAddr::new(listen.ip(), i32::from(listen.port()).checked_add(distance)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_needs_more_replicas_than_may_be_faulty() {
        let list = |address: &str| vec![address.to_owned()];
        let agreed = |answers: &[(&str, bool)]| {
            let answer = |&(address, has_client_port)| PeerAddresses { replicas: list(address), has_client_port };
            agreed_addresses(&list("a:7200"), &answers.iter().map(answer).collect::<Vec<_>>(), 2)
        };
        assert_eq!(agreed(&[("liar:1", true), ("a:7100", true), ("a:7100", true)]), Some(list("a:7100")));
        assert_eq!(agreed(&[("liar:1", true), ("a:7100", true)]), None);
        assert_eq!(agreed(&[("inside:7200", false), ("inside:7200", false)]), Some(list("a:7200")));
        assert_eq!(
            agreed_addresses(&list("a:7200"), &vec![PeerAddresses::default(); 4], 2),
            None,
            "replicas that name no addresses"
        );
    }

    #[test]
    fn the_client_port_follows_the_example_of_the_other_replicas() {
        let examples = [(7100, 7200), (7101, 9000), (7102, 7102)].map(|(replicas, clients)| Ports { replicas, clients });
        let chosen = |port| client_address(SocketAddr::from(([0, 0, 0, 0], port)), &examples).map(|address| address.port());
        assert_eq!([7101, 7102, 7104, 65_500].map(chosen), [Some(9000), None, Some(7204), None]);
    }
}
