//! Tests of how long a faulty primary stays in office. The test plays replica 0, beside three cores with the default settings (R18).

use crate::cluster::{Cluster, signed};
use pbft_message::*;
use pbft_protocol::Bandwidth;
use std::time::Duration;

type Requests = Vec<Verified<Signed<Request>>>;

struct Liar {
    cluster: Cluster,
    /// The last sequence number that it has used in order.
    last: u64,
}

impl Liar {
    fn new() -> Self {
        Self::with(Parameters::default())
    }

    fn with(parameters: Parameters) -> Self {
        let mut cluster = Cluster::with(4, parameters);
        cluster.crash(0);
        Self { cluster, last: 0 }
    }

    /// With this bandwidth, little padding pays for much time.
    fn on_slow_links() -> Self {
        let mut liar = Self::new();
        (1..4).for_each(|id| _ = liar.cluster.with_replica(id, |replica, _| replica.set_min_bandwidth(Bandwidth::new(1 << 10))));
        liar
    }

    /// Gives all backups requests of a correct client.
    fn queue(&mut self, count: usize, bytes: usize) -> Requests {
        (0..count).for_each(|_| self.cluster.submit_to_all(&"x".repeat(bytes)));
        self.cluster.requests[self.cluster.requests.len() - count..].to_vec()
    }

    fn send(&mut self, to: &[u32], message: &Message) {
        to.iter().for_each(|to| self.cluster.inject(0, *to, message.clone()));
    }

    fn propose_at(&mut self, sequence: u64, requests: Requests, to: &[u32]) {
        let batch = (!requests.is_empty()).then(|| Batch::of_verified(self.cluster.wall(), requests));
        let digest = batch.as_ref().map_or(NULL_DIGEST, |batch| batch.digest());
        let header = signed::header(&self.cluster, 0, SequenceNumber(sequence), digest);
        self.send(to, &Message::PrePrepare { header, body: batch.map(|batch| batch.bytes().clone()).unwrap_or_default() });
    }

    fn propose(&mut self, requests: Requests) {
        self.last += 1;
        self.propose_at(self.last, requests, &[1, 2, 3]);
    }

    /// Acts at the end of each period until the view changes. Returns the time in office, in tenths of a second.
    fn tenths_in_office(&mut self, period: u64, mut act: impl FnMut(&mut Self, usize)) -> u64 {
        for millis in (10..500_000).step_by(10) {
            self.cluster.run(10);
            if self.cluster.views() != [0; 3] {
                return millis / 100;
            }
            if millis % 100 == 0 {
                self.send(&[1, 2, 3], &Message::Heartbeat { view: View(0), counter: 1_000 + millis });
            }
            if millis % period == 0 {
                act(self, usize::try_from(millis / period).unwrap() - 1);
            }
        }
        panic!("the primary stays in office");
    }
}

#[test]
fn r18_null_requests_and_replays_pay_nothing() {
    for replays in [0, 100] {
        let mut liar = Liar::new();
        let old = liar.cluster.request(0, "old");
        liar.propose(vec![old.clone()]);
        liar.cluster.run(10);
        liar.queue(1, 1);
        assert_eq!(liar.tenths_in_office(10, |liar, _| liar.propose(vec![old.clone(); replays])), 5);
    }
}

#[test]
fn r18_a_trickle_of_turns_adds_up_for_small_and_large_requests() {
    let tenths = [1, LARGE_BODY_BYTES].map(|bytes| {
        let mut liar = Liar::new();
        let queue = liar.queue(16, bytes);
        liar.tenths_in_office(400, |liar, round| {
            liar.propose_at(liar.last + 2, vec![queue[round].clone()], &[1, 2, 3]);
            liar.propose(vec![]);
            liar.last += 1;
        })
    });
    assert_eq!(tenths, [5, 11]);
}

#[test]
fn r21_a_proposal_above_a_gap_blocks_reads_for_about_one_timeout() {
    let mut liar = Liar::new();
    liar.propose_at(256, vec![], &[1, 2, 3]);
    assert_eq!(liar.tenths_in_office(20, |liar, _| liar.propose(vec![])), 5);
}

#[test]
fn r22_a_primary_that_crawls_to_the_end_of_the_epoch_is_replaced() {
    let mut liar = Liar::new();
    (1..4).for_each(|id| _ = liar.cluster.with_replica(id, |replica, now| replica.handle_end_of_epoch(now, SequenceNumber(64))));
    assert_eq!(liar.tenths_in_office(300, |liar, _| liar.propose(vec![])), 8);
}

#[test]
fn r18_relaying_ever_lower_requests_gains_no_time() {
    let mut liar = Liar::new();
    let tenths = liar.tenths_in_office(20, |liar, round| {
        let request = liar.cluster.request_at(0, 1_000 - round as u64, "hoarded");
        liar.send(&[1, 2, 3], &Message::Request(request.into_inner()));
    });
    assert_eq!(tenths, 5);
}

#[test]
fn r18_keeping_the_backups_behind_in_turn_gains_little_time() {
    let mut liar = Liar::new();
    liar.queue(1, 1);
    let tenths = liar.tenths_in_office(200, |liar, round| {
        let ahead = [1, 2 + round as u32 % 2];
        let signer = liar.cluster.signer(0);
        for sequence in liar.last + 1..=liar.last + 64 {
            liar.propose_at(sequence, vec![], &ahead);
            let commit = Commit { view: View(0), sequence: SequenceNumber(sequence), digest: NULL_DIGEST, replica: ReplicaId(0) };
            liar.send(&ahead, &Message::Commit(signer.sign(commit).into_inner()));
        }
        liar.last += 64;
        liar.cluster.run(10);
        let digest = liar.cluster.nodes[1].executor.state;
        let checkpoint = Checkpoint { sequence: SequenceNumber(liar.last), digest, replica: ReplicaId(0) };
        liar.send(&[1, 2, 3], &Message::Checkpoint(signer.sign(checkpoint).into_inner()));
    });
    assert!(liar.cluster.replica(2).low_watermark() >= SequenceNumber(128), "{}", liar.cluster.describe());
    assert_eq!(tenths, 6);
}

#[test]
fn r18_no_excuse_outlasts_the_ceiling() {
    let mut liar = Liar::new();
    liar.cluster.nodes.iter_mut().for_each(|node| node.executor.stalled = true);
    liar.propose(vec![]);
    liar.queue(1, 1);
    assert_eq!(liar.tenths_in_office(1_000, |_, _| {}), 140);
}

#[test]
fn r18_a_primary_that_pads_its_batches_loses_office_when_its_term_ends() {
    let mut liar = Liar::on_slow_links();
    let mut waiting = liar.queue(3, 1);
    let tenths = liar.tenths_in_office(400, |liar, _| {
        let padding = liar.cluster.request(1, &"x".repeat(1 << 10));
        liar.propose(vec![waiting.remove(0), padding]);
        waiting.extend(liar.queue(1, 1));
    });
    assert_eq!(tenths / 10, 360);
}

#[test]
fn r18_padding_does_not_pay_for_the_time_in_which_a_client_was_passed_over() {
    let mut liar = Liar::on_slow_links();
    let mut waiting = liar.queue(1, 1);
    let tenths = liar.tenths_in_office(250, |liar, round| {
        if round % 2 == 1 {
            let padding = liar.cluster.request(2, &"x".repeat(1 << 10));
            liar.propose(vec![waiting.remove(0), padding]);
            liar.cluster.run(10);
            waiting = liar.queue(1, 1);
            return;
        }
        // The last batch is fair in itself.
        for client in [1, 1, 1, 1, 1, 1, 1, 1, 2] {
            let padding = liar.cluster.request(client, &"x".repeat(1 << 10));
            liar.propose(vec![padding]);
        }
    });
    assert!((10..20).contains(&tenths), "{tenths}");
}

#[test]
fn r18_a_request_that_may_not_have_fitted_can_be_overtaken_until_the_ceiling() {
    let tenths = [1_500, 2_500].map(|bytes| {
        let mut liar = Liar::with(Parameters { max_request_bytes: 4096, max_batch_bytes: 8192, ..Parameters::default() });
        (1..4).for_each(|id| _ = liar.cluster.with_replica(id, |replica, _| replica.set_min_bandwidth(Bandwidth::new(16 << 10))));
        liar.queue(1, 1);
        liar.tenths_in_office(100, |liar, _| {
            let others = [1, 2].map(|client| liar.cluster.request(client, &"x".repeat(bytes)));
            liar.propose(others.to_vec());
        })
    });
    assert_eq!(tenths, [12, 65]);
}

#[test]
fn r18_ordering_a_higher_request_does_not_restart_the_ceiling_of_a_lower_one() {
    let mut liar = Liar::new();
    liar.cluster.nodes.iter_mut().for_each(|node| node.executor.stalled = true);
    liar.propose(vec![]);
    let [higher, lower] = [2, 1].map(|timestamp| liar.cluster.request_at(0, timestamp, "x"));
    liar.send(&[1, 2, 3], &Message::Request(higher.clone().into_inner()));
    liar.cluster.run(10);
    liar.send(&[1, 2, 3], &Message::Request(lower.into_inner()));
    assert_eq!(liar.tenths_in_office(13_000, |liar, _| liar.propose(vec![higher.clone()])), 140);
}

#[test]
fn r10_a_proven_liar_that_withholds_its_new_view_does_not_raise_the_timeout() {
    let mut cluster = Cluster::new(4);
    cluster.crash(1);
    for digest in [NULL_DIGEST, signed::other_digest()] {
        cluster.inject(1, 2, Message::Commit(signed::commit(&cluster, 0, digest, 1)));
    }
    cluster.run(10);
    assert_eq!(cluster.evidence(3).len(), 1);
    for (primary, next_view) in [(0, 2), (2, 3), (3, 4), (0, 6)] {
        cluster.hand_over(primary);
        cluster.run_until(1_000, |cluster| cluster.entered([0, 2, 3], next_view));
    }
    assert_eq!(cluster.replica(3).timeout_report().causes, []);
}

#[test]
fn r18_a_large_cluster_may_take_longer_for_each_batch() {
    let is_suspected = |replicas| {
        let mut cluster = Cluster::new(replicas);
        cluster.delay = Box::new(|_, _, _| Duration::from_millis(60));
        cluster.submit_spaced_to_all(20, 125);
        cluster.count_sent(|_, _, message| message.name() == "suspect") > 0
    };
    assert_eq!([4, 10].map(is_suspected), [true, false]);
}
