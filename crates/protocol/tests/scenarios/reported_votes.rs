//! A batch that committed on the fast path survives view changes, although nobody holds a prepared certificate (R32).

use crate::bounds::{large, with_little_memory};
use crate::cluster::signed::{new_view, other_digest, proposal, view_change};
use crate::cluster::{Cluster, save_snapshot};
use crate::fast_path::warm;
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::agreement::Record;
use std::time::Duration;

const NINE: SequenceNumber = SequenceNumber(9);

/// Only the primary has seen the votes for sequence number 9. It has executed the batch, whose digest is returned.
fn committed_at_the_primary() -> (Cluster, Digest) {
    let mut cluster = warm(4);
    cluster.drop_messages(|_, to, message| to != 0 && message.name() == "prepare");
    cluster.submit_batches(1);
    assert_eq!([0, 1, 2, 3].map(|id| cluster.requests_executed(id)), [9, 8, 8, 8]);
    cluster.isolate(0, true);
    let digest = cluster.nodes[0].executor.executed[8];
    (cluster, digest)
}

fn is_in_view_0(message: &Message) -> bool {
    matches!(message, Message::Prepare { prepare, .. } if prepare.view == View(0))
}

/// Makes replica 3 report these entries in its view changes. The votes of view 0 stay lost.
fn report(cluster: &mut Cluster, prepared: Vec<PreparedCertificate>) {
    let signer = cluster.signer(3);
    cluster.filter = Box::new(move |from, _, message| match message {
        Message::ViewChange(change) if from == 3 => {
            let prepared = change.prepared.iter().filter(|entry| entry.sequence < NINE).chain(&prepared).cloned().collect();
            vec![Message::ViewChange(signer.sign(ViewChange { prepared, ..(*change).clone() }).into_inner())]
        }
        other => Vec::from_iter(Some(other).filter(|other| !is_in_view_0(other))),
    });
}

#[test]
fn r32_neither_hidden_nor_invented_votes_displace_the_batch_or_cause_a_fetch() {
    let invented = [NINE, NINE.next()].map(|sequence| PreparedCertificate::reported_vote(View(0), sequence, other_digest()));
    for reported in [vec![], invented.to_vec()] {
        let (mut cluster, digest) = committed_at_the_primary();
        report(&mut cluster, reported);
        cluster.run_until(2000, |cluster| cluster.all_executed(9));
        assert_eq!((cluster.views(), &cluster.nodes[2].executor.executed[8..]), (vec![0, 1, 1, 1], &[digest][..]));
        assert_eq!(cluster.count_sent(|_, _, message| message.name() == "fetch-body"), 0);
    }
}

#[test]
fn r32_votes_and_their_bodies_survive_compaction_and_restarts() {
    let (mut cluster, digest) = committed_at_the_primary();
    for id in 1..4 {
        cluster.with_replica(id, |replica, now| save_snapshot(replica, now, SequenceNumber::GENESIS));
        cluster.run(1);
        cluster.reboot(id);
    }
    report(&mut cluster, vec![]);
    cluster.run_until(3000, |cluster| cluster.all_executed(9));
    assert_eq!(cluster.nodes[2].executor.executed[8], digest);
}

#[test]
fn r32_a_vote_outlives_a_view_in_which_its_replica_does_not_vote() {
    let (mut cluster, digest) = committed_at_the_primary();
    cluster.drop_messages(|_, _, message| message.name() == "prepare");
    cluster.run_until(2000, |cluster| cluster.entered([1], 1));
    // The new primary crashes after journaling its NEW-VIEW, and before its votes are durable.
    cluster.reboot(1);
    cluster.with_replica(1, |replica, now| save_snapshot(replica, now, SequenceNumber::GENESIS));
    cluster.run(1);
    cluster.reboot(1);
    cluster.sent.clear();
    cluster.run(300);
    let last_vote = cluster.sent.iter().find_map(|(from, _, message)| match message {
        Message::ViewChange(change) if *from == 1 => Some((change.view, change.votes().last()?.clone())),
        _ => None,
    });
    assert_eq!(last_vote, Some((View(2), PreparedCertificate::reported_vote(View(0), NINE, digest))));
}

#[test]
fn r32_a_restarted_replica_serves_a_reported_vote_that_its_abandoned_new_view_omits() {
    let mut cluster = Cluster::new(4);
    cluster.drop_messages(|_, to, _| to == 1);
    cluster.nodes[1].sync = Duration::from_millis(10);
    let (digest, proposal) = proposal(&mut cluster, 0, "a");
    cluster.inject(0, 1, proposal);
    cluster.run(15);
    // Replica 1 builds the NEW-VIEW of view 1 after one sync, and leaves that view during the next.
    for view in [1, 2] {
        for sender in [2, 3] {
            cluster.inject(sender, 1, Message::ViewChange(view_change(&cluster, view, vec![], sender)));
        }
        cluster.run(15);
    }
    let [.., Record::NewView(abandoned), Record::ViewChange(change)] = &cluster.nodes[1].driver.journal[..] else {
        panic!("{:?}", cluster.nodes[1].driver.journal);
    };
    assert_eq!((abandoned.pre_prepares.len(), change.votes().map(|vote| vote.digest).collect()), (0, vec![digest]));

    // The second restart is from a compacted journal.
    for restarts in 1..=2 {
        cluster.reboot(1);
        cluster.inject(2, 1, Message::FetchBody { digest });
        cluster.with_replica(1, |replica, now| save_snapshot(replica, now, SequenceNumber::GENESIS));
        cluster.run(15);
        assert_eq!(cluster.count_sent(|from, _, message| from == 1 && message.name() == "body"), restarts);
    }
}

#[test]
fn r32_the_new_primary_fetches_the_body_of_a_candidate() {
    let mut cluster = warm(4);
    cluster.drop_messages(|_, to, message| is_in_view_0(message) || (to == 1 && message.name() == "pre-prepare"));
    cluster.submit_batches(1);
    cluster.crash(0);
    cluster.run_until(2000, |cluster| cluster.all_executed(9));
    assert_eq!(cluster.count_sent(|_, to, message| to == 1 && message.name() == "body"), 1);
    assert_eq!(cluster.views(), [1; 3]);
}

#[test]
fn r32_a_liar_that_backs_every_lone_vote_is_left_out_of_the_new_view() {
    let mut cluster = warm(4);
    // Replica 0 votes for two batches, and gives one each to replicas 2 and 3. Fetching them would take for ever.
    cluster.drop_messages(|_, to, message| match message {
        Message::PrePrepare { header, .. } => u64::from(to) + 7 != header.sequence.0,
        other => other.name() == "body",
    });
    cluster.submit_batches(2);
    cluster.hand_over(0);
    cluster.run_until(50, |cluster| cluster.entered(1..4, 1));
    let senders = cluster.sent.iter().find_map(|(_, _, message)| match message {
        Message::NewView(new_view) => Some(new_view.view_changes.iter().map(|change| change.replica.0).collect()),
        _ => None,
    });
    assert_eq!(senders, Some(vec![1, 2, 3]));
}

/// Large batches that nobody has proposed, and reports of votes for them from sequence number 1 on.
fn candidates(cluster: &mut Cluster, count: u64) -> (Vec<Message>, Vec<PreparedCertificate>) {
    let candidate = |sequence| {
        let batch = Batch::of_verified(7, vec![cluster.request(0, &large(""))]);
        let vote = PreparedCertificate::reported_vote(View(0), SequenceNumber(sequence), batch.digest());
        (Message::Body(batch.bytes().clone()), vote)
    };
    (1..=count).map(candidate).unzip()
}

#[test]
fn r32_a_backup_votes_for_all_candidates_although_they_exceed_its_memory_limit() {
    let mut cluster = with_little_memory(&[3]);
    cluster.isolate(3, true);
    let (bodies, votes) = candidates(&mut cluster, 7);
    let changes = (0..3).map(|id| view_change(&cluster, 1, votes.clone(), id)).collect();
    for message in std::iter::once(Message::NewView(new_view(&cluster, 1, changes))).chain(bodies) {
        cluster.inject(1, 3, message);
        cluster.run(5);
    }
    assert_eq!(cluster.nodes[3].driver.journal.iter().filter(|record| matches!(record, Record::Prepare(_))).count(), 7);
}

#[test]
fn r32_a_fetched_candidate_is_kept_while_a_liar_withdraws_its_vote() {
    let mut cluster = Cluster::new(4);
    cluster.isolate(1, true);
    let (bodies, votes) = candidates(&mut cluster, 2);
    // Replica 1 is the primary of views 1 and 5, and each has time for one body.
    for (view, liars_votes, body) in [(1, votes.clone(), bodies.first()), (2, vec![], None), (5, votes.clone(), bodies.last())] {
        assert_eq!(cluster.replica(1).is_active(), view == 1);
        cluster.inject(3, 1, Message::ViewChange(view_change(&cluster, view, liars_votes, 3)));
        cluster.inject(2, 1, Message::ViewChange(view_change(&cluster, view, votes.clone(), 2)));
        cluster.run(5);
        body.into_iter().for_each(|body| cluster.inject(2, 1, body.clone()));
        cluster.run(5);
    }
    assert!(cluster.entered([1], 5), "{}", cluster.describe());
}
