//! Tests of `pbft ceremony`, and of what builds on its homes: OpenSSH keys and volumes.

mod approvals;
mod clients;
mod files;
mod hardware;
mod lifetime;
mod organisations;
mod safeguards;
mod ssh;
mod volume;

use crate::harness::{Network, Shell};
use pbft_localnet::free_ports;
use std::net::SocketAddr;
use tempfile::TempDir;

const NAMES: [&str; 4] = ["alpha", "beta", "gamma", "delta"];
const CARDS: &str = "alpha/alpha.card beta/beta.card gamma/gamma.card delta/delta.card";

/// Four organisations that have made their cards.
struct Founders {
    folder: TempDir,
    addresses: Vec<SocketAddr>,
}

impl Founders {
    fn new(roles: &str) -> (Self, Shell) {
        let (folder, addresses) = (tempfile::tempdir().unwrap(), free_ports(4).unwrap());
        let shell = Shell::new(folder.path());
        for (name, address) in NAMES.iter().zip(&addresses) {
            shell.succeed(&format!("ceremony card {name} --address {address} --roles {roles}"));
        }
        (Self { folder, addresses }, shell)
    }

    /// Has all adopt `cluster.toml`, and starts their replicas.
    fn start(self, shell: &Shell) -> Network {
        NAMES.iter().for_each(|name| drop(shell.succeed(&adopt(shell, "cluster.toml", name))));
        Network::of_homes(self.folder, &NAMES.map(|name| format!("{name}/replica")), "delta/client", self.addresses)
    }
}

/// The command line that adopts a file with the right words.
fn adopt(shell: &Shell, file: &str, directory: &str) -> String {
    let words = shell.succeed(&format!("ceremony show {file}"))["words"].as_str().unwrap().replace(' ', "-");
    format!("ceremony adopt {file} {directory} --words {words}")
}

fn signing_key(shell: &Shell, home: &str) -> String {
    shell.succeed(&format!("key show --home {home}"))["signing_key"].as_str().unwrap().to_owned()
}
