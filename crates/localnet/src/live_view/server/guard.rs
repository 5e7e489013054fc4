//! Decides who may use the server: the token, and the checks that keep other web sites out.

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HOST, HeaderName, ORIGIN};
use pbft_os::command::failure::Failure;
use std::hint::black_box;
use std::net::{Ipv4Addr, Ipv6Addr};

const TOKEN_BYTES: usize = 16;

/// The secret in the printed URL, in hexadecimal.
pub struct Token(String);

impl Token {
    pub fn generate() -> Result<Self, Failure> {
        let mut bytes = [0; TOKEN_BYTES];
        getrandom::fill(&mut bytes).map_err(|error| Failure::io(format!("cannot generate a token: {error}")))?;
        Ok(Self(hex::encode(bytes)))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the request carries this token. The time taken does not depend on where a wrong one differs.
    pub fn is_in(&self, headers: &HeaderMap) -> bool {
        let given = single(headers, &AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
        let difference = given.bytes().zip(self.0.bytes()).fold(0, |difference, (a, b)| black_box(difference | (a ^ b)));
        given.len() == self.0.len() && difference == 0
    }
}

/// Refuses a request that another site may have caused.
///
/// DNS rebinding needs a name that the attacker controls, so the host must be an IP address or `localhost`. Any port is accepted,
/// so that a tunnel works.
pub fn check_site(headers: &HeaderMap) -> Result<(), &'static str> {
    let host = single(headers, &HOST).filter(|host| is_literal(host));
    let host = host.ok_or("the Host header must be an IP address or localhost: open the URL that pbft printed")?;
    let is_own = single(headers, &ORIGIN).and_then(|origin| origin.strip_prefix("http://")) == Some(host);
    if is_own || !headers.contains_key(ORIGIN) { Ok(()) } else { Err("requests from another origin are refused") }
}

fn is_literal(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
    let bracketed = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    name == "localhost" || name.parse::<Ipv4Addr>().is_ok() || bracketed.is_some_and(|name| name.parse::<Ipv6Addr>().is_ok())
}

/// The value of a header that occurs exactly once.
fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let mut values = headers.get_all(name).iter();
    values.next().filter(|_| values.next().is_none())?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(list: &[(HeaderName, &str)]) -> HeaderMap {
        list.iter().map(|(name, value)| (name.clone(), value.parse().unwrap())).collect()
    }

    #[test]
    fn only_the_whole_token_is_accepted() {
        let (token, other) = (Token::generate().unwrap(), Token::generate().unwrap());
        let accepts = |value: &str| token.is_in(&headers(&[(AUTHORIZATION, &format!("Bearer {value}"))]));
        assert!(accepts(token.as_str()));
        for wrong in ["", other.as_str(), &token.as_str()[..31], &format!("{}0", token.as_str())] {
            assert!(!accepts(wrong), "{wrong}");
        }
        assert!(!token.is_in(&HeaderMap::new()));
    }

    #[test]
    fn the_host_is_an_address_or_localhost() {
        for host in ["127.0.0.1:7080", "localhost:9", "localhost", "[::1]:7080", "[::1]"] {
            assert_eq!(check_site(&headers(&[(HOST, host)])), Ok(()), "{host}");
        }
        for host in ["", "site.example:7080", "127.0.0.1.site.example", "localhost.site.example:80", "localhost:80@site.example"] {
            assert!(check_site(&headers(&[(HOST, host)])).is_err(), "{host}");
        }
        assert!(check_site(&HeaderMap::new()).is_err());
        assert!(check_site(&headers(&[(HOST, "localhost"), (HOST, "site.example")])).is_err());
    }

    #[test]
    fn an_origin_must_be_the_servers_own() {
        let check = |origin| check_site(&headers(&[(HOST, "127.0.0.1:7080"), (ORIGIN, origin)]));
        assert_eq!(check("http://127.0.0.1:7080"), Ok(()));
        for origin in ["null", "", "http://site.example", "http://127.0.0.1:7081", "https://127.0.0.1:7080"] {
            assert!(check(origin).is_err(), "{origin}");
        }
    }
}
