//! Keeps web pages from using the gateway through the browser of someone who can reach it.

use super::config::GatewayConfig;
use super::url::ListenUrl;
use crate::errors::gateway_error;
use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;
use hyper::{Request, Uri, Version};
use std::net::IpAddr;
use tonic::{Code, Status};

/// The host and port by which the client addressed the gateway.
pub fn authority<B>(request: &Request<B>) -> Option<Authority> {
    request.uri().authority().cloned().or_else(|| request.headers().get(HOST)?.as_bytes().try_into().ok())
}

/// Refuses cross-site requests, and on plain loopback also names that a page's owner could have pointed there (DNS rebinding).
pub fn check<B>(request: &Request<B>, url: &ListenUrl, config: &GatewayConfig) -> Result<(), Status> {
    if request.headers().contains_key(ORIGIN) {
        return Err(gateway_error(Code::PermissionDenied, "requests from web pages (with an Origin header) are refused"));
    }
    // Browsers use HTTP/2 only over TLS, where the certificate rules out foreign names.
    let is_exposed = !url.has_tls && url.is_loopback() && request.version() != Version::HTTP_2;
    if is_exposed && request.headers().contains_key(HOST) && !authority(request).is_some_and(|name| is_own(name.host(), config)) {
        let message = "unknown Host: use localhost or an IP address, or list the name in --advertise-client-urls";
        return Err(gateway_error(Code::PermissionDenied, message));
    }
    Ok(())
}

fn is_own(host: &str, config: &GatewayConfig) -> bool {
    let is_host_of =
        |url: &String| url.parse::<Uri>().is_ok_and(|url| url.host().is_some_and(|own| own.eq_ignore_ascii_case(host)));
    host.eq_ignore_ascii_case("localhost")
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || config.advertise_client_urls.iter().any(is_host_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_gateways_own_names_are_accepted() {
        let mut config = GatewayConfig::new("127.0.0.1:2379".parse().unwrap());
        config.advertise_client_urls = vec!["http://store.test:2379".to_owned()];
        let accepts = |name, value| {
            check(&Request::builder().header(name, value).body(()).unwrap(), &config.listen_urls()[0], &config).is_ok()
        };
        assert!(["localhost:2379", "127.0.0.1", "[::1]:2379", "STORE.test"].into_iter().all(|host| accepts(HOST, host)));
        assert!(!["page.test:2379", "localhost.page.test", "a b"].into_iter().any(|host| accepts(HOST, host)));
        assert!(!accepts(ORIGIN, "null"));
    }
}
