//! Creates the files of a test network: a genesis, and a home for each replica, each client and one operator.

use pbft_admin::ceremony::home::{Keys, write_home, write_replica_home, write_toml};
use pbft_admin::ceremony::profile::Tuning;
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_message::{Genesis, ReplicaId};
use pbft_node::{NetworkConfig, ReplicaConfig};
use pbft_os::command::failure::Failure;
use pbft_os::paths::make_folder;
use pbft_os::{ExitCode, ServiceConfig};
use serde::Serialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The settings of a test network. Address lists are indexed by replica ID.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of clients.
    pub clients: u32,
    /// The replicas' listen addresses. One replica is created for each.
    pub listen: Vec<SocketAddr>,
    /// The replicas' listen addresses for clients, if clients use separate ports.
    pub listen_clients: Option<Vec<SocketAddr>>,
    /// The `host:port` at which replicas connect to each replica.
    pub reach: Vec<String>,
    /// The `host:port` at which clients connect to each replica.
    pub reach_clients: Vec<String>,
    /// The name of a built-in service, or the command of a program.
    pub service: String,
    /// The quota and the protocol version.
    pub service_options: ServiceOptions,
    /// The timers and the minimum bandwidth.
    pub tuning: Tuning,
}

/// A network whose files have been created.
#[derive(Clone, Debug)]
pub struct Network {
    /// The genesis, of which every home has a copy.
    pub genesis: Genesis,
    /// The replicas' homes, indexed by replica ID.
    pub replicas: Vec<PathBuf>,
    /// The clients' homes.
    pub clients: Vec<PathBuf>,
}

/// A client's `config.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct ClientConfig {
    /// The `host:port` of each replica, indexed by replica ID.
    replicas: Vec<String>,
}

/// A `config.toml`: the settings of a replica or a client, and the further tables.
#[derive(Serialize)]
struct ConfigFile<T> {
    #[serde(flatten)]
    settings: T,
    #[serde(skip_serializing_if = "NetworkConfig::is_default")]
    network: NetworkConfig,
    service: Option<ServiceConfig>,
}

/// Creates a network's files in `output`, which must be missing or empty.
pub fn make(output: &Path, plan: &Plan) -> Result<Network, Failure> {
    let keys = |count| (0..count).map(|_| Keys::generate()).collect::<io::Result<Vec<_>>>().map_err(Failure::io);
    let (replica_keys, client_keys) = (keys(plan.listen.len())?, keys(plan.clients as usize)?);
    let operator_keys = Keys::generate().map_err(Failure::io)?;
    let choice = pbft_node::built_in::choose(&plan.service)?;
    let service = choice.parameters.program.then_some(choice.config);
    let mut genesis = Genesis::new("testnet", choice.parameters, replica_keys.iter().map(Keys::replica_entry).collect());
    genesis.test_network = true;
    genesis.operators.push(operator_keys.client_entry());
    genesis.clients = client_keys.iter().map(Keys::client_entry).collect();
    plan.service_options.apply(&mut genesis)?;
    genesis.check().map_err(Failure::configuration)?;
    make_empty_folder(output)?;
    write_toml(&output.join("genesis.toml"), &genesis).map_err(Failure::io)?;
    let (mut replicas, mut clients, network) = (Vec::new(), Vec::new(), plan.tuning.network);
    for ((number, keys), listen) in (0..).zip(&replica_keys).zip(&plan.listen) {
        let home = output.join(format!("replica-{number}"));
        let mut settings = ReplicaConfig::new(ReplicaId(number), *listen, plan.reach.clone());
        settings.listen_clients = plan.listen_clients.as_ref().and_then(|listen| listen.get(number as usize).copied());
        settings.timing = plan.tuning.timing.clone();
        write_replica_home(&home, keys, &ConfigFile { settings, network, service: service.clone() }, &genesis)
            .map_err(Failure::io)?;
        replicas.push(home);
    }
    let config = ConfigFile { settings: ClientConfig { replicas: plan.reach_clients.clone() }, network, service: None };
    for (number, keys) in client_keys.iter().enumerate() {
        let home = output.join(format!("client-{number}"));
        write_home(&home, keys, &config, &genesis).map_err(Failure::io)?;
        clients.push(home);
    }
    write_home(&output.join("operator"), &operator_keys, &config, &genesis).map_err(Failure::io)?;
    Ok(Network { genesis, replicas, clients })
}

fn make_empty_folder(path: &Path) -> Result<(), Failure> {
    let occupied = fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
    if occupied || path.is_file() {
        let path = path.display();
        let message = format!(
            "{path} exists and is not empty: keys are never overwritten; choose another directory. If it holds a network, \
             start it with pbft devnet --home {path}"
        );
        return Err(Failure::new(ExitCode::Io, "Exists", message));
    }
    Ok(make_folder(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_admin::ceremony::profile::Profile;
    use pbft_client::ClientHome;
    use pbft_node::Home;

    fn network(folder: &Path, profile: Profile) -> Network {
        let listen: Vec<SocketAddr> = (7100..7104).map(|port| ([127, 0, 0, 1], port).into()).collect();
        let reach: Vec<String> = listen.iter().map(SocketAddr::to_string).collect();
        let (reach_clients, tuning) = (reach.clone(), profile.tuning());
        let (service, service_options) = (pbft_services::kv::NAME.to_owned(), ServiceOptions::default());
        make(folder, &Plan { clients: 1, listen, listen_clients: None, reach, reach_clients, service, service_options, tuning })
            .unwrap()
    }

    #[test]
    fn a_profile_reaches_replicas_and_clients_and_lan_writes_no_network_table() {
        for (profile, table) in [(Profile::Lan, None), (Profile::Wan, Some("\nmin_bandwidth = \"128KiB\"\n"))] {
            let folder = tempfile::tempdir().unwrap();
            let Network { replicas, clients, .. } = network(folder.path(), profile);
            let home = Home::load(&replicas[3]).unwrap();
            assert_eq!(Tuning { network: home.config.network, timing: home.config.timing }, profile.tuning());
            assert_eq!(ClientHome::load(&clients[0]).unwrap().network, profile.tuning().network);
            for home in [&replicas[3], &clients[0]] {
                let text = fs::read_to_string(home.join("config.toml")).unwrap();
                assert_eq!(text.split_once("[network]").map(|(_, table)| table), table, "{text}");
            }
        }
    }
}
