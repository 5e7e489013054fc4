//! Finds the network that an earlier `pbft devnet` or `pbft testnet` left in a directory.

use super::options::Devnet;
use crate::{Cluster, check_port};
use pbft_admin::ceremony::profile::Profile;
use pbft_client::command::client_home::read_genesis;
use pbft_message::Chain;
use pbft_node::Home;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_stderr;
use std::net::SocketAddr;
use std::path::Path;

/// Opens the network in `folder`, or returns `None` if it holds none. Options that would change the network are refused.
pub fn reopen(folder: &Path, options: &Devnet) -> Result<Option<Cluster>, Failure> {
    if !folder.join("genesis.toml").exists() || !folder.join("replica-0").exists() {
        return Ok(None);
    }
    let refuse = |problem: String| Failure::new(ExitCode::Io, "Exists", format!("{} holds a network {problem}", folder.display()));
    let genesis = read_genesis(&folder.join("genesis.toml"))?;
    let loaded: Vec<Home> =
        genesis.replica_ids().map(|id| Home::load(&folder.join(format!("replica-{id}")))).collect::<Result<_, _>>()?;
    let addresses: Vec<SocketAddr> = loaded.iter().map(|home| home.config.listen_clients.unwrap_or(home.config.listen)).collect();
    if !genesis.test_network || !addresses.iter().all(|address| address.ip().is_loopback()) {
        return Err(refuse("that is not a local test network: start its replicas with pbftd start".to_owned()));
    }
    let keys: Vec<_> = loaded.iter().map(|home| home.signing_key.public()).collect();
    let has_other_members = |chain: Chain| !chain.head().amended().replicas.iter().map(|entry| &entry.signing_key).eq(&keys);
    if loaded.iter().filter_map(|home| home.chain().ok()).max_by_key(Chain::epoch).is_some_and(has_other_members) {
        return Err(refuse("whose replicas have changed: start each current one with pbft replica --home".to_owned()));
    }
    let base_port = addresses.first().map_or(0, SocketAddr::port);
    for (option, wanted, found) in [
        ("--replicas", options.replicas.map(u64::from), loaded.len() as u64),
        ("--clients", options.clients.map(u64::from), genesis.clients.len() as u64),
        ("--quota", options.quota, genesis.service_settings().quota_bytes),
        ("--base-port", options.base_port.filter(|port| *port != 0).map(u64::from), base_port.into()),
    ] {
        if wanted.is_some_and(|wanted| wanted != found) {
            return Err(refuse(format!("made with {option} {found}: omit {option} to restart it, or choose another directory")));
        }
    }
    if let Some(wanted) = &options.service
        && let Some(home) = loaded.first()
    {
        let command = home.service().command;
        let found = command.as_ref().map_or_else(|| genesis.service.name.clone(), ToString::to_string);
        let is_same = command.map_or(*wanted == found, |command| wanted.parse() == Ok(command));
        if !is_same {
            let advice = "omit --service to restart it, edit [service] in each replica's config.toml, or choose another directory";
            return Err(refuse(format!("made with --service {found:?}: {advice}")));
        }
    }
    if let Some(tuning) = options.profile.map(Profile::tuning)
        && !loaded.iter().all(|home| home.config.timing == tuning.timing && home.config.network == tuning.network)
    {
        return Err(refuse(
            "with other settings in [timing] or [network]: omit --profile to restart it, or choose another directory".to_owned(),
        ));
    }
    let (link, proxies) = (options.links.link(), proxies(&loaded));
    if link.is_some() && proxies.is_none() {
        let advice = "omit --latency, --loss and --bandwidth to restart it, or choose another directory";
        return Err(refuse(format!("made without emulated links: {advice}")));
    }
    for address in &addresses {
        check_port(*address).map_err(|error| {
            let message = format!("the network in {} needs port {address} ({error}): is it still running?", folder.display());
            Failure::new(ExitCode::Io, "Port", message)
        })?;
    }
    let links = proxies.map(|proxies| options.start_links(&addresses, &proxies, link.unwrap_or_default())).transpose()?;
    if links.is_some() && link.is_none() && !options.web {
        print_stderr("pbft: this network has emulated links, which are perfect without --latency, --loss or --bandwidth");
    }
    Cluster::new(folder, genesis, addresses, links).map(Some).map_err(Failure::io)
}

/// The addresses of the proxies, if the network was made with emulated links: no replica is then dialled where it listens.
fn proxies(homes: &[Home]) -> Option<Vec<SocketAddr>> {
    let proxy = |(home, address): (&Home, &String)| {
        address.parse().ok().filter(|proxy: &SocketAddr| proxy.ip().is_loopback() && *proxy != home.config.listen)
    };
    homes.iter().zip(&homes.first()?.config.replicas).map(proxy).collect()
}
