//! Tests of recovery after a restart: a replica that has lost votes from its journal must detect it and halt (R9, R16).

use crate::cluster::{Cluster, MS, save_snapshot, signed};
use crate::divergence::diverged;
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::agreement::*;

/// Whether the message is one that only a voting replica sends.
fn is_vote(message: &Message) -> bool {
    matches!(
        message,
        Message::PrePrepare { .. }
            | Message::Prepare { .. }
            | Message::Commit(_)
            | Message::Checkpoint(_)
            | Message::ViewChange(_)
            | Message::Suspect { .. }
            | Message::Heartbeat { .. }
            | Message::Pace(_)
            | Message::NewView(_)
    )
}

pub fn votes_sent_by(cluster: &Cluster, id: u32) -> usize {
    cluster.count_sent(|from, _, message| from == id && is_vote(message))
}

/// A cluster in which replica 2 has voted and then restarted with only the first `keep(journal)` records.
fn rolled_back(keep: impl Fn(&[Record]) -> usize) -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.submit_batches(3);
    cluster.crash(2);
    let length = keep(&cluster.nodes[2].driver.journal);
    cluster.nodes[2].driver.journal.truncate(length);
    cluster.sent.clear();
    cluster.restart(2);
    cluster
}

fn is_rolled_back(cluster: &Cluster, id: u32) -> bool {
    matches!(cluster.replica(id).halted(), Some(Alarm::RolledBack(_)))
}

/// Restarts a replica without the first lost record and all later ones, and waits for it to halt.
fn assert_halts_without(cluster: &mut Cluster, id: u32, is_lost: fn(&Record) -> bool) {
    let journal = &mut cluster.nodes[id as usize].driver.journal;
    journal.truncate(journal.iter().position(is_lost).unwrap());
    cluster.sent.clear();
    cluster.reboot(id);
    cluster.run_until(500, |cluster| is_rolled_back(cluster, id));
}

#[test]
fn r16_a_replica_whose_journal_is_gone_halts_before_it_votes() {
    let mut cluster = rolled_back(|_| 0);
    cluster.run_until(500, |cluster| is_rolled_back(cluster, 2));
    cluster.submit(0, "more").unwrap();
    cluster.run(3_000);
    assert_eq!(votes_sent_by(&cluster, 2), 0);
    assert!([0, 1, 3].iter().all(|id| cluster.requests_executed(*id) == 4), "the others go on");
    assert_eq!(cluster.requests_executed(2), 4, "the halted replica still executes");
}

#[test]
fn r16_a_lost_vote_of_any_kind_halts() {
    let votes: [fn(&Record) -> bool; 2] =
        [|record| matches!(record, Record::Prepare(_)), |record| matches!(record, Record::Commit(_))];
    for is_lost in votes {
        let mut cluster = rolled_back(|journal| journal.iter().rposition(is_lost).unwrap());
        cluster.run_until(500, |cluster| is_rolled_back(cluster, 2));
        assert_eq!(votes_sent_by(&cluster, 2), 0);
    }
}

#[test]
fn r16_a_lost_view_change_halts() {
    let mut cluster = Cluster::new(4);
    cluster.crash(0);
    cluster.run_until(3_000, |cluster| cluster.entered(cluster.alive(), 1));
    assert_halts_without(&mut cluster, 2, |record| matches!(record, Record::ViewChange(_)));
    assert_eq!(votes_sent_by(&cluster, 2), 0);
}

#[test]
fn r16_a_lost_new_view_halts_its_primary() {
    let mut cluster = Cluster::new(4);
    cluster.crash(0);
    cluster.run_until(3_000, |cluster| cluster.entered([1], 1));
    cluster.run(20);
    assert_halts_without(&mut cluster, 1, |record| matches!(record, Record::NewView(_)));
    assert!(!cluster.sent.iter().any(|(from, _, message)| *from == 1 && matches!(message, Message::NewView(_))));
}

#[test]
fn r16_a_lost_checkpoint_halts_even_if_all_votes_are_below_the_low_watermark() {
    let mut cluster = Cluster::new(4);
    cluster.submit_batches(4);
    cluster.run_until(500, |cluster| cluster.alive().iter().all(|id| cluster.replica(*id).low_watermark() == SequenceNumber(4)));
    cluster.crash(2);
    cluster.nodes[2].driver.journal.clear();
    // The others restart too, so they know replica 2's prepares and commits only from their certificates.
    [0, 1, 3].into_iter().for_each(|id| cluster.reboot(id));
    cluster.run(300);
    cluster.sent.clear();
    cluster.restart(2);
    cluster.run_until(500, |cluster| is_rolled_back(cluster, 2));
    assert_eq!(votes_sent_by(&cluster, 2), 0);
}

#[test]
fn r16_a_lost_prepare_halts_even_if_only_prepared_certificates_hold_it() {
    let mut cluster = Cluster::new(4);
    cluster.filter = Box::new(|from, _, message| match message {
        Message::Prepare { .. } if from == 3 => vec![],
        Message::Commit(_) => vec![],
        _ => vec![message],
    });
    cluster.submit(0, "a").unwrap();
    cluster.run(10);
    assert!(cluster.nodes[0].driver.journal.iter().any(|record| matches!(record, Record::Prepared(_))));
    cluster.crash(2);
    cluster.nodes[2].driver.journal.clear();
    cluster.drop_messages(|_, _, message| message.name() == "prepare");
    [0, 1, 3].into_iter().for_each(|id| cluster.reboot(id));
    cluster.restart(2);
    cluster.run_until(500, |cluster| is_rolled_back(cluster, 2));
}

#[test]
fn r16_a_lost_commit_halts_even_if_no_certificate_holds_it() {
    let mut cluster = Cluster::new(4).without_fast_path();
    cluster.delay = Box::new(|from, _, message| match message {
        Message::Commit(_) if from == 2 => MS * 5,
        _ => MS,
    });
    cluster.submit(0, "a").unwrap();
    cluster.run(20);
    for record in [0, 1, 3].iter().flat_map(|id| &cluster.nodes[*id].driver.journal) {
        let Record::Committed(certificate) = record else { continue };
        assert!(certificate.commits.iter().all(|(signer, _)| *signer != ReplicaId(2)));
    }
    assert_halts_without(&mut cluster, 2, |record| matches!(record, Record::Commit(_)));
}

/// Restarts replica 2, with these votes in every recovery response.
fn restart_with_reported_votes(cluster: &mut Cluster, votes: &Votes) {
    let votes = votes.clone();
    cluster.crash(2);
    cluster.filter = Box::new(move |_, _, message| match message {
        Message::Witness(witness) => vec![Message::Witness(Box::new(RecoveryResponse { votes: votes.clone(), ..*witness }))],
        _ => vec![message],
    });
    cluster.restart(2);
    cluster.run(300);
}

#[test]
fn r16_votes_signed_by_other_replicas_cause_no_halt() {
    let mut cluster = Cluster::new(4);
    cluster.submit(0, "a").unwrap();
    cluster.run(10);
    let view_changes = [0, 1, 3].map(|id| signed::view_change(&cluster, 1, vec![], id)).to_vec();
    let checkpoint = Checkpoint { sequence: SequenceNumber(4), digest: signed::other_digest(), replica: ReplicaId(3) };
    let all = Votes {
        pre_prepare: Some(signed::header(&cluster, 0, SequenceNumber(2), signed::other_digest())),
        prepare: Some(signed::prepare(&cluster, 0, signed::other_digest(), 3)),
        commit: Some(signed::commit(&cluster, 0, signed::other_digest(), 3)),
        checkpoint: Some(cluster.signer(3).sign(checkpoint).into_inner()),
        view_change: Some(signed::view_change(&cluster, 1, vec![], 3)),
        new_view: Some(signed::new_view(&cluster, 1, view_changes)),
    };
    let only = [
        Votes { pre_prepare: all.pre_prepare.clone(), ..Votes::default() },
        Votes { prepare: all.prepare.clone(), ..Votes::default() },
        Votes { commit: all.commit.clone(), ..Votes::default() },
        Votes { checkpoint: all.checkpoint.clone(), ..Votes::default() },
        Votes { view_change: all.view_change.clone(), ..Votes::default() },
        Votes { new_view: all.new_view.clone(), ..Votes::default() },
        all,
    ];
    for votes in only {
        restart_with_reported_votes(&mut cluster, &votes);
        assert_eq!(cluster.replica(2).halted(), None, "{votes:?}");
        assert_eq!(cluster.replica(2).non_voting_reason(), None, "the responses complete recovery: {votes:?}");
    }
}

#[test]
fn r16_own_votes_at_or_below_the_low_watermark_cause_no_halt() {
    let mut cluster = Cluster::new(4);
    cluster.submit_batches(5);
    let stable = SequenceNumber(4);
    cluster.run_until(500, |cluster| cluster.replica(2).low_watermark() == stable);
    let mut votes = Votes::default();
    for (_, _, message) in cluster.sent.iter().filter(|(from, _, _)| *from == 2) {
        match message {
            Message::Prepare { prepare, .. } if prepare.sequence == stable => votes.note_prepare(prepare),
            Message::Commit(commit) if commit.sequence == stable => votes.note_commit(commit),
            Message::Checkpoint(checkpoint) => votes.note_checkpoint(checkpoint),
            _ => {}
        }
    }
    assert!(votes.prepare.is_some() && votes.commit.is_some() && votes.checkpoint.is_some());
    restart_with_reported_votes(&mut cluster, &votes);
    // Show the votes again, now that the checkpoint is stable at replica 2.
    cluster.inject(1, 2, Message::Witness(Box::new(RecoveryResponse { asked: 0, votes })));
    cluster.run(5);
    assert_eq!((cluster.replica(2).low_watermark(), cluster.replica(2).non_voting_reason()), (stable, None));
    assert_eq!(cluster.rejections.last(), Some(&(2, Rejection::Stale)), "the response arrived and is stale");
}

/// A cluster in which replica 2 crashed after sending its CHECKPOINT for 4. The others' were dropped, so it is not stable.
fn crashed_after_own_checkpoint() -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|from, _, message| from != 2 && matches!(message, Message::Checkpoint(_)));
    cluster.submit_batches(4);
    cluster.crash(2);
    cluster
}

#[test]
fn r16_an_own_checkpoint_that_is_in_the_journal_causes_no_halt() {
    let mut cluster = crashed_after_own_checkpoint();
    cluster.sent.clear();
    cluster.restart(2);
    cluster.run(300);
    let has_checkpoint = |message: &Message| matches!(message, Message::Witness(witness) if witness.votes.checkpoint.is_some());
    assert!(cluster.sent.iter().any(|(_, to, message)| *to == 2 && has_checkpoint(message)));
    assert_eq!((cluster.replica(2).low_watermark(), cluster.replica(2).non_voting_reason()), (SequenceNumber(0), None));
}

#[test]
fn r17_evidence_is_accepted_during_recovery() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(2, true);
    cluster.reboot(2);
    let prepare = |text: &str| signed::prepare(&cluster, 0, Digest::of(text, &[]), 3);
    let evidence = Evidence::Prepares(prepare("one"), prepare("other"));
    cluster.inject(0, 2, Message::Evidence(evidence));
    cluster.run(50);
    assert_eq!(cluster.evidence(2), [(3, EvidenceKind::TwoPrepares)]);
    assert_eq!(cluster.replica(2).non_voting_reason(), Some(NonVotingReason::Recovering));
}

#[test]
fn r16_a_recovering_replica_does_not_suspect_the_primary() {
    let mut cluster = Cluster::new(4);
    cluster.crash(2);
    cluster.cut.extend([(0, 2), (1, 2)]);
    cluster.restart(2);
    let request = cluster.request(0, "waits here");
    cluster.send_request(2, &request).unwrap();
    cluster.run(3_000);
    cluster.cut.clear();
    cluster.sent.clear();
    cluster.run_until(2_000, |cluster| cluster.requests_executed(2) == 1);
    assert_eq!(cluster.suspicions(), 0);
    assert_eq!(cluster.replica(2).view(), View(0));
}

#[test]
fn r16_a_full_cluster_restart_costs_one_view_change() {
    let mut cluster = Cluster::new(4);
    cluster.submit(0, "first").unwrap();
    cluster.run(50);
    (0..4).for_each(|id| cluster.crash(id));
    (0..4).for_each(|id| cluster.restart(id));
    cluster.submit_to_all("second");
    cluster.run_until(2_000, |cluster| cluster.all_executed(2));
    assert!(cluster.alive().iter().all(|id| cluster.replica(*id).view() == View(1)), "the primary of view 0 had opened it");
}

#[test]
fn r16_a_learner_follows_and_never_votes_even_as_the_next_primary() {
    let mut cluster = Cluster::new(4);
    cluster.submit_batches(3);
    cluster.crash(1);
    cluster.nodes[1].driver.journal = vec![Record::Learner];
    cluster.sent.clear();
    cluster.restart(1);
    cluster.run_until(2_000, |cluster| cluster.requests_executed(1) == 3);
    // The learner is the next primary, so its view must be skipped.
    cluster.crash(0);
    cluster.submit_to_all("without a primary");
    cluster.run(1_000);
    cluster.restart(0);
    cluster.run_until(20_000, |cluster| cluster.all_executed(4));
    assert!(cluster.replica(1).view() >= View(2), "{}", cluster.describe());
    assert_eq!((cluster.replica(1).non_voting_reason(), votes_sent_by(&cluster, 1)), (Some(NonVotingReason::Learner), 0));
    // It remains a learner across journal compaction and a restart.
    cluster.with_replica(1, |replica, now| save_snapshot(replica, now, SequenceNumber(0)));
    cluster.run(50);
    cluster.reboot(1);
    cluster.submit_to_all("more");
    cluster.run_until(20_000, |cluster| cluster.all_executed(5));
    assert_eq!((cluster.replica(1).non_voting_reason(), votes_sent_by(&cluster, 1)), (Some(NonVotingReason::Learner), 0));
}

#[test]
fn r16_a_repair_does_not_clear_a_rollback() {
    let mut cluster = diverged();
    cluster.crash(3);
    let journal = &mut cluster.nodes[3].driver.journal;
    let length = journal.iter().position(|record| matches!(record, Record::Prepare(_))).unwrap();
    journal.truncate(length);
    journal.extend([Record::Halted(Alarm::Diverged(SequenceNumber(4))), Record::Repair]);
    cluster.restart(3);
    cluster.run(2_000);
    cluster.with_replica(3, |replica, now| save_snapshot(replica, now, SequenceNumber(4)));
    cluster.run(500);
    assert!(
        matches!(cluster.replica(3).non_voting_reason(), Some(NonVotingReason::Halted(Alarm::RolledBack(_)))),
        "{:?}",
        cluster.replica(3).non_voting_reason()
    );
}

/// The journal still holds every earlier vote.
#[test]
fn r16_losing_only_the_last_checkpoint_halts() {
    let mut cluster = crashed_after_own_checkpoint();
    let journal = &mut cluster.nodes[2].driver.journal;
    let lost = journal.iter().rposition(|record| matches!(record, Record::Checkpoint(_))).unwrap();
    assert!(!journal[lost..].iter().any(|record| matches!(record, Record::Prepare(_) | Record::Commit(_))));
    journal.truncate(lost);
    cluster.restart(2);
    cluster.run_until(500, |cluster| is_rolled_back(cluster, 2));
}

#[test]
fn r16_a_rollback_halt_survives_restarts_and_compaction() {
    let mut cluster = rolled_back(|_| 0);
    cluster.run_until(500, |cluster| is_rolled_back(cluster, 2));
    assert_eq!(cluster.count_events(2, |event| matches!(event, Event::Alarm(Alarm::RolledBack(_)))), 1);
    cluster.run(20);
    assert_eq!(cluster.count_events(2, |event| *event == Event::Recovered), 0);
    cluster.isolate(2, true);
    cluster.reboot(2);
    assert!(is_rolled_back(&cluster, 2), "the halt comes from the journal, not from a peer");
    cluster.with_replica(2, |replica, now| replica.handle_diverged(now, SequenceNumber(8)));
    assert!(is_rolled_back(&cluster, 2), "a repairable alarm does not replace a rollback");
    cluster.with_replica(2, |replica, now| save_snapshot(replica, now, SequenceNumber(0)));
    cluster.run(20);
    cluster.reboot(2);
    assert!(is_rolled_back(&cluster, 2));
}

#[test]
fn r16_a_peer_that_connects_after_recovery_is_asked_too() {
    let mut cluster = Cluster::new(4);
    cluster.crash(2);
    cluster.isolate(3, true);
    cluster.restart(2);
    cluster.run_until(300, |cluster| cluster.replica(2).non_voting_reason().is_none());
    cluster.cut.clear();
    cluster.sent.clear();
    cluster.with_replica(2, |replica, now| replica.handle_peer_up(now, ReplicaId(3)));
    assert!(matches!(&cluster.sent[..], [(2, 3, Message::Status(status))] if status.asks.is_some()), "{:?}", cluster.sent);
}

#[test]
fn r16_recovery_completes_once_however_many_peers_respond() {
    let mut cluster = Cluster::new(7);
    cluster.reboot(6);
    cluster.run(2_000);
    assert_eq!(cluster.count_events(6, |event| *event == Event::Recovered), 1);
}
