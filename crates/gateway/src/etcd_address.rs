//! Parses the address of an etcd server that we connect to.

use tonic::transport::Endpoint;

/// Parses a URL, or `host:port` with the given scheme.
pub fn parse_endpoint(address: &str, scheme: &str) -> Result<Endpoint, &'static str> {
    let url = if address.contains("://") { address.to_owned() } else { format!("{scheme}://{address}") };
    let endpoint = Endpoint::from_shared(url).map_err(|_| "write a URL such as http://127.0.0.1:2379")?;
    // The URL parser would replace an invalid port with the scheme's default.
    let is_port_valid =
        endpoint.uri().authority().is_some_and(|all| all.port().is_some() || all.as_str().rsplit('@').next() == Some(all.host()));
    is_port_valid.then_some(endpoint).ok_or("the port must be a number of at most 65535")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_port_is_refused() {
        let port = |address| parse_endpoint(address, "http").map(|endpoint| endpoint.uri().port_u16()).ok();
        assert_eq!(
            ["a:2379", "https://[::1]:1/", "a", "[::1]"].map(port),
            [Some(Some(2379)), Some(Some(1)), Some(None), Some(None)]
        );
        assert_eq!(["a:99999", "http://a:x", "a:", "a:a", "", "a b"].map(port), [None; 6]);
    }
}
