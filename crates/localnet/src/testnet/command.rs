//! `pbft testnet`: turns the command line into a plan for [`crate::testnet::network`], which writes the files.

use crate::hints::sample_calls;
use crate::testnet::network::{self, Network, Plan};
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::options::{ServiceArguments, profile_parser};
use pbft_crypto::Digest;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_text};
use serde::Serialize;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

/// Create the files of a test network: a genesis and a home for each replica and client.
///
/// Each home holds its configuration, keys and data. Replica i uses UDP port base + i, and serves its HTTP monitoring
/// endpoints on the same TCP port on 127.0.0.1.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft testnet --replicas 4 --clients 2 --output net\
        \n  pbft testnet --replicas 4 --output net --service 'python3 ledger.py'\
        \n  pbft testnet --replicas 7 --clients 1 --output net --host 'replica-{id}.example.org' --profile wan")]
pub struct Testnet {
    /// Number of replicas, at least 4. A cluster of n replicas tolerates (n - 1) / 3 faulty ones.
    #[arg(long, value_name = "N")]
    replicas: u32,
    /// Number of clients.
    #[arg(long, value_name = "C", default_value_t = 1)]
    clients: u32,
    /// The directory to create. It must be empty or not exist.
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
    /// Host of each replica; {id} is replaced by its id. A replica listens on this IP address, or on all addresses for a name.
    #[arg(long, value_name = "PATTERN", default_value = "127.0.0.1")]
    host: String,
    /// The port of replica 0.
    #[arg(long, value_name = "P", default_value_t = 7100)]
    base_port: u16,
    /// Serve clients on separate ports, P + i for replica i, so that firewalls can tell client and replica traffic apart.
    #[arg(long, value_name = "P")]
    client_base_port: Option<u16>,
    /// Host pattern that clients use, if it differs from --host.
    #[arg(long, value_name = "PATTERN", requires = "client_base_port")]
    client_host: Option<String>,
    #[arg(long, value_name = "NAME|COMMAND", help = pbft_node::built_in::choice_help(), default_value = pbft_services::kv::NAME)]
    service: String,
    #[command(flatten)]
    service_options: ServiceArguments,
    /// The network between the replicas, which sets the timers and the minimum bandwidth.
    #[arg(long, value_parser = profile_parser(), default_value = "lan")]
    profile: Profile,
    #[command(flatten)]
    format: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    cluster_id: Digest,
    genesis: PathBuf,
    replicas: Vec<PathBuf>,
    clients: Vec<PathBuf>,
    #[serde(skip)]
    is_store: bool,
}

/// A replica's listen address, and the address that others connect to.
#[derive(Debug, PartialEq, Eq)]
struct Endpoint {
    listen: SocketAddr,
    reach: String,
}

impl Testnet {
    /// Writes the homes, and prints how to start them.
    pub fn run(self) -> ExitCode {
        self.format.format.end(self.make().map(|output| (output, ExitCode::Yes)), show)
    }

    fn make(&self) -> Result<Output, Failure> {
        let count = self.replicas.min(u32::from(u16::MAX)); // the genesis enforces a much lower limit
        let endpoints = |host: &str, port| (0..count).map(|replica| endpoint(host, port, replica)).collect::<Result<Vec<_>, _>>();
        let reach = |endpoints: &[Endpoint]| endpoints.iter().map(|endpoint| endpoint.reach.clone()).collect::<Vec<_>>();
        let listen = |endpoints: &[Endpoint]| endpoints.iter().map(|endpoint| endpoint.listen).collect::<Vec<_>>();
        let for_replicas = endpoints(&self.host, self.base_port)?;
        let client_host = self.client_host.as_ref().unwrap_or(&self.host);
        let for_clients = self.client_base_port.map(|port| endpoints(client_host, port)).transpose()?;
        let plan = Plan {
            clients: self.clients,
            listen: listen(&for_replicas),
            listen_clients: for_clients.as_deref().map(listen),
            reach: reach(&for_replicas),
            reach_clients: reach(for_clients.as_deref().unwrap_or(&for_replicas)),
            service: self.service.clone(),
            service_options: self.service_options.into(),
            tuning: self.profile.tuning(),
        };
        let Network { genesis, replicas, clients } = network::make(&self.output, &plan)?;
        let (cluster_id, is_store) = (genesis.cluster_id(), pbft_services::kv::is_store(&genesis));
        Ok(Output { ok: true, cluster_id, genesis: self.output.join("genesis.toml"), replicas, clients, is_store })
    }
}

fn endpoint(pattern: &str, base_port: u16, replica: u32) -> Result<Endpoint, Failure> {
    let usage = |message: String| Failure::new(ExitCode::Usage, "Usage", message);
    let port = u16::try_from(replica).ok().and_then(|replica| base_port.checked_add(replica)).filter(|port| *port > 0);
    let port = port.ok_or_else(|| {
        usage(format!("{base_port} + {replica} is not a valid port: choose a base port that keeps all ports within 1 to 65535"))
    })?;
    let host = pattern.replace("{id}", &replica.to_string());
    if let Ok(address) = host.parse::<IpAddr>() {
        let listen = SocketAddr::new(address, port);
        return Ok(Endpoint { listen, reach: listen.to_string() });
    }
    let is_name = |char: char| char.is_ascii_alphanumeric() || matches!(char, '.' | '-' | '_');
    if host.is_empty() || !host.chars().all(is_name) {
        return Err(usage(format!("--host {pattern:?} gives {host:?}, which is neither an IP address nor a host name")));
    }
    Ok(Endpoint { listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)), reach: format!("{host}:{port}") })
}

fn show(output: &Output) {
    let Output { cluster_id, genesis, replicas, clients, .. } = output;
    print_text(&format!("cluster {cluster_id}\ngenesis {}", escape_path(genesis)));
    print_text("\nStart each replica in its own terminal or on its own machine:");
    for home in replicas {
        print_text(&format!("  pbftd start --home {}", escape_path(home)));
    }
    if let Some(home) = clients.first() {
        print_text("\nThen use them:");
        for command in sample_calls("pbft", &escape_path(home), output.is_store) {
            print_text(&format!("  {command}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pattern: &str, base_port: u16, replica: u32) -> Result<(String, String), ExitCode> {
        let endpoint = endpoint(pattern, base_port, replica).map_err(|failure| failure.exit)?;
        Ok((endpoint.listen.to_string(), endpoint.reach))
    }

    fn both(listen: &str, reach: &str) -> Result<(String, String), ExitCode> {
        Ok((listen.to_owned(), reach.to_owned()))
    }

    #[test]
    fn replica_i_listens_at_the_base_port_plus_i() {
        assert_eq!(of("127.0.0.1", 7100, 3), both("127.0.0.1:7103", "127.0.0.1:7103"));
        assert_eq!(of("10.0.0.{id}", 7100, 3), both("10.0.0.3:7103", "10.0.0.3:7103"));
        assert_eq!(of("::1", 7100, 0), both("[::1]:7100", "[::1]:7100"));
        assert_eq!(of("replica-{id}.org", 7100, 3), both("0.0.0.0:7103", "replica-3.org:7103"));
    }

    #[test]
    fn invalid_ports_and_hosts_are_usage_errors() {
        assert_eq!(of("127.0.0.1", 65535, 1), Err(ExitCode::Usage));
        assert_eq!(of("127.0.0.1", 0, 0), Err(ExitCode::Usage));
        assert_eq!(of("a host", 7100, 0), Err(ExitCode::Usage));
        assert_eq!(of("", 7100, 0), Err(ExitCode::Usage));
    }
}
