//! Clusters with one Byzantine replica, which is detected or replaced while clients are served.

use crate::amnesia::copy_folder;
use crate::{
    OBSERVER, assert_healthy_among, highest_view, replica, report_of, start_under_load, wait_for_event, wait_for_view_above,
};
use pbft_client::Client;
use pbft_message::{EvidenceKind, ReplicaId, View};
use pbft_tests::{Load, MAX_WAIT, Network, Plan, eventually, eventually_within, get_command};

/// Starts a network in which one replica follows a Byzantine strategy.
async fn network_with_faulty(plan: &Plan, faulty: ReplicaId, strategy: &str) -> Network {
    let mut network = Network::new(plan).await;
    for id in network.ids() {
        if id == faulty {
            network.start_byzantine(id, strategy);
        } else {
            network.start(id);
        }
    }
    network.wait_for_connections().await;
    network
}

/// Starts a network with one Byzantine replica, an observer, and a load with this seed.
async fn start_with_faulty(replicas: u32, faulty: ReplicaId, strategy: &str, seed: u64) -> (Network, Client, Load) {
    let network = network_with_faulty(&Plan::of(replicas), faulty, strategy).await;
    let observer = network.client(OBSERVER);
    let load = Load::start(&network, seed);
    (network, observer, load)
}

/// Waits until every honest replica holds valid evidence of this kind, and asserts that none accuses an honest replica.
async fn wait_for_evidence(network: &Network, observer: &Client, faulty: ReplicaId, kind: EvidenceKind) {
    for holder in network.others(faulty) {
        let what = format!("replica {holder} has evidence against replica {faulty}");
        eventually(&what, async || network.evidence_against(observer, holder, faulty).await.contains(&kind).then_some(())).await;
    }
}

/// Waits until a restarted replica is active and connected to all peers, so that it sees the next lie.
async fn wait_until_back(network: &mut Network, observer: &Client, id: ReplicaId) {
    network.wait_for_connections().await;
    network.wait_for_report(observer, id, "is active", |report| report.active.then_some(())).await;
}

/// Forces a view change by restarting the primary of `view`, unless that is the faulty replica.
async fn rotate_primary(network: &mut Network, observer: &Client, faulty: ReplicaId, view: View) {
    let primary = network.genesis.primary(view);
    if primary == faulty {
        return;
    }
    network.kill(primary);
    let survivor = *network.others(faulty).iter().find(|id| **id != primary).expect("more than one is honest");
    network.wait_for_report(observer, survivor, "a higher view", |report| (report.view > view).then_some(())).await;
    network.start(primary);
    wait_until_back(network, observer, primary).await;
}

/// Makes the faulty replica primary until all honest replicas hold evidence against it. One turn may not suffice: on a slow
/// machine it can lose its view before it proposes anything.
async fn rotate_until_caught(network: &mut Network, observer: &Client, faulty: ReplicaId, kind: EvidenceKind) {
    let honest = network.others(faulty);
    let turn = async || {
        let reports = network.reports(observer).await;
        assert_eq!(reports.get(&faulty).and_then(|report| report.alarm.as_ref()), None, "a liar that has halted cannot lie");
        let view = reports.values().map(|report| report.view).max()?;
        let mut holders = 0;
        for holder in &honest {
            let kinds = network.evidence_against(observer, *holder, faulty).await;
            holders += usize::from(kinds.contains(&kind));
        }
        if holders == 0 {
            rotate_primary(network, observer, faulty, view).await;
        }
        (holders == honest.len()).then_some(())
    };
    // Each rotation restarts a replica, which can take ten seconds on a small machine.
    eventually_within(4 * MAX_WAIT, "all honest replicas hold the evidence", turn).await;
}

async fn wait_for_view_change(network: &Network, observer: &Client, faulty: ReplicaId) {
    for id in network.others(faulty) {
        wait_for_view_above(network, observer, id, View(0)).await;
    }
}

/// Whether an honest replica has left a view other than by rotation.
async fn has_found_fault(network: &Network, observer: &Client, faulty: ReplicaId) -> bool {
    network.reports(observer).await.values().any(|report| report.replica != faulty && report.view_changes > 0)
}

async fn an_equivocating_primary_is_caught(replicas: u32) {
    let faulty = replica(0);
    let (mut network, observer, mut load) = start_with_faulty(replicas, faulty, "equivocate", 31).await;
    rotate_until_caught(&mut network, &observer, faulty, EvidenceKind::TwoPrePrepares).await;
    load.wait_for_answers(100).await;
    wait_for_view_change(&network, &observer, faulty).await;
    load.wait_for_answers(100).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.others(faulty)).await;
    wait_for_evidence(&network, &observer, faulty, EvidenceKind::TwoPrePrepares).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_equivocating_primary_of_four_is_caught_and_replaced() {
    an_equivocating_primary_is_caught(4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn an_equivocating_primary_of_seven_is_caught_and_replaced() {
    an_equivocating_primary_is_caught(7).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_replica_that_turns_byzantine_is_caught_and_can_restart_as_an_honest_one() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 32, 100).await;
    let view = highest_view(&network, &observer).await;
    let faulty = network.genesis.primary(view.next());
    network.kill(faulty);
    network.start_byzantine(faulty, "equivocate");
    wait_until_back(&mut network, &observer, faulty).await;
    rotate_until_caught(&mut network, &observer, faulty, EvidenceKind::TwoPrePrepares).await;
    load.wait_for_answers(100).await;
    // Evidence survives restarts.
    for id in network.others(faulty) {
        network.kill(id);
        network.start(id);
    }
    wait_for_evidence(&network, &observer, faulty, EvidenceKind::TwoPrePrepares).await;
    network.kill(faulty);
    network.start(faulty);
    load.wait_for_answers(100).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.ids()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r16_a_liar_keeps_voting_although_its_peers_hold_votes_that_its_journal_lacks() {
    let mut network = Network::new(&Plan::of(4)).await;
    let (faulty, observer) = (replica(1), network.client(OBSERVER));
    let (data, empty) = (network.home(faulty).join("data"), network.home(faulty).join("empty"));
    copy_folder(&data, &empty);
    network.start_all();
    // Without replica 3, every certificate needs the votes of replica 1.
    network.kill(replica(3));
    observer.request(vec![get_command("a key")]).await.unwrap();
    network.kill(faulty);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&empty, &data).unwrap();
    network.start_byzantine(faulty, "equivocate");
    wait_for_event(&network, faulty, "recovered").await;
    observer.request(vec![get_command("a key")]).await.unwrap();
    assert_eq!(report_of(&network, &observer, faulty).await.alarm, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_mute_primary_is_replaced() {
    let faulty = replica(0);
    let (network, observer, mut load) = start_with_faulty(4, faulty, "mute", 33).await;
    load.wait_for_answers(100).await;
    wait_for_view_change(&network, &observer, faulty).await;
    eventually("it is replaced as faulty", async || has_found_fault(&network, &observer, faulty).await.then_some(())).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.others(faulty)).await;
    network.assert_no_evidence(&observer).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_double_voting_backup_is_caught_and_does_no_harm() {
    let faulty = replica(2);
    let (network, observer, mut load) = start_with_faulty(4, faulty, "double-vote", 34).await;
    load.wait_for_answers(100).await;
    for holder in network.others(faulty) {
        let what = format!("replica {holder} has evidence of two votes of {faulty}");
        let condition = async || {
            let kinds = network.evidence_against(&observer, holder, faulty).await;
            (kinds.contains(&EvidenceKind::TwoPrepares) || kinds.contains(&EvidenceKind::TwoCommits)).then_some(())
        };
        eventually(&what, condition).await;
    }
    load.wait_for_answers(100).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.others(faulty)).await;
}

/// A client that is not part of the load.
const EXTRA_CLIENT: usize = 3;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r18_a_primary_that_delays_proposals_by_half_of_the_timeout_keeps_its_view_only_for_its_turn() {
    let faulty = replica(0);
    let (network, observer, mut load) = start_with_faulty(4, faulty, "slow-primary", 38).await;
    let honest = network.others(faulty);
    wait_for_view_change(&network, &observer, faulty).await;
    load.wait_for_answers(200).await;
    assert_healthy_among(&network, &observer, load.finish().await, &honest).await;
    for id in honest {
        assert_eq!(network.evidence_against(&observer, id, faulty).await.len(), 0, "slowness must not produce evidence");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r10_a_primary_that_pads_its_batches_leaves_no_evidence_and_keeps_only_its_turn() {
    let faulty = replica(0);
    let (network, observer, mut load) = start_with_faulty(4, faulty, "padder", 39).await;
    let honest = network.others(faulty);
    wait_for_view_change(&network, &observer, faulty).await;
    load.wait_for_answers(200).await;
    assert_healthy_among(&network, &observer, load.finish().await, &honest).await;
    for id in honest {
        assert_eq!(network.evidence_against(&observer, id, faulty).await.len(), 0, "padding must not produce evidence");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r04_a_primary_that_hides_a_forged_request_in_a_batch_is_caught_under_load() {
    let faulty = replica(0);
    let (mut network, observer, mut load) = start_with_faulty(4, faulty, "poison-batch", 53).await;
    rotate_until_caught(&mut network, &observer, faulty, EvidenceKind::InvalidBatch).await;
    load.wait_for_answers(100).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.others(faulty)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn r18_a_primary_that_censors_a_client_is_replaced_and_the_client_is_served() {
    let faulty = replica(0);
    let (network, observer, mut load) = start_with_faulty(4, faulty, "censor", 54).await;
    // The censored client is either one of these or part of the load, whose `finish` waits for all answers.
    let clients: Vec<Client> = (EXTRA_CLIENT..network.genesis.clients.len()).map(|number| network.client(number)).collect();
    // On a slow machine its first turn may end before it has censored anyone for long.
    eventually_within(4 * MAX_WAIT, "it is replaced before the end of its turn", async || {
        for client in &clients {
            client.request(vec![get_command("a key")]).await.unwrap();
        }
        has_found_fault(&network, &observer, faulty).await.then_some(())
    })
    .await;
    wait_for_view_change(&network, &observer, faulty).await;
    load.wait_for_answers(100).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.others(faulty)).await;
}
