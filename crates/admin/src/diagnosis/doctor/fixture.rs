//! Fixtures for the tests of all tools: observations of a four-replica cluster, healthy or with one kind of problem.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use super::finding::Finding;
use super::observation::Observation;
use super::paths::Path;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Four healthy replicas in view 0.
pub fn healthy() -> Observation {
    let key = |number: u8| SecretKey::from_seed(&[number; 32]).public();
    let replica = |number: u8| ReplicaEntry { signing_key: key(number), transport_key: key(number.saturating_add(10)) };
    let mut genesis = Genesis::new("test", ServiceParameters::default(), (1..5).map(replica).collect());
    genesis.set_protocol_version(1);
    genesis.set_service_settings(ServiceSettings::default());
    genesis.test_network = true;
    genesis.operators = vec![ClientEntry { signing_key: ClientId(key(20)), transport_key: key(21) }];
    let reports = genesis.replica_ids().map(|id| (id, report(id, &genesis))).collect();
    let addresses = (0..4).map(|id| format!("127.0.0.1:710{id}")).collect();
    Observation {
        genesis: Arc::new(genesis),
        addresses,
        reports,
        links: BTreeMap::new(),
        timeouts: BTreeMap::new(),
        quota: None,
        used_bytes: BTreeMap::new(),
        landlock_versions: BTreeMap::new(),
        unrestricted_accounts: BTreeMap::new(),
        accounts: BTreeMap::new(),
        uses_data: true,
        pending_proposals: Vec::new(),
        programs: BTreeMap::new(),
        own_clock: 1_000_000_000,
        epoch: Epoch(0),
        store_version: pbft_services::kv::NEWEST_STORE_VERSION,
        agreed_times: BTreeMap::new(),
        problems: BTreeMap::new(),
        paths: BTreeMap::new(),
        unused_routes: Vec::new(),
        lies: BTreeSet::new(),
        earlier_liars: Vec::new(),
        outdated: BTreeSet::new(),
        seen_by: None,
    }
}

fn report(replica: ReplicaId, genesis: &Genesis) -> ReplicaReport {
    let others = || genesis.replica_ids().filter(|other| *other != replica);
    let peer = |replica| PeerReport { replica, up: true, problem: None, silent: Some(10), suspects: false };
    ReplicaReport {
        replica,
        pid: 1,
        version: "0.1.0".to_owned(),
        view: View(0),
        active: true,
        learner: false,
        alarm: None,
        executed: SequenceNumber(64),
        stable_checkpoint: SequenceNumber(64),
        state_root: Digest::from_bytes([7; 32]),
        peers_up: others().collect(),
        view_changes: 0,
        requests_executed: 0,
        evidence: 0,
        disk_full: false,
        refused: Vec::new(),
        condition: Condition {
            clock: 1_000_000_000,
            clock_drift: 5_000_000,
            timeout: 500,
            high_watermark: SequenceNumber(320),
            disk: Some((500, 1_000)),
            peers: others().map(peer).collect(),
            ..Condition::default()
        },
    }
}

/// A cluster in which the given replicas are down and the others have noticed.
pub fn without(missing: &[u32]) -> Observation {
    let mut observed = healthy();
    let is_missing = |id: &ReplicaId| missing.contains(&id.0);
    observed.reports.retain(|id, _| !is_missing(id));
    for report in observed.reports.values_mut() {
        report.peers_up.retain(|id| !is_missing(id));
        report.condition.peers.iter_mut().filter(|peer| is_missing(&peer.replica)).for_each(|peer| {
            (peer.up, peer.silent) = (false, Some(10_000));
        });
    }
    observed
}

/// A healthy cluster in which the given replicas answer this client only through the others.
pub fn relaying(relayed: &[u32]) -> Observation {
    let mut observed = healthy();
    for id in relayed {
        let route = pbft_network::Route::udp(&observed.addresses[*id as usize]);
        let link = pbft_client::MissingLink { route, problem: None, detail: None };
        observed.paths.insert(ReplicaId(*id), Path { link, is_port_closed: false, is_announced: false });
    }
    observed
}

/// A cluster in which one replica is not ready, for the reason `name`.
pub fn unready(replica: u32, name: &str) -> Observation {
    let mut observed = healthy();
    let condition = observed.reports.get_mut(&ReplicaId(replica)).map(|report| &mut report.condition);
    if let Some(condition) = condition {
        condition.unready = Some((name.to_owned(), format!("{name}: in words")));
    }
    observed
}

/// The timeout report of a replica with the default settings.
pub fn timeout_report(timeout: u64, causes: &[TimeoutCause]) -> TimeoutReport {
    TimeoutReport { timeout, base_timeout: 500, max_timeout: 4_000, sync_time: 0, causes: causes.to_vec() }
}

pub fn codes(findings: &[Finding]) -> Vec<(&'static str, Option<u32>)> {
    findings.iter().map(|finding| (finding.code, finding.replica)).collect()
}
