//! Detects replica addresses that can never be reached.

use std::net::{IpAddr, SocketAddr};

/// Whether a configuration may list this address. One with an [`address_mistake`] still passes, because the other replicas may
/// be enough to work with. One with a password does not, because addresses are logged.
pub fn is_host_and_port(address: &str) -> bool {
    host_and_port(address).is_some() && !address.contains('@')
}

fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':').filter(|(host, _)| !host.is_empty())?;
    Some((host, port.parse().ok()?))
}

/// Explains why nothing can connect to this `host:port`, if that is evident without a lookup.
pub fn address_mistake(address: &str) -> Option<String> {
    if let Some((_, host)) = address.rsplit_once('@') {
        return Some(format!("the address of {host:?} has a user or a password, which belong only in the proxy of a route"));
    }
    if let Some((scheme, rest)) = address.split_once("://") {
        let (scheme, rest) = (scheme.escape_debug(), rest.trim_end_matches('/'));
        return Some(format!("{address:?} is a URL: remove {scheme}:// and write {rest:?}"));
    }
    let Some((host, port)) = host_and_port(address) else {
        return Some(format!("{address:?} is not host:port, such as \"alpha.example.org:7100\""));
    };
    let ip = address.parse::<SocketAddr>().map(|address| address.ip()).or_else(|_| host.parse::<IpAddr>());
    let is_name = host.chars().all(|char| char.is_ascii_alphanumeric() || matches!(char, '.' | '-' | '_'));
    let cause = match ip {
        _ if port == 0 => "has port 0: write the port that the replica listens on",
        Ok(ip) if ip.is_unspecified() => "is only for listening: write the address at which the others reach that replica",
        // An IPv6 address may have a zone, which only the resolver can check.
        Err(_) if !is_name && !host.contains('%') => "has neither a host name nor an IP address: write one, such as \"[::1]:7100\"",
        _ => return None,
    };
    Some(format!("{address:?} {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreachable_addresses_are_mistakes() {
        for address in ["a-1.example.org:7100", "10.0.0.1:1", "[::1]:7100", "[fe80::1%2]:7100", "replica_0:7100"] {
            assert_eq!(address_mistake(address), None);
        }
        for (address, cause) in [
            ("https://a:7100/", "remove https:// and write \"a:7100\""),
            ("http://ann:sesame@a:7100", "the address of \"a:7100\" has a user or a password"),
            ("a", "not host:port"),
            ("a:0", "port 0"),
            ("0.0.0.0:7100", "only for listening"),
            (" a:7100", "neither a host name"),
            ("a:7100,b:7100", "neither a host name"),
        ] {
            assert!(address_mistake(address).unwrap().contains(cause), "{address}");
        }
    }
}
