//! Tests the commands that change a running cluster's replicas, operators and parameters (R22).

mod following;
mod moves;
mod proposals;
mod recover;
mod repeats;
mod replicas;

use crate::harness::{Network, eventually};
use pbft_localnet::free_ports;
use serde_json::Value;

const AS_OPERATOR: &str = "--home net/operator";

/// Waits until all `count` replicas vote in `epoch` and have the same stable state.
#[track_caller]
pub fn wait_for_epoch(network: &Network, epoch: u64, count: usize) {
    eventually(&format!("{count} replicas to vote in epoch {epoch}"), || {
        let status = network.line("status --timeout 5s -o json").json();
        let is_voting = |replica: &&Value| replica["role"] == "primary" || replica["role"] == "backup";
        let voting = status["replicas"].as_array()?.iter().filter(is_voting).count();
        (status["epoch"] == epoch && voting == count).then_some(())
    });
    network.succeed("status --wait-stable");
}

/// Creates a replica's home `name` and the file `name.toml` with its public keys. Returns its address.
pub fn new_replica(network: &Network, name: &str) -> String {
    let address = free_ports(1).unwrap()[0].to_string();
    network.redirect(&format!("keygen --replica --output {name} --join net/client-0 --listen {address}"), &format!("{name}.toml"));
    address
}

/// Rotates the keys of one of the genesis's replicas.
fn rotate(network: &Network, replica: usize) -> Value {
    network.redirect(&format!("key rotate --home net/replica-{replica}"), "next.toml");
    network.succeed(&format!("member rotate {replica} --with next.toml {AS_OPERATOR}"))
}

fn signing_keys(network: &Network) -> Vec<Value> {
    network.succeed("member list")["replicas"].as_array().unwrap().iter().map(|replica| replica["signing_key"].clone()).collect()
}

#[track_caller]
fn assert_value(network: &Network, key: &str, value: &str) {
    let outcome = network.line(&format!("get {key}"));
    assert_eq!(outcome.text().trim(), value, "{outcome:?}");
}
