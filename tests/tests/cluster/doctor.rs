//! Tests `pbft doctor` by causing the fault behind each finding. Faults that these programs cannot produce (conflicting
//! certified states, another wire version) have unit tests instead.

use crate::amnesia::append;
use crate::full_disk::SmallDisk;
use crate::http::rewrite_config;
use crate::start::{rewrite_genesis, run_pbftd};
use crate::{OBSERVER, highest_view, replica, report_of, wait_for_view_above};
use pbft_message::{ReplicaId, SequenceNumber, View};
use pbft_node::initialise_data;
use pbft_protocol::agreement::{Alarm, Record};
use pbft_services::kv::{Command, Response, ResponseBody};
use pbft_tests::{Keys, Link, Load, MAX_WAIT, Network, Plan, Rng, eventually, free_port, pbft, put_command};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::time::timeout;

/// The client whose home `pbft doctor` uses.
pub const DOCTOR: usize = 3;

/// Runs `pbft doctor`, and returns its JSON output.
pub async fn diagnosis(home: &Path) -> Value {
    let mut command = pbft();
    command.args(["doctor", "-o", "json", "--home"]).arg(home).stdin(Stdio::null()).stderr(Stdio::piped());
    let mut command = tokio::process::Command::from(command);
    let output = timeout(MAX_WAIT, command.kill_on_drop(true).output()).await.expect("pbft doctor did not exit").unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let diagnosis: Value =
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text} {}", String::from_utf8_lossy(&output.stderr)));
    // These are only notes: a busy machine raises timeouts, and a member may only dial out.
    let is_note = |finding: &Value| finding["code"] == "TimeoutRaised" || finding["code"] == "Relayed";
    let is_healthy = diagnosis["findings"].as_array().unwrap().iter().all(is_note);
    assert_eq!(output.status.code(), Some(i32::from(!is_healthy)), "{diagnosis}");
    assert_eq!(diagnosis["severity"] == "ok", is_healthy, "{diagnosis}");
    diagnosis
}

/// The first finding with this code.
fn finding<'a>(diagnosis: &'a Value, code: &str) -> Option<&'a Value> {
    diagnosis["findings"].as_array().unwrap().iter().find(|finding| finding["code"] == code)
}

/// Waits for a finding whose message and action together contain all `words`. Its text can change as replicas notice the fault.
pub async fn wait_for_finding(home: &Path, code: &str, id: Option<ReplicaId>, words: &[&str]) {
    let matches = |finding: &Value| {
        let text = format!("{} {}", finding["message"].as_str().unwrap(), finding["action"].as_str().unwrap());
        let is_about = finding["code"] == code && finding["replica"].as_u64() == id.map(|id| u64::from(id.0));
        is_about && words.iter().all(|word| text.contains(word))
    };
    eventually(&format!("the finding {code} for {id:?} with {words:?}"), async || {
        let diagnosis = diagnosis(home).await;
        println!("{diagnosis}");
        diagnosis["findings"].as_array().unwrap().iter().any(matches).then_some(())
    })
    .await;
}

pub async fn wait_for_no_findings(home: &Path) {
    eventually("the doctor finds nothing", async || (diagnosis(home).await["severity"] == "ok").then_some(())).await;
}

/// Starts a cluster and waits until it is healthy. Also returns the doctor's home.
async fn healthy(plan: &Plan) -> (Network, PathBuf) {
    let network = Network::started(plan).await;
    let home = network.client_home(DOCTOR);
    wait_for_no_findings(&home).await;
    (network, home)
}

/// The primary of a view.
fn primary_of(view: u64) -> ReplicaId {
    replica((view % 4) as u32)
}

/// Kills the replicas at these distances from the primary, and returns the last view that began. Without a quorum no other can
/// begin, but a busy machine may change the view just before, and the attempt is then repeated.
async fn kill_two(network: &mut Network, distances: [u64; 2]) -> u64 {
    let observer = network.client(OBSERVER);
    loop {
        let view = highest_view(network, &observer).await.0;
        let killed = distances.map(|distance| primary_of(view + distance));
        killed.into_iter().for_each(|id| network.kill(id));
        let mut is_as_planned = true;
        for id in network.ids().into_iter().filter(|id| !killed.contains(id)) {
            let report = report_of(network, &observer, id).await;
            is_as_planned &= report.active && report.view.0 == view;
        }
        if is_as_planned {
            return view;
        }
        killed.into_iter().for_each(|id| network.start(id));
        wait_for_no_findings(&network.client_home(DOCTOR)).await;
    }
}

async fn put(network: &Network, key: &str) {
    network.client(0).request(vec![put_command(key, "value")]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn unreachable_replicas_a_lost_quorum_and_a_stuck_request() {
    let (mut network, home) = healthy(&Plan::of(4)).await;
    let view = kill_two(&mut network, [2, 3]).await;
    wait_for_finding(&home, "Unreachable", Some(primary_of(view + 3)), &["Check that it is running"]).await;
    wait_for_finding(&home, "NoQuorum", None, &["2 of 4 replicas vote, 3 are required", "Bring back 1 of these"]).await;
    wait_for_finding(&home, "TooManyFaults", None, &[]).await;
    // This request gets the primary's proposal and one backup's vote, and then waits.
    let client = network.client(0);
    let waits = tokio::spawn(async move { client.request(vec![put_command("waits", "long")]).await });
    wait_for_finding(&home, "RequestOwed", None, &["has 2 of 3 PREPAREs", "Bring back a quorum"]).await;
    let suspicion = format!("suspected by replica {}: a request is not ordered in time", primary_of(view + 1));
    wait_for_finding(&home, "Suspected", Some(primary_of(view)), &[&suspicion]).await;
    network.start(primary_of(view + 2));
    network.start(primary_of(view + 3));
    waits.await.unwrap().unwrap();
    wait_for_no_findings(&home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_primary_that_no_quorum_can_replace() {
    let (mut network, home) = healthy(&Plan::of(4)).await;
    let view = kill_two(&mut network, [0, 3]).await;
    let [next, other] = [view + 1, view + 2].map(primary_of);
    let message = format!("suspected by replicas {} and {}: the primary sends no heartbeat", next.min(other), next.max(other));
    wait_for_finding(&home, "Suspected", Some(primary_of(view)), &[&message]).await;
    network.start(primary_of(view + 3));
    wait_for_finding(&home, "Unreachable", Some(primary_of(view)), &[]).await;
    network.start(primary_of(view));
    wait_for_no_findings(&home).await;
}

/// Only a primary leaves its view without a quorum. One that declines does so once it has had work for a while.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_view_change_without_a_quorum() {
    let mut network = Network::new(&Plan::of(4)).await;
    for id in network.ids() {
        let config = network.home(id).join("config.toml");
        fs::write(&config, fs::read_to_string(&config).unwrap() + "[primary]\ndecline = true\n").unwrap();
    }
    network.start_all();
    let home = network.client_home(DOCTOR);
    // Replica 0 is the one that is skipped.
    wait_for_view_above(&network, &network.client(OBSERVER), replica(1), View(0)).await;
    wait_for_no_findings(&home).await;
    let view = kill_two(&mut network, [2, 3]).await;
    let client = network.client(0);
    let waits = tokio::spawn(async move { client.request(vec![put_command("waits", "long")]).await });
    let message = format!("replica {} cannot yet enter view ", primary_of(view));
    wait_for_finding(&home, "ViewChange", None, &[&message, "1 of 3 VIEW-CHANGEs", "A view change needs a quorum"]).await;
    network.start(primary_of(view + 2));
    network.start(primary_of(view + 3));
    waits.await.unwrap().unwrap();
    wait_for_no_findings(&home).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn distant_replicas_get_the_wide_area_settings_recommended() {
    let mut network = Network::new(&Plan::of(4).with_links(90)).await;
    network.links.as_ref().unwrap().set_all(Link { delay: Duration::from_millis(60), ..Link::default() });
    let config = network.home(replica(3)).join("config.toml");
    fs::write(&config, fs::read_to_string(&config).unwrap() + "[network]\nmin_bandwidth = \"64KiB\"\n").unwrap();
    network.start_all();
    let home = network.client_home(DOCTOR);
    wait_for_finding(&home, "TimeoutTooShort", None, &["of replicas 0, 1, 2 and 3 ", "base_timeout = \"2s\""]).await;
    wait_for_finding(&home, "BandwidthTooHigh", None, &["of replicas 0, 1 and 2:", "min_bandwidth = \"128KiB\""]).await;
    wait_for_finding(&network.home(replica(3)), "TimeoutTooShort", None, &["of replica 3 "]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_cut_link_and_a_replica_that_only_the_client_cannot_reach() {
    let (network, home) = healthy(&Plan::of(4).with_links(91)).await;
    let links = network.links.as_ref().unwrap();
    links.set(replica(1), replica(2), Link::CUT);
    links.set(replica(2), replica(1), Link::CUT);
    wait_for_finding(&home, "Disconnected", Some(replica(1)), &["replicas 1 and 2 have no connection to each other"]).await;
    links.heal();
    wait_for_no_findings(&home).await;
    // Give the client an unused address for replica 2.
    let mut addresses: Vec<_> = network.ids().into_iter().map(|id| network.address(id)).collect();
    addresses[2] = free_port();
    network.write_addresses(&home, &addresses);
    wait_for_finding(&home, "Relayed", Some(replica(2)), &["only through other replicas"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn an_address_that_belongs_to_another_replica() {
    let (mut network, home) = healthy(&Plan::of(4)).await;
    let mut addresses: Vec<_> = network.ids().into_iter().map(|id| network.address(id)).collect();
    addresses[2] = addresses[1];
    network.write_addresses(&home, &addresses);
    wait_for_finding(&home, "WrongKey", Some(replica(2)), &[&format!("{} over UDP does not have the transport key", addresses[1])])
        .await;
    addresses[2] = network.address(replica(2));
    network.write_addresses(&home, &addresses);
    wait_for_no_findings(&home).await;

    // One right address would be enough for the two.
    let elsewhere = network.address(replica(3)).to_string();
    for (id, other) in [(0, 1), (1, 0)] {
        network.kill(replica(id));
        rewrite_config(&network, replica(id), |config| config.replicas[other] = elsewhere.clone());
        network.start(replica(id));
    }
    let words = ["has for replica 1", "Correct `replicas` or [[routes]] in config.toml of replica 0"];
    wait_for_finding(&home, "WrongAddress", Some(replica(0)), &words).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_different_genesis_and_an_unknown_client() {
    let (mut network, home) = healthy(&Plan::of(4)).await;
    let misconfigured = replica(3);
    network.kill(misconfigured);
    let folder = network.home(misconfigured);
    let genesis = rewrite_genesis(&folder, |genesis| genesis.name = "another".into());
    fs::remove_dir_all(folder.join("data")).unwrap();
    initialise_data(&folder, genesis.cluster_id(), network.replica_keys(misconfigured).signing.public()).unwrap();
    network.start(misconfigured);
    wait_for_finding(&home, "OtherCluster", Some(misconfigured), &["pbft genesis show"]).await;
    wait_for_finding(&home, "DifferentGenesis", Some(replica(0)), &[]).await;

    let stranger = Keys::generate().unwrap();
    let key = home.join("keys/transport.key");
    fs::remove_file(&key).unwrap();
    pbft_os::write_secret_key(&key, &stranger.transport).unwrap();
    wait_for_finding(&home, "RefusesClient", Some(replica(1)), &[]).await;
    let refused = eventually("all replicas of the cluster refuse the client", async || {
        let diagnosis = diagnosis(&home).await;
        let message = finding(&diagnosis, "CannotJudge")?["message"].as_str().unwrap();
        let expected = ["no report from replicas 0, 1 and 2", "no report from replicas 0, 1, 2 and 3"];
        expected.iter().any(|words| message.contains(words)).then(|| diagnosis.clone())
    })
    .await;
    for code in ["NoQuorum", "TooManyFaults"] {
        assert_eq!(finding(&refused, code), None, "the cluster still serves other clients");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn non_voting_replicas() {
    let mut plan = Plan::of(4).with_short_log();
    // Prevent snapshots: a replica that has saved the certified state would repair itself from it at once.
    plan.limits.journal_bytes = 64 << 20;
    let (mut network, home) = healthy(&plan).await;
    for number in 0..6 {
        put(&network, &format!("key {number}")).await;
    }
    let id = replica(3);
    network.wait_for_metrics(id, "it has executed the puts", |metrics| metrics.of("pbft_executed_sequence") >= 6.0).await;
    network.kill(id);
    append(&network, id, &Record::Halted(Alarm::Diverged(SequenceNumber(4))));
    network.start(id);
    wait_for_finding(&home, "Halted", Some(id), &["differs from the certified one", "Copy its data/"]).await;
    // Stop enough replicas that the repair cannot obtain a certified state.
    network.kill(id);
    for other in [replica(0), replica(1)] {
        network.kill(other);
    }
    assert_eq!(run_pbftd(&network.home(id), &["repair", "--from-certificate"]).await.0, 0);
    network.start(replica(0));
    wait_for_finding(&home, "Recovering", Some(replica(0)), &["has not heard from a quorum"]).await;
    network.kill(replica(2));
    network.start(id);
    wait_for_finding(&home, "Repairing", Some(id), &[]).await;
    network.start(replica(1));
    network.start(replica(2));

    network.kill(id);
    fs::remove_dir_all(network.home(id).join("data")).unwrap();
    network.rejoin(id);
    wait_for_finding(&home, "Learner", Some(id), &["never votes under this key again"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_replica_that_is_behind_and_fetches_the_state() {
    let mut plan = Plan::of(4).with_short_log();
    plan.limits.transfer_bytes_per_second = 1 << 20;
    let (mut network, home) = healthy(&plan).await;
    let lagging = replica(3);
    network.kill(lagging);
    let client = network.client(0);
    let mut random = Rng::new(92);
    for number in 0..60 {
        let value: Vec<u8> = (0..64 << 10).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        client.request(vec![put_command(format!("key {number}"), value)]).await.unwrap();
    }
    network.start(lagging);
    wait_for_finding(&home, "Transferring", Some(lagging), &["the state of checkpoint"]).await;
    wait_for_no_findings(&home).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_full_log_without_a_stable_checkpoint() {
    let mut network = Network::new(&Plan::of(4).with_short_log()).await;
    // Two Byzantine replicas and a missing one exceed f. With only one, the honest checkpoints would still form a certificate.
    network.start(replica(0));
    network.start_byzantine(replica(1), "checkpoint-liar");
    network.start_byzantine(replica(2), "checkpoint-liar");
    let home = network.client_home(DOCTOR);
    let client = network.client(OBSERVER);
    client.wait_for_quorum(MAX_WAIT).await.unwrap();
    let load = tokio::spawn(async move {
        for number in 0.. {
            let ordered = client.request(vec![put_command(format!("key {number}"), "value")]).await;
            if ordered.is_err() {
                return;
            }
        }
    });
    eventually("a replica's log is full", async || {
        let diagnosis = diagnosis(&home).await;
        finding(&diagnosis, "NoStableCheckpoint")?["message"]
            .as_str()
            .unwrap()
            .contains("2 of 3 CHECKPOINTs that match")
            .then_some(())
    })
    .await;
    load.abort();
    // One more honest replica completes the certificate.
    network.start(replica(3));
    eventually("no log is full", async || finding(&diagnosis(&home).await, "NoStableCheckpoint").is_none().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_nearly_full_and_a_full_disk() {
    let mut network = Network::new(&Plan::of(4)).await;
    let full = replica(1);
    let Some(disk) = SmallDisk::mount(&network, full, 256 << 20) else { return };
    network.start_all();
    let home = network.client_home(DOCTOR);
    wait_for_no_findings(&home).await;
    disk.fill(8 << 20);
    wait_for_finding(&home, "DiskFills", Some(full), &["MiB left of 256 MiB"]).await;
    disk.free();
    disk.fill(0);
    let client = network.client(0);
    eventually("the journal runs out of space", async || {
        client.request(vec![put_command("large", vec![1; 900_000])]).await.unwrap();
        network.status(full).await.disk.full.then_some(())
    })
    .await;
    wait_for_finding(&home, "DiskFull", Some(full), &["Free up space without deleting anything in data/"]).await;
    disk.free();
    wait_for_no_findings(&home).await;
}

/// Debian's libfaketime, which shifts one process's clock. The test is skipped without it.
const FAKE_TIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";

#[tokio::test(flavor = "multi_thread")]
async fn clock_skew() {
    if !Path::new(FAKE_TIME).exists() {
        println!("SKIPPED: no libfaketime, so nothing was tested");
        return;
    }
    let mut network = Network::new(&Plan::of(4)).await;
    let late = replica(2);
    for id in network.ids() {
        if id == late {
            let wall_clock_only = [("LD_PRELOAD", FAKE_TIME), ("FAKETIME", "-60s"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
            network.start_with(id, &wall_clock_only);
        } else {
            network.start(id);
        }
    }
    let home = network.client_home(DOCTOR);
    wait_for_finding(&home, "ClockSkew", Some(late), &["s behind the others'", "beyond 5.0 s", "NTP"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r25_leases_expire_after_all_clocks_were_an_hour_ahead() {
    if !Path::new(FAKE_TIME).exists() {
        println!("SKIPPED: no libfaketime, so nothing was tested");
        return;
    }
    let mut network = Network::new(&Plan::of(4)).await;
    let ahead = [("LD_PRELOAD", FAKE_TIME), ("FAKETIME", "+1h"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
    network.ids().into_iter().for_each(|id| network.start_with(id, &ahead));
    let client = network.client(0);
    let run = async |command: Command| Response::decode(&client.operation(command.encode()).await.unwrap().result).unwrap().body;
    run(Command::Grant { id: 1, ttl: 3, sent: 0 }).await;
    // The clocks are corrected once no batch from the wrong ones is left to order.
    network.wait_for_agreement(&client, &network.ids()).await;
    network.ids().into_iter().for_each(|id| network.kill(id));
    network.start_all();
    run(Command::Grant { id: 2, ttl: 2, sent: 0 }).await;
    wait_for_finding(&network.client_home(DOCTOR), "TimeAhead", None, &["s ahead of the replicas' clocks"]).await;
    eventually("both leases expire", async || (run(Command::Leases).await == ResponseBody::Leases(Vec::new())).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn different_versions() {
    let mut network = Network::new(&Plan::of(4)).await;
    network.start_other_build(replica(3));
    (0..3).for_each(|id| network.start(replica(id)));
    wait_for_finding(&network.client_home(DOCTOR), "VersionsDiffer", None, &["on replica 3", "+fail-points"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_byzantine_replica() {
    let mut network = Network::new(&Plan::of(4)).await;
    let faulty = replica(2);
    [0, 1, 3].into_iter().for_each(|id| network.start(replica(id)));
    network.start_byzantine(faulty, "double-vote");
    network.wait_for_connections().await;
    let home = network.client_home(DOCTOR);
    let mut load = Load::start(&network, 93);
    load.wait_for_answers(50).await;
    wait_for_finding(&home, "Evidence", Some(faulty), &["is proven to have lied", "pbft evidence list"]).await;
    // With another replica down, the faults exceed f, although the cluster still makes progress.
    network.kill(replica(3));
    wait_for_finding(&home, "TooManyFaults", None, &["2 (proven faulty), 3 (does not answer)"]).await;
    load.finish().await;
}
