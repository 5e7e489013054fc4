//! Prints what a genesis defines.

use pbft_admin::ceremony::service_options::{describe_settings, enforced_quota};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{ClientEntry, Genesis, ReplicaEntry};
use pbft_os::command::output::{print_table, print_text};
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Output {
    pub(super) ok: bool,
    pub(super) cluster_id: Digest,
    pub(super) name: String,
    pub(super) test_network: bool,
    n: usize,
    f: usize,
    quorum: usize,
    protocol_version: u16,
    pub(super) service: String,
    service_version: u32,
    /// `None` if the service has no quota.
    quota_bytes: Option<u64>,
    replicas: Vec<Keys>,
    clients: Vec<Keys>,
    operators: Vec<Keys>,
}

impl From<&Genesis> for Output {
    fn from(genesis: &Genesis) -> Self {
        let replica = |(number, entry): (u32, &ReplicaEntry)| Keys::new(Some(number), entry.signing_key, entry.transport_key);
        let client = |entry: &ClientEntry| Keys::new(None, entry.signing_key.0, entry.transport_key);
        Self {
            ok: true,
            cluster_id: genesis.cluster_id(),
            name: genesis.display_name(),
            test_network: genesis.test_network,
            n: genesis.replica_count(),
            f: genesis.max_faulty(),
            quorum: genesis.quorum(),
            protocol_version: genesis.protocol_version(),
            service: genesis.service.name.clone(),
            service_version: genesis.service_settings().version,
            quota_bytes: enforced_quota(genesis, genesis.service_settings()),
            replicas: (0..).zip(&genesis.replicas).map(replica).collect(),
            clients: genesis.clients.iter().map(client).collect(),
            operators: genesis.operators.iter().map(client).collect(),
        }
    }
}

pub(super) fn print(output: &Output) {
    let Output { name, n, f, quorum, service, .. } = output;
    let network = if output.test_network {
        "a TEST network: development keys and Byzantine replicas are allowed"
    } else {
        "not a test network"
    };
    print_text(&format!("cluster id  {}", grouped(&output.cluster_id.to_string())));
    print_text(&format!("name        {}, {network}", name.escape_debug()));
    print_text(&format!("replicas    n = {n}, f = {f} may be faulty, a quorum is {quorum}"));
    print_text(&format!("protocol    version {}", output.protocol_version));
    print_text(&format!(
        "service     {}, {}",
        service.escape_debug(),
        describe_settings(output.service_version, output.quota_bytes)
    ));
    let replicas = output.replicas.iter().map(|keys| (format!("replica {}", keys.replica.unwrap_or_default()), keys));
    let clients = output.clients.iter().enumerate().map(|(number, keys)| (format!("client {number}"), keys));
    let row = |(who, keys): (String, &Keys)| [who, keys.signing_fingerprint.clone(), keys.transport_fingerprint.clone()];
    let operators = output.operators.iter().enumerate().map(|(number, keys)| (format!("operator {number}"), keys));
    print_table(&["member", "signing key", "transport key"], replicas.chain(clients).chain(operators).map(row));
}

#[derive(Serialize)]
struct Keys {
    #[serde(skip_serializing_if = "Option::is_none")]
    replica: Option<u32>,
    pub(super) signing_key: PublicKey,
    pub(super) transport_key: PublicKey,
    signing_fingerprint: String,
    transport_fingerprint: String,
}

impl Keys {
    pub(super) fn new(replica: Option<u32>, signing_key: PublicKey, transport_key: PublicKey) -> Self {
        let (signing_fingerprint, transport_fingerprint) = (fingerprint(signing_key), fingerprint(transport_key));
        Self { replica, signing_key, transport_key, signing_fingerprint, transport_fingerprint }
    }
}

pub(super) fn grouped(digits: &str) -> String {
    let digits: Vec<char> = digits.chars().collect();
    digits.chunks(4).map(String::from_iter).collect::<Vec<_>>().join(" ")
}

/// The first 128 bits of a key, in groups that can be read aloud. Finding another key with the same prefix is infeasible.
pub(super) fn fingerprint(key: PublicKey) -> String {
    let digits = key.to_string();
    grouped(digits.get(..32).unwrap_or(&digits))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::PublicKey;

    #[test]
    fn a_fingerprint_is_the_beginning_of_the_key_in_groups() {
        let key = PublicKey::from_bytes([0xab; 32]);
        assert_eq!(fingerprint(key), "abab abab abab abab abab abab abab abab");
        assert_eq!(grouped("12345"), "1234 5");
    }
}
