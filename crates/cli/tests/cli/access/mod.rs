//! Tests accounts, users and joint writes with real replicas (R28, R29).

mod accounts;
mod erasing;
mod history;
mod joint;
mod purged_files;
mod register;
mod sealed;
mod users;

use crate::harness::Network;

const AS_OPERATOR: &str = "--home net/operator";
const AS_BETA: &str = "--home net/client-1";

fn with_accounts(strategy: Option<&str>) -> Network {
    let network = Network::start(strategy);
    create_accounts(&network);
    network
}

/// Makes client 0 the account alpha, and client 1 the account beta. Each has its own prefix, and both have `shared/`.
fn create_accounts(network: &Network) {
    for (number, name) in ["alpha", "beta"].into_iter().enumerate() {
        network.redirect(&format!("key show --home net/client-{number}"), &format!("{name}.toml"));
        network
            .succeed(&format!("account create {name} --key {name}.toml --read-write {name}/ --read-write shared/ {AS_OPERATOR}"));
    }
    network.succeed(&format!("account revoke default --all {AS_OPERATOR}"));
}

/// Creates the home `name` and the file `name.toml` with its public keys. Returns its signing key.
fn new_client(network: &Network, name: &str) -> String {
    network.redirect(&format!("keygen --output {name} --join net/client-0"), &format!("{name}.toml"));
    signing_key(network, name)
}

fn signing_key(network: &Network, home: &str) -> String {
    network.succeed(&format!("key show --home {home}"))["signing_key"].as_str().unwrap().to_owned()
}
