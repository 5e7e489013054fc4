//! Replicas that lose their disk, restart from an old copy of it, or diverge from the certified state (R9, R16).

use crate::start::{CONFIGURATION, IO, NO, USAGE, assert_exits, run_pbftd};
use crate::{OBSERVER, assert_healthy_among, replica, report_of, start_under_load, wait_for_event};
use pbft_client::Client;
use pbft_crypto::Digest;
use pbft_message::{
    Amendment, Authenticator, Checkpoint, Commit, CommitCertificate, NULL_DIGEST, ReplicaId, ReplicaReport, SequenceNumber,
    StableCertificate, View, codec,
};
use pbft_node::{Home, run};
use pbft_os::{key_path, read_secret_key};
use pbft_protocol::agreement::{Alarm, Record};
use pbft_protocol::service::Service;
use pbft_samples::hand_off;
use pbft_storage::{FileDisk, Identity, Journal};
use pbft_tests::{HookedStore, Load, Network, Plan, eventually, put_command};
use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::sync::CancellationToken;

/// All records in a stopped replica's journal.
fn records(network: &Network, id: ReplicaId) -> Vec<Record> {
    let disk = FileDisk::open(&network.home(id).join("data")).unwrap();
    let mut records = Vec::new();
    Journal::read(disk, |_, bytes| records.push(codec::decode(bytes).unwrap())).unwrap();
    records
}

/// The messages in a stopped replica's journal that it signed itself.
fn signed_records(network: &Network, id: ReplicaId) -> Vec<Record> {
    let is_signed = |record: &Record| match record {
        Record::Prepare(_) | Record::Commit(_) | Record::Checkpoint(_) | Record::ViewChange(_) | Record::Opened(_) => true,
        Record::PrePrepare(header) => header.replica == id,
        Record::NewView(new_view) => new_view.replica == id,
        _ => false,
    };
    records(network, id).into_iter().filter(is_signed).collect()
}

/// Appends a record to a stopped replica's journal.
pub fn append(network: &Network, id: ReplicaId, record: &Record) {
    let identity = Identity { cluster: network.genesis.cluster_id(), owner: network.replica_keys(id).signing.public() };
    let disk = FileDisk::open(&network.home(id).join("data")).unwrap();
    let (mut journal, _) = Journal::open(disk, &identity, |_, _| ()).unwrap();
    journal.commit(&[codec::encode(record)]).unwrap();
}

pub fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Waits until a replica has executed as far as `peer` has now.
async fn wait_until_caught_up(network: &Network, observer: &Client, id: ReplicaId, peer: ReplicaId) {
    let target = report_of(network, observer, peer).await.executed;
    network.wait_for_report(observer, id, "has caught up", |report| (report.executed >= target).then_some(())).await;
}

/// Serves requests while one replica is paused, which needs the votes of all three others.
async fn serve_without(network: &mut Network, load: &mut Load, paused: ReplicaId) {
    network.pause(paused);
    load.wait_for_answers(60).await;
    network.resume(paused);
}

/// The file in which a diverged replica saved its state for inspection.
fn diverged_state_file(home: &Path) -> Option<String> {
    let names = fs::read_dir(home.join("data")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.into_iter().find(|name| name.starts_with("diverged-") && name.ends_with(".bin"))
}

/// A store that makes one extra write once it is armed, and again after each restore, which would undo the divergence.
fn diverging_store(network: &Network, is_armed: Arc<AtomicBool>) -> impl Service {
    let mut diverged_after = None;
    HookedStore::new(&network.genesis.service, move |store, context, restores| {
        if is_armed.load(Ordering::Relaxed) && diverged_after.replace(restores) != Some(restores) {
            store.execute(context, &put_command("nobody", "asked for this"));
        }
    })
}

/// The records of an epoch of null requests up to `end`, whose hand-off certifies a state that they do not give. The next epoch
/// has a stable checkpoint, so the core does not pass the hand-off's certificate to the executor.
fn epoch_with_another_state(network: &Network, end: SequenceNumber) -> Vec<Record> {
    let quorum = || (1..4).map(replica).map(|id| (id, network.replica_keys(id).signing.clone()));
    let old = Authenticator::for_chain(Home::load(&network.home(replica(0))).unwrap().chain().unwrap());
    let mut records = Vec::new();
    for sequence in (1..=end.0).map(SequenceNumber) {
        let (view, digest) = (View(0), NULL_DIGEST);
        let sign =
            |(replica, key)| (replica, old.signer(replica, key).sign(Commit { view, sequence, digest, replica }).signature());
        records.push(Record::Committed(CommitCertificate { view, sequence, digest, commits: quorum().map(sign).collect() }));
    }

    let operator = read_secret_key(&key_path(&network.operator_home(), "signing.key")).unwrap();
    let ended = hand_off(old.chain().head(), Amendment::Quota { bytes: 1 << 20 }, end, &operator, quorum());
    let new = Authenticator::for_chain(old.chain().extend(std::slice::from_ref(&ended)).unwrap());
    records.push(Record::HandOff(Box::new(ended)));

    let (sequence, digest) = (SequenceNumber(2 * end.0), Digest::ZERO);
    let sign = |(replica, key)| (replica, new.signer(replica, key).sign(Checkpoint { sequence, digest, replica }).signature());
    records.push(Record::Stable(StableCertificate { sequence, digest, checkpoints: quorum().map(sign).collect() }));
    records
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r22_a_replay_that_differs_from_a_hand_off_fails_the_check_and_halts_a_start() {
    let mut network = Network::new(&Plan::of(4).with_short_log()).await;
    let (id, home) = (replica(0), network.home(replica(0)));
    let end = SequenceNumber(network.genesis.parameters.checkpoint_interval);
    for record in epoch_with_another_state(&network, end) {
        append(&network, id, &record);
    }
    let difference = format!("differs from the one that the replicas certified at sequence number {end}");
    assert_exits(&home, &["check"], CONFIGURATION, &[&difference]).await;

    network.start(id);
    let alarm = network.wait_for_report(&network.client(OBSERVER), id, "is halted", |report| report.alarm.clone()).await;
    assert_eq!(alarm, Alarm::Diverged(end).to_string());
    assert_eq!(network.stop(id), Some(0));
    assert_eq!(signed_records(&network, id), []);

    assert_exits(&home, &["repair", "--from-certificate"], 0, &[]).await;
    assert_exits(&home, &["check"], 0, &["under repair"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r16_a_replica_that_lost_its_disk_is_refused_and_rejoins_as_a_learner() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4).with_short_log(), 61, 60).await;
    let id = replica(3);
    let home = network.home(id);
    assert_exits(&home, &["start", "--rejoin"], IO, &["in use by another process"]).await;
    network.kill(id);
    assert_exits(&home, &["start", "--rejoin"], CONFIGURATION, &["holds a journal"]).await;

    fs::remove_dir_all(home.join("data")).unwrap();
    assert_exits(&home, &["start"], CONFIGURATION, &["--rejoin"]).await;
    network.rejoin(id);
    let is_learner = |report: &ReplicaReport| (report.learner && report.alarm.is_none()).then_some(());
    network.wait_for_report(&observer, id, "is a learner", is_learner).await;
    // With so short a log, a slow replica may catch up only when the load falls (R14).
    let pause = load.pause().await;
    wait_until_caught_up(&network, &observer, id, replica(0)).await;
    drop(pause);
    load.wait_for_answers(60).await;

    // It stays a learner after a restart without `--rejoin`.
    network.kill(id);
    network.start(id);
    network.wait_for_report(&observer, id, "is a learner", is_learner).await;
    load.wait_for_answers(40).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.ids()).await;
    network.wait_for_readiness(id, 200, "ready").await;
    let probe = network.page(id, "/readyz?voting").await.unwrap();
    assert_eq!((probe.status, probe.body.as_str()), (503, "not ready: a learner never votes\n"));
    // A learner does not count towards the quorum: three replicas run, but only two vote.
    network.kill(replica(2));
    network.wait_for_readiness(replica(0), 503, "no quorum: 2 of 3 required").await;
    network.wait_for_readiness(id, 503, "no quorum: 2 of 3 required").await;
    network.kill(id);
    assert_eq!(signed_records(&network, id), []);
    assert!(records(&network, id).contains(&Record::Learner));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r16_an_old_copy_of_the_disk_halts_the_replica_before_it_votes() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4), 62, 40).await;
    let id = replica(2);
    let (data, copy) = (network.home(id).join("data"), network.home(id).join("copy"));
    network.kill(id);
    copy_folder(&data, &copy);
    let before = signed_records(&network, id);
    network.start(id);
    serve_without(&mut network, &mut load, replica(3)).await;
    network.kill(id);
    assert!(signed_records(&network, id).len() > before.len(), "the replica must have voted since the copy was made");
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&copy, &data).unwrap();

    network.start(id);
    let alarm = |report: &ReplicaReport| report.alarm.clone();
    let alarm_text = network.wait_for_report(&observer, id, "halts", alarm).await;
    assert!(
        alarm_text.contains("a vote of this replica that its journal lacks") && alarm_text.contains("--rejoin"),
        "{alarm_text}"
    );
    load.wait_for_answers(60).await;
    // The alarm survives a restart.
    network.kill(id);
    assert_eq!(signed_records(&network, id), before, "a halted replica must sign nothing");
    network.start(id);
    assert_eq!(network.wait_for_report(&observer, id, "is halted", alarm).await, alarm_text);
    network.kill(id);
    assert_exits(&network.home(id), &["repair", "--from-certificate"], NO, &["a repair cannot fix this"]).await;
    load.wait_for_answers(40).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.others(id)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r09_a_diverged_replica_votes_again_after_the_operator_repairs_it() {
    let plan = Plan::of(4).with_short_log();
    let (mut network, observer, mut load) = start_under_load(&plan, 63, 40).await;
    let id = replica(1);
    let home = network.home(id);
    let repair = ["repair", "--from-certificate"];
    assert_exits(&home, &repair, IO, &["in use by another process"]).await;
    network.kill(id);
    assert_exits(&home, &repair, NO, &["nothing to repair"]).await;
    assert_eq!(run_pbftd(&home, &["repair"]).await.0, USAGE, "--from-certificate is required");

    // Run the same replica in this process, with a service that diverges.
    let stop = CancellationToken::new();
    let is_armed = Arc::new(AtomicBool::new(false));
    let service = diverging_store(&network, is_armed.clone());
    let running = tokio::spawn(run(Home::load(&home).unwrap(), service, None, stop.clone()));
    // Diverging in the replay of a checkpoint that it had signed would raise another alarm.
    let pause = load.pause().await;
    wait_until_caught_up(&network, &observer, id, replica(0)).await;
    is_armed.store(true, Ordering::Relaxed);
    drop(pause);
    let halted = |report: &ReplicaReport| report.alarm.clone();
    let alarm_text = network.wait_for_report(&observer, id, "is halted", halted).await;
    assert!(alarm_text.contains("differs from the certified one"), "{alarm_text}");
    eventually("the diverged state is saved", async || diverged_state_file(&home)).await;
    load.wait_for_answers(60).await;
    stop.cancel();
    running.await.unwrap().unwrap();
    // Connections that are still draining keep the socket open for a moment.
    eventually("the port is free", async || UdpSocket::bind(network.address(id)).ok().map(drop)).await;
    let before = signed_records(&network, id);

    // A restart with the correct service does not clear the alarm.
    network.start(id);
    assert_eq!(network.wait_for_report(&observer, id, "is still halted", halted).await, alarm_text);
    load.wait_for_answers(60).await;
    network.kill(id);
    // Compaction copies and drops records, so their number may change.
    assert!(signed_records(&network, id).iter().all(|record| before.contains(record)), "a halted replica must sign nothing");
    assert!(diverged_state_file(&home).is_some());
    assert_eq!(run_pbftd(&home, &repair).await.0, 0);
    assert_eq!(run_pbftd(&home, &repair).await.0, NO, "a second repair has nothing to do");
    network.start(id);
    network.wait_for_report(&observer, id, "has no alarm", |report| report.alarm.is_none().then_some(())).await;
    wait_for_event(&network, id, "repaired").await;
    // If the others have changed view meanwhile, it cannot vote until it has their new-view.
    let view = report_of(&network, &observer, replica(0)).await.view;
    let in_view = |report: &ReplicaReport| (report.active && report.view >= view).then_some(());
    network.wait_for_report(&observer, id, "has entered the others' view", in_view).await;
    // This makes progress only if the repaired replica votes again.
    serve_without(&mut network, &mut load, replica(3)).await;
    assert_healthy_among(&network, &observer, load.finish().await, &network.ids()).await;
    network.kill(id);
    // Journal compaction may have removed both records.
    let last = records(&network, id).into_iter().rfind(|record| matches!(record, Record::Halted(_) | Record::Repaired));
    assert!(matches!(last, None | Some(Record::Repaired)), "{last:?}");
}
