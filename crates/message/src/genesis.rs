//! The genesis document, which defines a cluster, and the quorum sizes derived from it.
//!
//! `docs/reference/configuration.md` is generated from the field comments in this file.

use crate::call::MIN_RESULT_BYTES;
use crate::genesis_name::GenesisName;
use crate::{ClientId, QUOTA_BYTES, ReplicaId, Request, RequestRefusal, Signed, View, codec};
use pbft_crypto::{Digest, PublicKey};
use pbft_text::size;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeSet;

/// The fewest replicas that tolerate a fault.
pub const MIN_REPLICAS: usize = 4;

/// The highest limit on the size of a key that a genesis can set.
pub const MAX_KEY_BYTES: usize = 1 << 20;
/// The same for a value.
pub const MAX_VALUE_BYTES: usize = 8 << 20;

/// The definition of a cluster, shared by all its members. Its hash is the cluster id (R1).
///
/// Addresses are not part of it; they are in each replica's configuration. Create one with [`Genesis::new`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Genesis {
    /// A display name. Suffixes such as `(store 4, quota 2147483648)` hold the first store version, quota and protocol version.
    pub name: GenesisName,
    /// Marks a test cluster, which allows development keys and Byzantine replicas.
    pub test_network: bool,
    /// Protocol parameters.
    pub parameters: Parameters,
    /// The replicated service and its limits.
    pub service: ServiceParameters,
    /// The replicas, ordered by id; 4 to 100.
    pub replicas: Vec<ReplicaEntry>,
    /// Operators, of whom `parameters.first_threshold` can change the cluster and its clients. They connect as clients do.
    pub operators: Vec<ClientEntry>,
    /// The initial clients.
    pub clients: Vec<ClientEntry>,
}

/// A replica's public keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaEntry {
    /// The public key that verifies the replica's votes.
    pub signing_key: PublicKey,
    /// The public key that authenticates the replica's connections.
    pub transport_key: PublicKey,
}

/// A client's public keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientEntry {
    /// The public key that verifies the client's requests. It is also the client's id.
    pub signing_key: ClientId,
    /// The public key that authenticates the client's connections.
    pub transport_key: PublicKey,
}

/// Protocol parameters, which must be the same at all replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Parameters {
    /// Sequence numbers between two checkpoints (K); 1 to 4096. Safe: at most 2048 divided by the number of replicas, or 64 if
    /// that is more.
    pub checkpoint_interval: u64,
    /// Distance from the low to the high watermark (k); at least twice `checkpoint_interval`, at most 16384, and less with
    /// many replicas, because two NEW-VIEWs must fit into 64 MiB. Safe: at least 64.
    pub log_window: u64,
    /// Maximum requests in flight per client (W); 1 to 4096.
    pub requests_in_flight: usize,
    /// Maximum encoded size of a request; 1 KiB to 8 MiB. Safe: at least 512 bytes, plus 96 for each operator and 68 for each
    /// replica, so that a change fits with its signatures.
    #[serde(deserialize_with = "size::deserialize")]
    pub max_request_bytes: usize,
    /// Maximum operations per request; 1 to 65536, and for a program at most one for each 32 bytes of
    /// `service.max_result_bytes`. Safe: at most 2048.
    pub max_operations: usize,
    /// Maximum encoded size of a batch; at least `max_request_bytes` plus 4 KiB, at most 16 MiB.
    #[serde(deserialize_with = "size::deserialize")]
    pub max_batch_bytes: usize,
    /// Maximum number of clients, including operators and revoked clients; 1 to 1000000.
    pub max_clients: usize,
    /// Maximum total size of the results cached for retries; at most 128 MiB. Safe: at least 4 MiB, and at least twice
    /// `service.max_result_bytes`.
    #[serde(deserialize_with = "size::deserialize")]
    pub max_cached_result_bytes: usize,
    /// The number of operators that must sign a change, until a change sets another; 1 to the number of operators. The default
    /// is a majority.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "only_in_text")]
    pub first_threshold: Option<u32>,
}

/// Reads a setting that only a genesis has. A genesis is read only as text, and the parameters in a change keep their encoding.
fn only_in_text<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    if deserializer.is_human_readable() { T::deserialize(deserializer) } else { Ok(T::default()) }
}

/// Writes a setting that may be left out. In the cluster id, it follows a tag. The tags are below 4, the least number of replicas,
/// which is encoded next, so no two different geneses have the same encoding.
fn tagged<const TAG: u8, T: Serialize, S: Serializer>(setting: &Option<T>, serializer: S) -> Result<S::Ok, S::Error> {
    match setting {
        Some(value) if !serializer.is_human_readable() => (TAG, value).serialize(serializer),
        _ => setting.serialize(serializer),
    }
}

/// The service of a genesis that names none. Existing genesis files and their cluster ids depend on this value.
pub(crate) const DEFAULT_SERVICE: &str = "kv";

/// The replicated service and its limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceParameters {
    /// `kv`, `null`, or the name of a custom service.
    pub name: String,
    /// Maximum key size; 1 byte to 1 MiB.
    #[serde(deserialize_with = "size::deserialize")]
    pub max_key_bytes: usize,
    /// Maximum value size; at most 8 MiB.
    #[serde(deserialize_with = "size::deserialize")]
    pub max_value_bytes: usize,
    /// Maximum entries returned by a range query; 1 to 100000.
    pub max_range_entries: usize,
    /// Maximum size of one request's results; at least `max_key_bytes` plus `max_value_bytes` plus 4 KiB, at most 16 MiB.
    #[serde(deserialize_with = "size::deserialize")]
    pub max_result_bytes: usize,
    /// Number of buckets, each one chunk of the state; 1 to 131072. Only store versions 1 and 2 keep entries in them. Later
    /// versions leave them empty, so keep the default.
    pub buckets: u32,
    /// Whether the service is a program that each replica starts.
    #[serde(skip_serializing_if = "std::ops::Not::not", deserialize_with = "only_in_text")]
    pub program: bool,
    /// The version at which a service other than `kv` starts, if it is not 1. `pbft recover` sets it for a successor.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "tagged::<2, _, _>", deserialize_with = "only_in_text")]
    pub first_version: Option<u32>,
    /// The quota with which a service other than `kv` starts, if it is not the default; 1024 to 1099511627776.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "tagged::<3, _, _>", deserialize_with = "only_in_text")]
    pub first_quota_bytes: Option<u64>,
    /// The digest of the state from which a program starts, as `pbft service digest` prints it. It needs protocol version 4.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "tagged::<0, _, _>", deserialize_with = "only_in_text")]
    pub first_state: Option<Digest>,
}

impl Default for Parameters {
    fn default() -> Self {
        Self {
            checkpoint_interval: 64,
            log_window: 256,
            requests_in_flight: 256,
            max_request_bytes: 2 << 20,
            max_operations: 1024,
            max_batch_bytes: 4 << 20,
            max_clients: 10_000,
            max_cached_result_bytes: 32 << 20,
            first_threshold: None,
        }
    }
}

impl Default for ServiceParameters {
    fn default() -> Self {
        Self {
            name: DEFAULT_SERVICE.to_owned(),
            max_key_bytes: 4 << 10,
            max_value_bytes: 1 << 20,
            max_range_entries: 1000,
            max_result_bytes: 4 << 20,
            buckets: 1 << 14,
            program: false,
            first_version: None,
            first_quota_bytes: None,
            first_state: None,
        }
    }
}

/// The reason why a genesis is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GenesisError {
    /// PBFT needs four replicas to tolerate one Byzantine fault.
    #[error("the genesis names {0} replicas: at least 4 are needed to tolerate one faulty replica")]
    TooFewReplicas(usize),
    /// There are more replicas than the signature lists are sized for.
    #[error("the genesis names {0} replicas: at most 100 are supported")]
    TooManyReplicas(usize),
    /// A key appears twice.
    #[error("key {0} appears twice in the genesis: every signing and transport key must be unique")]
    DuplicateKey(PublicKey),
    /// A key is invalid (R20).
    #[error("key {0} in the genesis is not a usable Ed25519 public key")]
    BadKey(PublicKey),
    /// There are more clients and operators than `max_clients` allows.
    #[error("the genesis names {found} clients and operators, but its max_clients is {limit}")]
    TooManyClients {
        /// The number of clients and operators.
        found: usize,
        /// The value of `max_clients`.
        limit: usize,
    },
    /// A parameter is out of range.
    #[error("genesis parameter {name} is out of range: {rule}")]
    Parameter {
        /// The parameter.
        name: &'static str,
        /// The allowed range, in words.
        rule: &'static str,
    },
}

impl Parameters {
    /// Checks that a request is not empty and is within the limits on size and operation count.
    pub fn check_request(&self, request: &Signed<Request>) -> Result<(), RequestRefusal> {
        let too_large = |limit: &str, maximum: usize| RequestRefusal::TooLarge { limit: limit.to_owned(), maximum: maximum as u64 };
        if request.size() > self.max_request_bytes {
            return Err(too_large("the request's size in bytes", self.max_request_bytes));
        }
        if request.operations.len() > self.max_operations {
            return Err(too_large("the number of operations in a request", self.max_operations));
        }
        if request.operations.is_empty() {
            return Err(RequestRefusal::Malformed);
        }
        Ok(())
    }

    fn check(&self) -> Result<(), GenesisError> {
        let rules: [(&'static str, bool, &'static str); 8] = [
            ("checkpoint_interval", (1..=4096).contains(&self.checkpoint_interval), "from 1 to 4096"),
            (
                "log_window",
                self.log_window >= self.checkpoint_interval.saturating_mul(2) && self.log_window <= 16_384,
                "at least twice checkpoint_interval, at most 16384",
            ),
            ("requests_in_flight", (1..=4096).contains(&self.requests_in_flight), "from 1 to 4096"),
            ("max_request_bytes", (1024..=8 << 20).contains(&self.max_request_bytes), "from 1 KiB to 8 MiB"),
            ("max_operations", (1..=65_536).contains(&self.max_operations), "from 1 to 65536"),
            (
                "max_batch_bytes",
                self.max_batch_bytes >= self.max_request_bytes.saturating_add(4096) && self.max_batch_bytes <= 16 << 20,
                "at least max_request_bytes plus 4 KiB, at most 16 MiB",
            ),
            ("max_clients", (1..=1_000_000).contains(&self.max_clients), "from 1 to 1000000"),
            ("max_cached_result_bytes", self.max_cached_result_bytes <= 128 << 20, "at most 128 MiB"),
        ];
        first_broken(rules)
    }
}

impl ServiceParameters {
    fn check(&self) -> Result<(), GenesisError> {
        let entry = self.max_key_bytes.saturating_add(self.max_value_bytes).saturating_add(4096);
        let rules: [(&'static str, bool, &'static str); 6] = [
            ("service.name", !self.program || self.name != DEFAULT_SERVICE, "the name in the program's hello"),
            ("service.buckets", (1..=1 << 17).contains(&self.buckets), "from 1 to 131072"),
            ("service.max_key_bytes", (1..=MAX_KEY_BYTES).contains(&self.max_key_bytes), "from 1 byte to 1 MiB"),
            ("service.max_value_bytes", self.max_value_bytes <= MAX_VALUE_BYTES, "at most 8 MiB"),
            ("service.max_range_entries", (1..=100_000).contains(&self.max_range_entries), "from 1 to 100000"),
            (
                "service.max_result_bytes",
                self.max_result_bytes >= entry && self.max_result_bytes <= 16 << 20,
                "at least max_key_bytes plus max_value_bytes plus 4 KiB, at most 16 MiB",
            ),
        ];
        first_broken(rules)?;
        let is_other = self.name != DEFAULT_SERVICE;
        let has_valid_version = self.first_version.is_none_or(|version| is_other && version > 0);
        let has_valid_quota = self.first_quota_bytes.is_none_or(|bytes| is_other && QUOTA_BYTES.contains(&bytes));
        first_broken([
            ("service.first_version", has_valid_version, "at least 1, and absent for the default service"),
            ("service.first_quota_bytes", has_valid_quota, "from 1 KiB to 1 TiB, and absent for the default service"),
        ])
    }
}

fn first_broken<const N: usize>(rules: [(&'static str, bool, &'static str); N]) -> Result<(), GenesisError> {
    match rules.into_iter().find(|(_, holds, _)| !holds) {
        Some((name, _, rule)) => Err(GenesisError::Parameter { name, rule }),
        None => Ok(()),
    }
}

impl Genesis {
    /// The genesis of a new cluster, with the newest versions and the default parameters. It has no clients or operators yet.
    ///
    /// `name` also holds the versions, so assigning to that field later would lose them.
    pub fn new(name: &str, service: ServiceParameters, replicas: Vec<ReplicaEntry>) -> Self {
        let mut genesis = Self {
            name: name.into(),
            test_network: false,
            parameters: Parameters::default(),
            service,
            replicas,
            operators: Vec::new(),
            clients: Vec::new(),
        };
        genesis.set_newest_versions();
        genesis
    }

    /// Validates the replica and client counts, the keys and the parameter ranges.
    pub fn check(&self) -> Result<(), GenesisError> {
        if self.replicas.len() < MIN_REPLICAS {
            return Err(GenesisError::TooFewReplicas(self.replicas.len()));
        }
        if self.replicas.len() > 100 {
            return Err(GenesisError::TooManyReplicas(self.replicas.len()));
        }
        let found = self.clients.len().saturating_add(self.operators.len());
        if found > self.parameters.max_clients {
            return Err(GenesisError::TooManyClients { found, limit: self.parameters.max_clients });
        }
        let replicas = self.replicas.iter().flat_map(|entry| [entry.signing_key, entry.transport_key]);
        let clients = self.clients.iter().chain(&self.operators);
        let clients = clients.flat_map(|entry| [entry.signing_key.0, entry.transport_key]);
        let mut seen = BTreeSet::new();
        for key in replicas.chain(clients) {
            key.check().map_err(|_| GenesisError::BadKey(key))?;
            if !seen.insert(key) {
                return Err(GenesisError::DuplicateKey(key));
            }
        }
        self.parameters.check()?;
        let is_reachable = self.parameters.first_threshold.is_none_or(|k| (1..=self.operators.len()).contains(&(k as usize)));
        first_broken([("first_threshold", is_reachable, "from 1 to the number of operators")])?;
        // The largest message is evidence that holds two new-views with a full log.
        let rule = "small enough for new-view messages to fit the size limit; more replicas need a smaller window";
        first_broken([("log_window", self.max_message_bytes() <= codec::MAX_ENCODED_BYTES, rule)])?;
        let reserved_bytes = self.parameters.max_operations.saturating_mul(MIN_RESULT_BYTES);
        let has_room = !self.service.program || reserved_bytes <= self.service.max_result_bytes;
        first_broken([("max_operations", has_room, "for a program, at most one for each 32 bytes of service.max_result_bytes")])?;
        let can_load = self.service.first_state.is_none() || self.allows_rounds();
        first_broken([(
            "service.first_state",
            can_load,
            "absent unless the service is a program under protocol version 4 or later",
        )])?;
        self.service.check()
    }

    /// The cluster id: the hash of the whole genesis (R1).
    pub fn cluster_id(&self) -> Digest {
        Digest::of("pbft genesis", &[&codec::encode(self)])
    }

    /// The number of operators that must sign a change in epoch 0.
    pub fn threshold(&self) -> u32 {
        self.parameters.first_threshold.unwrap_or_else(|| self.majority_of_operators())
    }

    /// Makes the cluster start with this threshold. A majority is the default, and is not written.
    pub fn set_threshold(&mut self, threshold: u32) {
        self.parameters.first_threshold = (threshold != self.majority_of_operators()).then_some(threshold);
    }

    fn majority_of_operators(&self) -> u32 {
        u32::try_from(self.operators.len() / 2).unwrap_or(u32::MAX).saturating_add(1)
    }

    /// The number of replicas, n.
    pub fn replica_count(&self) -> usize {
        self.replicas.len()
    }

    /// The number of faulty replicas tolerated: f = floor((n - 1) / 3).
    pub fn max_faulty(&self) -> usize {
        self.replicas.len().saturating_sub(1) / 3
    }

    /// The quorum size, ceil((n + f + 1) / 2). Any two quorums share a correct replica.
    pub fn quorum(&self) -> usize {
        self.replicas.len().saturating_add(self.max_faulty()).saturating_add(1).div_ceil(2)
    }

    /// The smallest number of replicas that must include a correct one: f + 1.
    pub fn weak_quorum(&self) -> usize {
        self.max_faulty().saturating_add(1)
    }

    /// The primary of a view: v mod n.
    pub fn primary(&self, view: View) -> ReplicaId {
        let count = self.replicas.len().max(1) as u64;
        ReplicaId(u32::try_from(view.0.checked_rem(count).unwrap_or(0)).unwrap_or(0))
    }

    /// Each replica's id and transport key.
    pub fn transport_keys(&self) -> impl Iterator<Item = (ReplicaId, PublicKey)> {
        self.replica_ids().zip(&self.replicas).map(|(id, entry)| (id, entry.transport_key))
    }

    /// All replica ids, in ascending order.
    pub fn replica_ids(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        (0..u32::try_from(self.replicas.len()).unwrap_or(u32::MAX)).map(ReplicaId)
    }

    /// A replica's keys.
    pub fn replica(&self, replica: ReplicaId) -> Option<&ReplicaEntry> {
        self.replicas.get(usize::try_from(replica.0).ok()?)
    }

    /// The maximum size of a message between replicas, in bytes. It fits a batch, two new-views with a full log in every view
    /// change, or the outline of a state of about 100,000 chunks.
    pub fn max_message_bytes(&self) -> usize {
        let reported_vote = if self.has_fast_path() { 128 } else { 0 };
        let certificate = self.quorum().saturating_mul(68).saturating_add(128).saturating_add(reported_vote);
        let window = usize::try_from(self.parameters.log_window).unwrap_or(usize::MAX);
        let view_change = certificate.saturating_mul(window.saturating_add(1)).saturating_add(256);
        let new_view = view_change.saturating_mul(self.quorum()).saturating_add(window.saturating_mul(160));
        new_view.saturating_mul(2).max(self.parameters.max_batch_bytes).max(4 << 20).saturating_add(64 << 10)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NEWEST_DEFAULT_SERVICE, NEWEST_PROTOCOL};
    use pbft_crypto::SecretKey;

    fn key(number: u64) -> PublicKey {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&number.to_le_bytes());
        SecretKey::from_seed(&seed).public()
    }

    fn genesis(replicas: u64) -> Genesis {
        Genesis {
            name: "test".into(),
            test_network: true,
            parameters: Parameters::default(),
            service: ServiceParameters::default(),
            replicas: (0..replicas).map(|id| ReplicaEntry { signing_key: key(2 * id), transport_key: key(2 * id + 1) }).collect(),
            operators: vec![],
            clients: vec![ClientEntry { signing_key: ClientId(key(1000)), transport_key: key(1001) }],
        }
    }

    #[test]
    fn a_new_genesis_has_the_newest_versions_whatever_its_service() {
        for (service, version) in [(DEFAULT_SERVICE, NEWEST_DEFAULT_SERVICE), ("counter", 1)] {
            let service = ServiceParameters { name: service.to_owned(), ..ServiceParameters::default() };
            let new = Genesis::new("example", service, genesis(4).replicas);
            assert_eq!((new.protocol_version(), new.service_settings().version), (NEWEST_PROTOCOL, version));
            assert_eq!((new.display_name().as_str(), new.test_network, new.check()), ("example", false, Ok(())));
        }
    }

    #[test]
    fn quorums_intersect_in_a_correct_replica_for_every_n() {
        for n in 4..=100 {
            let genesis = genesis(n);
            let (f, quorum) = (genesis.max_faulty(), genesis.quorum());
            let n = genesis.replica_count();
            assert!(2 * quorum > n + f, "n = {n}: two quorums share more than f replicas");
            assert!(quorum <= n - f, "n = {n}: the correct replicas alone make a quorum");
            assert!(2 * (quorum - 1) <= n + f, "n = {n}: no smaller quorum would do");
        }
        let quorums: Vec<usize> = [4, 5, 6, 7, 10].into_iter().map(|n| genesis(n).quorum()).collect();
        assert_eq!(quorums, [3, 4, 4, 5, 7]);
    }

    #[test]
    fn r01_the_cluster_id_depends_on_the_content_and_survives_toml() {
        let original = genesis(4);
        let text = toml::to_string(&original).unwrap();
        let parsed: Genesis = toml::from_str(&text).unwrap();
        assert_eq!(parsed.cluster_id(), original.cluster_id());
        let mut changed = original.clone();
        changed.test_network = false;
        assert_ne!(changed.cluster_id(), original.cluster_id());
        changed = original.clone();
        changed.replicas.swap(0, 1);
        assert_ne!(changed.cluster_id(), original.cluster_id());
    }

    #[test]
    fn r01_a_size_with_a_unit_gives_the_same_cluster() {
        let original = genesis(4);
        let text = toml::to_string(&original).unwrap().replace("= 4194304", "= \"4MiB\"");
        assert_eq!(toml::from_str::<Genesis>(&text).unwrap().cluster_id(), original.cluster_id());
        assert_eq!(codec::decode(&codec::encode(&original)), Ok(original));
    }

    #[test]
    fn r01_only_a_threshold_other_than_the_majority_is_part_of_the_cluster_id() {
        let operator = |id: u64| ClientEntry { signing_key: ClientId(key(2000 + id)), transport_key: key(3000 + id) };
        let original = Genesis { operators: (0..4).map(operator).collect(), ..genesis(4) };
        let with = |threshold| {
            let mut genesis = original.clone();
            genesis.set_threshold(threshold);
            toml::from_str::<Genesis>(&toml::to_string(&genesis).unwrap()).unwrap()
        };
        assert_eq!(with(3), original);
        assert_eq!(BTreeSet::from([2, 3, 4].map(|threshold| with(threshold).cluster_id())).len(), 3);
        assert_eq!([2, 3, 4].map(|threshold| with(threshold).threshold()), [2, 3, 4]);
        assert_eq!([0, 1, 4, 5].map(|threshold| with(threshold).check().is_ok()), [false, true, true, false]);
    }

    #[test]
    fn an_invalid_genesis_is_refused() {
        assert_eq!(genesis(4).check(), Ok(()));
        assert_eq!(genesis(3).check(), Err(GenesisError::TooFewReplicas(3)));
        let mut duplicate = genesis(4);
        duplicate.clients[0].transport_key = key(0);
        assert_eq!(duplicate.check(), Err(GenesisError::DuplicateKey(key(0))));
        let mut weak = genesis(4);
        weak.replicas[2].signing_key = PublicKey::from_bytes([0; 32]);
        assert!(matches!(weak.check(), Err(GenesisError::BadKey(_))));
        let mut window = genesis(4);
        window.parameters.log_window = 127;
        assert!(matches!(window.check(), Err(GenesisError::Parameter { name: "log_window", .. })));
    }

    #[test]
    fn every_parameter_has_its_bounds() {
        type Change = fn(&mut Genesis);
        let broken = |change: Change| {
            let mut genesis = genesis(4);
            change(&mut genesis);
            match genesis.check() {
                Ok(()) => "",
                Err(GenesisError::Parameter { name, .. }) => name,
                Err(other) => panic!("{other}"),
            }
        };
        let cases: [(Change, &str); 23] = [
            (|genesis| genesis.parameters.checkpoint_interval = 0, "checkpoint_interval"),
            (|genesis| genesis.parameters.log_window = 128, ""),
            (|genesis| genesis.parameters.log_window = 16_384, ""),
            (|genesis| genesis.parameters.log_window = 16_385, "log_window"),
            (|genesis| genesis.parameters.requests_in_flight = 4097, "requests_in_flight"),
            (|genesis| genesis.parameters.max_request_bytes = 1023, "max_request_bytes"),
            (|genesis| genesis.parameters.max_operations = 0, "max_operations"),
            (|genesis| genesis.parameters.max_batch_bytes = (2 << 20) + 4096, ""),
            (|genesis| genesis.parameters.max_batch_bytes = (2 << 20) + 4095, "max_batch_bytes"),
            (|genesis| genesis.parameters.max_batch_bytes = (16 << 20) + 1, "max_batch_bytes"),
            (|genesis| genesis.parameters.max_clients = 1_000_001, "max_clients"),
            (|genesis| genesis.parameters.max_cached_result_bytes = (128 << 20) + 1, "max_cached_result_bytes"),
            (|genesis| genesis.service.program = true, "service.name"),
            (|genesis| genesis.service.buckets = 0, "service.buckets"),
            (|genesis| genesis.service.first_version = Some(2), "service.first_version"),
            (|genesis| genesis.service.first_quota_bytes = Some(4096), "service.first_quota_bytes"),
            (|genesis| genesis.service.first_state = Some(Digest::ZERO), "service.first_state"),
            (|genesis| genesis.service.max_key_bytes = 0, "service.max_key_bytes"),
            (|genesis| genesis.service.max_value_bytes = (8 << 20) + 1, "service.max_value_bytes"),
            (|genesis| genesis.service.max_range_entries = 0, "service.max_range_entries"),
            (|genesis| genesis.service.max_result_bytes = (1 << 20) + (8 << 10), ""),
            (|genesis| genesis.service.max_result_bytes = (1 << 20) + (8 << 10) - 1, "service.max_result_bytes"),
            (|genesis| genesis.service.max_result_bytes = (16 << 20) + 1, "service.max_result_bytes"),
        ];
        for (number, (change, name)) in cases.into_iter().enumerate() {
            assert_eq!(broken(change), name, "case {number}");
        }
    }

    #[test]
    fn a_program_needs_room_to_refuse_every_call_of_a_request() {
        let mut genesis = genesis(4);
        genesis.service.name = "ledger".to_owned();
        genesis.service.max_result_bytes = 32 * 40_000;
        genesis.parameters.max_operations = 40_001;
        assert_eq!(genesis.check(), Ok(()));
        genesis.service.program = true;
        assert!(matches!(genesis.check(), Err(GenesisError::Parameter { name: "max_operations", .. })));
        genesis.parameters.max_operations = 40_000;
        assert_eq!(genesis.check(), Ok(()));
    }

    #[test]
    fn replica_and_client_counts_are_limited() {
        let mut many = genesis(101);
        assert_eq!(many.check(), Err(GenesisError::TooManyReplicas(101)));
        many = genesis(100);
        assert!(matches!(many.check(), Err(GenesisError::Parameter { name: "log_window", .. })), "two new-views are too large");
        (many.parameters.checkpoint_interval, many.parameters.log_window) = (32, 64);
        assert_eq!(many.check(), Ok(()));
        let mut clients = genesis(4);
        clients.operators = vec![ClientEntry { signing_key: ClientId(key(2000)), transport_key: key(2001) }];
        clients.parameters.max_clients = 2;
        assert_eq!(clients.check(), Ok(()));
        clients.parameters.max_clients = 1;
        assert_eq!(clients.check(), Err(GenesisError::TooManyClients { found: 2, limit: 1 }));
    }

    #[test]
    fn two_new_views_with_a_full_log_fit_a_message_with_little_to_spare() {
        use crate::{Evidence, Message, NewView, PrePrepare, PreparedCertificate, SequenceNumber, Signed, ViewChange};
        let genesis = genesis(31);
        let signature = pbft_crypto::Signature::from_bytes([0; 64]);
        let list = |count: usize| genesis.replica_ids().take(count).map(|replica| (replica, signature)).collect();
        let (view, sequence, digest, replica) = (View(1), SequenceNumber(1), Digest::ZERO, ReplicaId(1));
        let prepares = list(genesis.quorum() - 1);
        let certificate = PreparedCertificate { view, sequence, digest, pre_prepare: signature, prepares };
        let stable = Some(crate::StableCertificate { sequence, digest, checkpoints: list(genesis.quorum()) });
        let full = usize::try_from(genesis.parameters.log_window).unwrap();
        let change = ViewChange { view, stable, prepared: vec![certificate; full], replica };
        let header = Signed::from_parts(PrePrepare { view, sequence, digest, replica }, signature);
        let view_changes = vec![Signed::from_parts(change, signature); genesis.quorum()];
        let new_view = Signed::from_parts(NewView { view, view_changes, pre_prepares: vec![header; full], replica }, signature);
        let size = codec::encoded_size(&Message::Evidence(Evidence::NewViews(Box::new((new_view.clone(), new_view)))));
        let limit = genesis.max_message_bytes();
        assert!(size <= limit && limit - size < size / 16, "{size} of {limit}");
    }
}
