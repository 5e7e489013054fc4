//! The `[[routes]]` of a replica's or a client's `config.toml`.
//!
//! The field comments are the source of `docs/reference/configuration.md`.

use super::way::{Carrier, Route, host_of};
use pbft_text::address_mistake;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Stands for every member in `member`, and for the member's own host in `to`.
const ANY: &str = "*";

/// A way to reach a member that differs from UDP to the address that the cluster lists.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RouteConfig {
    /// The member's address as this home would otherwise dial it, which `pbft member list` shows. `"*"` stands for every member
    /// without a route of its own.
    pub member: String,
    /// The address to dial instead: `HOST:PORT` for UDP, or `tcp://HOST:PORT`. The host `*` stands for the member's own.
    pub to: String,
    /// Optional HTTP proxy for a TCP route, as `http://HOST:PORT` or `http://USER:PASSWORD@HOST:PORT`.
    pub proxy: Option<String>,
}

/// The local routes to the members, by the address that each replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Vec<RouteConfig>")]
pub struct Routes(BTreeMap<String, Route>);

impl RouteConfig {
    /// A route without a proxy.
    pub fn new(member: impl ToString, to: impl ToString) -> Self {
        Self { member: member.to_string(), to: to.to_string(), proxy: None }
    }

    fn route(&self) -> Result<Route, String> {
        if self.member.contains('@') || self.to.contains('@') {
            return Err("a user and a password belong only in proxy".to_owned());
        }
        if let Some(mistake) = address_mistake(&self.member).filter(|_| self.member != ANY) {
            return Err(format!("member must be \"*\" or an address that pbft member list shows, but {mistake}"));
        }
        let (scheme, address) = self.to.split_once("://").unwrap_or(("udp", &self.to));
        let carrier = match (scheme.to_ascii_lowercase().as_str(), &self.proxy) {
            ("udp", None) => Carrier::Udp,
            ("tcp", None) => Carrier::Tcp,
            ("tcp", Some(proxy)) => Carrier::Proxied(proxy.parse()?),
            ("udp", Some(_)) => return Err("a proxy carries only TCP: write to = \"tcp://HOST:PORT\"".to_owned()),
            _ => return Err("to must be HOST:PORT for UDP, or tcp://HOST:PORT; an HTTP proxy goes into proxy".to_owned()),
        };
        let route = Route { address: address.trim_end_matches('/').to_owned(), carrier };
        if let Some(mistake) = address_mistake(&route.with_host_of("HOST:1").address) {
            return Err(format!("in to, {mistake}"));
        }
        if self.member == ANY && route.host() != ANY {
            return Err("one host cannot stand for all members: write * as the host, such as to = \"tcp://*:443\"".to_owned());
        }
        Ok(route)
    }
}

impl TryFrom<Vec<RouteConfig>> for Routes {
    type Error = String;

    fn try_from(configs: Vec<RouteConfig>) -> Result<Self, String> {
        let mut routes = BTreeMap::new();
        for (number, config) in (1_usize..).zip(configs) {
            let route = config.route().map_err(|problem| format!("route {number}: {problem}"))?;
            if routes.insert(config.member.to_ascii_lowercase(), route).is_some() {
                return Err(format!("route {number}: {:?} has a route already; keep one of the two", config.member));
            }
        }
        Ok(Self(routes))
    }
}

impl Routes {
    /// The way to the member that the cluster lists at this `host:port`.
    pub fn to(&self, member: &str) -> Route {
        let route = self.0.get(&member.to_ascii_lowercase()).or_else(|| self.0.get(ANY));
        route.map_or_else(|| Route::udp(member), |route| route.with_host_of(member))
    }

    /// Whether a member has a route of its own.
    pub fn names(&self, member: &str) -> bool {
        self.0.contains_key(&member.to_ascii_lowercase())
    }

    /// A sentence for each route that has no effect, given the addresses of the members.
    pub fn unused(&self, members: &[String]) -> Vec<String> {
        let is_used = |member: &&String| *member == ANY || members.iter().any(|listed| listed.eq_ignore_ascii_case(member));
        let describe = |member: &String| format!("the route for {member:?} has no effect, because no member has that address");
        self.0.keys().filter(|member| !is_used(member)).map(describe).collect()
    }
}

impl Route {
    /// Replaces the host `*` with that of a member's address.
    fn with_host_of(&self, member: &str) -> Self {
        match self.address.strip_prefix("*:") {
            Some(port) => Self { address: format!("{}:{port}", host_of(member)), carrier: self.carrier.clone() },
            None => self.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxied(member: &str, to: &str) -> RouteConfig {
        RouteConfig { proxy: Some("http://u:p@proxy:3128".to_owned()), ..RouteConfig::new(member, to) }
    }

    #[test]
    fn a_members_own_route_comes_before_the_one_for_all() {
        let own = [RouteConfig::new("Alpha:7100", "10.0.0.1:7200"), RouteConfig::new("beta:7100", "TCP://edge:443/")];
        let routes = Routes::try_from([&own[..], &[proxied("*", "tcp://*:443")]].concat()).unwrap();
        assert_eq!(
            ["ALPHA:7100", "beta:7100", "[::1]:7100"].map(|member| routes.to(member).to_string()),
            ["10.0.0.1:7200 over UDP", "edge:443 over TCP", "[::1]:443 over TCP through the proxy proxy:3128"]
        );
        assert_eq!(Routes::default().to("alpha:7100"), Route::udp("alpha:7100"));
        let unused = routes.unused(&["ALPHA:7100".to_owned(), "beta:7200".to_owned()]);
        assert_eq!(unused, ["the route for \"beta:7100\" has no effect, because no member has that address"]);
    }

    #[test]
    fn a_mistake_is_named_with_its_route() {
        for (route, words) in [
            (RouteConfig::new("3", "a:1"), "member must be \"*\" or an address"),
            (RouteConfig::new("a:1", "https://a:443"), "to must be HOST:PORT for UDP, or tcp://HOST:PORT"),
            (RouteConfig::new("a:1", "tcp://a"), "in to, \"a\" is not host:port"),
            (RouteConfig::new("a:1", "tcp://*:0"), "has port 0"),
            (RouteConfig::new("*", "tcp://edge:443"), "one host cannot stand for all members"),
            (RouteConfig::new("a:1", "tcp://u:secret@a:1"), "belong only in proxy"),
            (proxied("a:1", "a:443"), "a proxy carries only TCP"),
            (RouteConfig::new("B:1", "c:1"), "has a route already"),
        ] {
            let error = Routes::try_from(vec![RouteConfig::new("b:1", "b:2"), route]).unwrap_err();
            assert!(error.starts_with("route 2: ") && error.contains(words), "{error}");
        }
    }
}
