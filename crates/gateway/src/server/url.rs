//! [`ListenUrl`], an address in the form of etcd's `--listen-client-urls`.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

/// A place to listen: `http://IP:PORT`, `https://IP:PORT`, `unix://PATH` or `unixs://PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenUrl {
    pub(super) address: Address,
    pub(super) has_tls: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

impl ListenUrl {
    pub(super) const fn tcp_address(&self) -> Option<SocketAddr> {
        if let Address::Tcp(address) = self.address { Some(address) } else { None }
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.tcp_address().is_some_and(|address| address.ip().to_canonical().is_loopback())
    }

    pub(super) const fn scheme(&self) -> &'static str {
        match (&self.address, self.has_tls) {
            (Address::Tcp(_), false) => "http",
            (Address::Tcp(_), true) => "https",
            (Address::Unix(_), false) => "unix",
            (Address::Unix(_), true) => "unixs",
        }
    }
}

impl FromStr for ListenUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let advice =
            "write a URL such as https://10.0.0.1:2379, http://localhost:2379 or unix:///run/pbft-gateway/client/etcd.sock";
        let (scheme, rest) = text.trim().split_once("://").ok_or(advice)?;
        let address = match scheme {
            "http" | "https" => {
                Address::Tcp(rest.trim_end_matches('/').replace("localhost:", "127.0.0.1:").parse().or(Err(advice))?)
            }
            "unix" | "unixs" if !rest.is_empty() => Address::Unix(rest.into()),
            _ => return Err(advice),
        };
        Ok(Self { address, has_tls: scheme.ends_with('s') })
    }
}

impl fmt::Display for ListenUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.address {
            Address::Tcp(address) => write!(formatter, "{}://{address}", self.scheme()),
            Address::Unix(path) => write!(formatter, "{}://{}", self.scheme(), path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_an_ip_address_or_a_socket_file() {
        let shown = |text: &str| text.parse::<ListenUrl>().ok().map(|url| url.to_string());
        for url in ["https://[::1]:2379", "http://0.0.0.0:1", "unix://localhost:2379", "unixs:///run/a.sock"] {
            assert_eq!(shown(url).unwrap(), url);
        }
        assert_eq!(shown(" http://localhost:2379/").unwrap(), "http://127.0.0.1:2379");
        for invalid in ["127.0.0.1:2379", "http://name:2379", "http://127.0.0.1", "unix://", "ftp://127.0.0.1:1"] {
            assert_eq!(shown(invalid), None);
        }
    }
}
