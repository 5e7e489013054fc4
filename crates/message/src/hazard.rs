//! Parameter values that are valid, but that would destabilise a cluster or lock its operators out.
//!
//! The tools refuse these values, and so does a replica that is asked for READY (R22). [`Genesis::check`] must keep accepting them,
//! because it also decides whether stored data opens and whether an ordered change executes.

use crate::{ChangeError, Configuration, Genesis, Parameters};
use std::fmt;

/// A view change verifies and repeats every replica's votes since the last checkpoint. This many per phase fit a timeout.
const MAX_VOTES_PER_INTERVAL: u64 = 2048;
/// In a smaller window, a backup that learns of a checkpoint a little later than the primary drops its next proposals.
const MIN_LOG_WINDOW: u64 = 64;
/// Small operations are never refused as busy, so only their number bounds the work of a request.
const MAX_OPERATIONS: u64 = 2048;
/// The size of a request that changes the parameters, without approvals and READY signatures, rounded up.
const CHANGE_BYTES: u64 = 512;
const APPROVAL_BYTES: u64 = 96;
const READY_BYTES: u64 = 68;
/// The smallest reply cache. It also covers the overhead of the most operations that a request can have.
const MIN_CACHE_BYTES: u64 = 4 << 20;

/// A parameter outside its safe range. It displays as a sentence that gives the nearest safe value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hazard {
    name: &'static str,
    value: u64,
    nearest_safe: u64,
    effect: &'static str,
}

impl Hazard {
    const fn distance(&self) -> u64 {
        self.value.abs_diff(self.nearest_safe)
    }
}

impl fmt::Display for Hazard {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value, nearest_safe, effect } = self;
        let bound = if value < nearest_safe { "at least" } else { "at most" };
        write!(formatter, "with {name} = {value}, {effect}: set it to {bound} {nearest_safe}")
    }
}

impl Genesis {
    /// The parameters that are unsafe with these replicas, operators and service limits.
    pub fn hazards(&self) -> Vec<Hazard> {
        let parameters = &self.parameters;
        let (replicas, operators) = (self.replicas.len() as u64, self.operators.len() as u64);
        let interval = MAX_VOTES_PER_INTERVAL.checked_div(replicas).unwrap_or(0).max(Parameters::default().checkpoint_interval);
        let signatures = operators.saturating_mul(APPROVAL_BYTES).saturating_add(replicas.saturating_mul(READY_BYTES));
        let results = (self.service.max_result_bytes as u64).saturating_mul(2);
        let rules = [
            (
                "checkpoint_interval",
                parameters.checkpoint_interval,
                0..=interval,
                "a view change among this many replicas would take too long",
            ),
            ("log_window", parameters.log_window, MIN_LOG_WINDOW..=u64::MAX, "backups would keep missing proposals"),
            (
                "max_operations",
                parameters.max_operations as u64,
                0..=MAX_OPERATIONS,
                "one request could keep other clients waiting for seconds",
            ),
            (
                "max_request_bytes",
                parameters.max_request_bytes as u64,
                CHANGE_BYTES.saturating_add(signatures)..=u64::MAX,
                "a further change would not fit a request together with the signatures of all operators and replicas",
            ),
            (
                "max_cached_result_bytes",
                parameters.max_cached_result_bytes as u64,
                results.max(MIN_CACHE_BYTES)..=u64::MAX,
                "a client that misses a reply might never learn its result",
            ),
        ];
        let checked = rules.map(|(name, value, safe, effect)| {
            let nearest_safe = value.clamp(*safe.start(), *safe.end());
            Hazard { name, value, nearest_safe, effect }
        });
        checked.into_iter().filter(|hazard| hazard.distance() > 0).collect()
    }
}

impl Configuration {
    /// Refuses a configuration whose change has added a [`Hazard`] or made one worse. Other changes pass, so that a cluster that
    /// already has unsafe parameters can still replace a replica, and can correct them one by one.
    pub fn check_hazards(&self) -> Result<(), ChangeError> {
        let known = self.previous().map(|previous| previous.amended().hazards()).unwrap_or_default();
        let is_new = |hazard: &Hazard| !known.iter().any(|old| old.name == hazard.name && old.distance() >= hazard.distance());
        self.amended().hazards().into_iter().find(is_new).map_or(Ok(()), |hazard| Err(ChangeError::Invalid(hazard.to_string())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Address, Amendment, Blobs, ClientEntry, ClientId, ClusterAction, ClusterOperation, ReplicaEntry, Request, SignedChange,
        Timestamp, sign_request,
    };
    use pbft_crypto::{SecretKey, Signature};
    use std::sync::Arc;

    fn key(kind: u8, number: u8) -> SecretKey {
        let mut seed = [kind; 32];
        seed[0] = number;
        SecretKey::from_seed(&seed)
    }

    fn replica(number: u8) -> ReplicaEntry {
        ReplicaEntry { signing_key: key(1, number).public(), transport_key: key(2, number).public() }
    }

    fn operator(number: u8) -> ClientEntry {
        ClientEntry { signing_key: ClientId(key(3, number).public()), transport_key: key(4, number).public() }
    }

    fn cluster(replicas: u8, operators: u8, parameters: Parameters) -> Arc<Configuration> {
        let (replicas, operators) = ((0..replicas).map(replica).collect(), (0..operators).map(operator).collect());
        let (name, service) = ("".into(), Default::default());
        let genesis = Genesis { name, test_network: true, parameters, service, replicas, operators, clients: vec![] };
        Arc::new(Configuration::of_genesis(Arc::new(genesis)))
    }

    /// The reason why a change, which must be valid, is refused.
    fn objection(current: &Arc<Configuration>, amendment: Amendment) -> Option<String> {
        current.apply(&current.propose(amendment)).unwrap().check_hazards().err().map(|error| error.to_string())
    }

    fn with(change: impl FnOnce(&mut Parameters)) -> Parameters {
        let mut parameters = Parameters { log_window: 4096, ..Parameters::default() };
        change(&mut parameters);
        parameters
    }

    #[test]
    fn the_defaults_are_safe_for_every_number_of_replicas() {
        for replicas in [4, 10, 33, 100] {
            assert_eq!(cluster(replicas, 100, Parameters::default()).amended().hazards(), []);
        }
    }

    #[test]
    fn r22_a_change_is_refused_one_step_beyond_each_safe_range() {
        type Set = fn(&mut Parameters, usize);
        let cases: [(u8, Set, usize, usize); 6] = [
            (4, |parameters, value| parameters.checkpoint_interval = value as u64, 512, 513),
            (10, |parameters, value| parameters.checkpoint_interval = value as u64, 204, 205),
            (4, |parameters, value| (parameters.checkpoint_interval, parameters.log_window) = (1, value as u64), 64, 63),
            (4, |parameters, value| parameters.max_operations = value, 2048, 2049),
            (10, |parameters, value| parameters.max_request_bytes = value, 1288, 1287),
            (4, |parameters, value| parameters.max_cached_result_bytes = value, 8 << 20, (8 << 20) - 1),
        ];
        for (replicas, set, safe, beyond) in cases {
            let current = cluster(replicas, 1, Parameters::default());
            let to = |value| objection(&current, Amendment::Parameters(with(|parameters| set(parameters, value))));
            assert_eq!(to(safe), None);
            assert!(to(beyond).unwrap().ends_with(&format!(" {safe}")), "{:?}", to(beyond));
        }
    }

    #[test]
    fn r22_a_change_with_all_signatures_fits_the_smallest_safe_request() {
        for (replicas, operators) in [(4, 1), (10, 1), (4, 50), (100, 7)] {
            let current = cluster(replicas, operators, with(|parameters| parameters.max_request_bytes = 0));
            let keys: Vec<SecretKey> = (0..operators).map(|number| key(3, number)).collect();
            let signed = SignedChange::new(current.propose(Amendment::Parameters(Parameters::default())), &keys);
            let ready = current.amended().replica_ids().map(|id| (id, Signature::from_bytes([0; 64]))).collect();
            let operation = ClusterOperation::Apply { action: ClusterAction::Change(Box::new(signed)), ready }.encode();
            let request =
                Request { client: operator(0).signing_key, timestamp: Timestamp(1), operations: Blobs::new(&[operation]) };
            let size = sign_request(request, current.domain(), &keys[0]).size() as u64;
            let smallest = current.amended().hazards()[0].nearest_safe;
            assert!((smallest - 256..=smallest).contains(&size), "{size} of {smallest}");
        }
    }

    #[test]
    fn r22_no_member_is_added_whose_signature_would_not_fit_the_next_change() {
        let current = cluster(6, 1, with(|parameters| parameters.max_request_bytes = 1024));
        let address = Address::Announced { replicas: "host:1".to_owned(), clients: "host:1".to_owned() };
        let add_operator = Amendment::Operators { add: vec![operator(1)], remove: vec![], threshold: 1 };
        for (amendment, size) in [(Amendment::AddReplica { keys: replica(6), address }, 1084), (add_operator, 1112)] {
            assert!(objection(&current, amendment).unwrap().ends_with(&format!("at least {size}")));
        }
    }

    #[test]
    fn r22_a_cluster_with_unsafe_parameters_makes_every_change_that_is_no_worse() {
        let interval = |value| with(|parameters| parameters.checkpoint_interval = value);
        let current = cluster(4, 1, interval(1024));
        assert_eq!(current.amended().check(), Ok(()));
        let replace = Amendment::ReplaceReplica { replica: crate::ReplicaId(0), keys: replica(9), address: None };
        assert_eq!(objection(&current, replace), None);
        assert_eq!(objection(&current, Amendment::Parameters(interval(1023))), None);
        assert!(objection(&current, Amendment::Parameters(interval(1025))).is_some());
    }
}
