//! `pbft keygen --join`: gives a new home the genesis, the hand-offs and the settings of an existing one.
//!
//! In a cluster with separate client ports, `replicas` in a client's home and in a replica's list different addresses. A new
//! replica that starts from a client's home therefore asks the running replicas for theirs.

use pbft_ceremony::{Addresses, ClusterFile};
use pbft_command::client_home::{ClientOptions, local_chain, read_toml};
use pbft_command::failure::Failure;
use pbft_command::output::{Format, print_stderr, print_warning};
use pbft_files::paths::{PathError, write_file};
use pbft_files::{Kind, Limit, address_mistake, read_bytes};
use pbft_message::{Chain, PeerAddresses};
use pbft_process::ExitCode;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use toml::{Table, Value};

const FILE: Kind = Kind { name: "a home's file", private: false, replaces: None };
/// A route may hold a proxy's password.
const CONFIG: Kind = Kind { private: true, ..FILE };
/// Time allowed for connecting to the replicas, and again for their answers.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

/// The addresses on which a new replica listens, as far as they are given.
#[derive(Clone, Copy)]
pub struct Listen {
    pub replicas: Option<SocketAddr>,
    pub clients: Option<SocketAddr>,
}

/// The files that make a folder with keys a home of the cluster.
pub struct HomeFiles {
    pub genesis: Vec<u8>,
    pub config: Table,
    pub chain: Chain,
    pub cluster_file: Option<String>,
}

/// The two ports of an existing replica.
#[derive(Clone, Copy)]
struct Ports {
    replicas: u16,
    clients: u16,
}

impl HomeFiles {
    /// Derives a client's files from the home `like`.
    pub fn for_client(like: &Path) -> Result<Self, Failure> {
        let mut files = Self::read(like)?;
        if files.config.contains_key("listen_clients") {
            let message = format!(
                "{} is the home of a replica with a separate client port, and does not list the addresses for clients: give a \
                 client's or an operator's home",
                like.display()
            );
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        files.config.retain(|name, _| matches!(name, "replicas" | "network" | "routes"));
        files.warn_of_routes();
        Ok(files)
    }

    /// Derives a replica's files from the home `like`. It needs an address, unless it takes over that of another replica.
    pub fn for_replica(like: &Path, listen: Listen) -> Result<Self, Failure> {
        let mut files = Self::read(like)?;
        let is_replica_home = files.config.contains_key("listen");
        if let Some(address) = listen.replicas {
            let examples = if is_replica_home { files.own_ports().into_iter().collect() } else { files.ask_for_addresses(like) };
            files.config.retain(|name, _| !matches!(name, "listen_clients" | "http" | "tcp" | "state_directory"));
            files.config.entry("replica").or_insert(Value::Integer(0));
            files.set("listen", address);
            if let Some(clients) = client_address(address, &examples).filter(|_| listen.clients.is_none()) {
                print_stderr(&format!(
                    "This cluster has separate client ports, so listen_clients is {clients}; see --listen-clients."
                ));
                files.set("listen_clients", clients);
            }
        } else if !is_replica_home {
            let message =
                format!("{} is a client's home, so give --listen, the address that the new replica listens on", like.display());
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        if let Some(clients) = listen.clients {
            files.set("listen_clients", clients);
        }
        files.warn_of_routes();
        Ok(files)
    }

    fn read(like: &Path) -> Result<Self, Failure> {
        let chain = local_chain(like)?;
        let genesis = read_bytes(&like.join("genesis.toml"), Limit::GENESIS).map_err(Failure::configuration)?;
        let cluster_file = ClusterFile::of_home(like)?.map(|file| file.text()).transpose()?;
        Ok(Self { genesis, cluster_file, config: read_toml(&like.join("config.toml"), Limit::CONFIG)?, chain })
    }

    fn warn_of_routes(&self) {
        if self.config.contains_key("routes") {
            print_warning(
                "config.toml has the [[routes]] of the other home, with any proxy's password: check that they suit this one, because \
                 sites differ, and so may the ports for clients and for replicas",
            );
        }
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
    fn ask_for_addresses(&mut self, client_home: &Path) -> Vec<Ports> {
        let agreed = ask_replicas(client_home).ok().and_then(|(chain, addresses)| {
            self.chain = chain;
            addresses
        });
        let Some(Addresses { for_replicas, for_clients }) = agreed else {
            print_warning(
                "too few replicas confirmed the addresses that they use among themselves, so config.toml has the client's. If the \
                 cluster has separate client ports, correct replicas and listen_clients in it, or use --join with a replica's home",
            );
            return Vec::new();
        };
        let ports = |(replicas, clients): (&String, &String)| Some(Ports { replicas: port(replicas)?, clients: port(clients)? });
        let examples = for_replicas.iter().zip(&for_clients).filter_map(ports).collect();
        self.config.insert("replicas".to_owned(), for_replicas.into());
        examples
    }

    pub fn write(&self, home: &Path) -> Result<(), Failure> {
        let config = toml::to_string_pretty(&self.config).map_err(Failure::configuration)?;
        write_file(CONFIG, &home.join("config.toml"), config)?;
        let names = self.cluster_file.as_ref().map(|text| (ClusterFile::FILE, text.as_bytes()));
        for (name, bytes) in [("genesis.toml", &*self.genesis)].into_iter().chain(names) {
            FILE.write(&home.join(name), bytes).map_err(|error| PathError::write(&home.join(name), error))?;
        }
        let file = home.join(Chain::FILE);
        if self.chain.hand_offs().is_empty() {
            Ok(())
        } else {
            Ok(self.chain.write_file(&file).map_err(|error| PathError::write(&file, error))?)
        }
    }
}

/// Asks the running replicas for the newest hand-offs and their addresses. The addresses are `None` if too few replicas agree.
pub fn ask_replicas(client_home: &Path) -> Result<(Chain, Option<Addresses>), Failure> {
    let options = ClientOptions { home: client_home.to_owned(), timeout: ASK_TIMEOUT, format: Format::Table };
    options.run(|cluster| async move {
        // The answers of f + 1 replicas suffice.
        let _ = cluster.current_chain().await;
        let answers: Vec<PeerAddresses> = cluster.client.peer_addresses(ASK_TIMEOUT).await.into_values().collect();
        let (chain, for_clients) = (cluster.client.chain(), cluster.addresses);
        let for_replicas = agreed_addresses(&for_clients, &answers, chain.head().amended().weak_quorum());
        Ok((chain, for_replicas.map(|for_replicas| Addresses { for_replicas, for_clients })))
    })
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

pub fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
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
