//! The settings in `config.toml` that follow from a cluster file.

use crate::ceremony::cluster_file::ClusterFile;
use crate::ceremony::profile::{Profile, Tuning};
use pbft_crypto::PublicKey;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use toml::{Table, Value};

/// The settings of the replica with this signing key, or else of a client.
pub fn settings(file: &ClusterFile, replica: Option<PublicKey>) -> Table {
    let Tuning { timing, network } = file.profile.tuning();
    let is_tuned = file.profile != Profile::default();
    let addresses = if replica.is_some() { &file.addresses.for_replicas } else { &file.addresses.for_clients };
    // Without a card, the owner has chosen where the replica listens.
    let own = replica.filter(|key| file.card_with(*key).is_some()).and_then(|key| file.addresses_of(key));
    let settings = [
        // A replica that joins later gets its id from the change.
        ("replica", replica.map(|key| Value::Integer(file.founder_with(key).unwrap_or(0) as i64))),
        ("replicas", Some(addresses.clone().into())),
        ("timing", Value::try_from(timing).ok().filter(|_| is_tuned && replica.is_some())),
        ("network", Value::try_from(network).ok().filter(|_| is_tuned)),
    ];
    let mut table: Table = settings.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    table.extend(own.map(listen_settings).unwrap_or_default());
    table
}

/// The settings of a replica that other replicas and clients reach at these addresses.
pub fn listen_settings(addresses: [&String; 2]) -> Table {
    let [listen, listen_clients] = addresses.map(|address| listen_address(address));
    let listen_clients = listen_clients.filter(|clients| Some(clients.port()) != listen.map(|listen| listen.port()));
    let settings = [("listen", listen), ("listen_clients", listen_clients)];
    settings.into_iter().filter_map(|(name, address)| Some((name.to_owned(), address?.to_string().into()))).collect()
}

/// Makes the changes to `config` that lead from `before` to `after`.
pub(crate) fn apply_changes(config: &mut Table, before: &Table, after: Table) {
    // Without a card for the replica's present keys, a file says nothing about where it listens.
    let is_unknown = |name: &str| name.starts_with("listen") && !after.contains_key("listen");
    config.retain(|name, value| after.contains_key(name) || before.get(name) != Some(value) || is_unknown(name));
    let keeps_listening = config.contains_key("listen") && !before.contains_key("listen");
    for (name, new) in after.into_iter().filter(|(name, _)| !(keeps_listening && name.starts_with("listen"))) {
        match (config.get_mut(&name), before.get(&name), new) {
            (_, Some(old), new) if *old == new => {}
            (Some(Value::Array(own)), Some(Value::Array(old)), Value::Array(new))
                if own.len() == new.len() && old.len() == new.len() =>
            {
                for ((own, old), new) in own.iter_mut().zip(old).zip(new) {
                    if *old != new {
                        *own = new;
                    }
                }
            }
            // The owner's own timers take precedence over a new profile.
            (Some(Value::Table(_)), ..) => {}
            (.., new) => _ = config.insert(name, new),
        }
    }
}

/// Behind a NAT or a load balancer the public address is not the machine's, so a replica listens on all of its addresses.
fn listen_address(public: &str) -> Option<SocketAddr> {
    let ip: IpAddr = match public.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_loopback() => address.ip(),
        Ok(SocketAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        _ if public.starts_with("localhost:") => Ipv4Addr::LOCALHOST.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    Some(SocketAddr::new(ip, port(public)?))
}

pub(crate) fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loopback_address_is_bound_as_it_is() {
        let found = ["a.example.org:1", "192.0.2.1:2", "[2001:db8::1]:3", "127.0.0.2:4", "localhost:5"].map(listen_address);
        assert_eq!(found, ["0.0.0.0:1", "0.0.0.0:2", "[::]:3", "127.0.0.2:4", "127.0.0.1:5"].map(|address| address.parse().ok()));
    }

    #[test]
    fn a_setting_stays_unless_the_cluster_file_changes_it() {
        let table = |text: &str| text.replace(' ', "\n").parse::<Table>().unwrap();
        let mut config = table("own=1 edited=9 changed=1 dropped=1 listen=1 list=[9,1] timing.a=9");
        let before = table("edited=1 changed=1 dropped=1 listen=1 list=[1,1] timing.a=1");
        apply_changes(&mut config, &before, table("edited=1 changed=2 added=2 list=[1,2]"));
        assert_eq!(config, table("own=1 edited=9 changed=2 added=2 listen=1 list=[9,2] timing.a=9"));
    }
}
