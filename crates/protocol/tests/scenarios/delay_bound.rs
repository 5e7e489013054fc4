//! Tests of how long a faulty primary stays in office. The test plays replica 0, beside three cores with the default settings (R18).
//!
//! The patience is 1 s. A term is 6 s, and then waits at most 0.75 s for a checkpoint.

use crate::cluster::{Cluster, signed};
use pbft_message::*;
use pbft_protocol::Bandwidth;

type Requests = Vec<Verified<Signed<Request>>>;

struct Liar {
    cluster: Cluster,
    /// The last sequence number that it has used in order.
    last: u64,
}

impl Liar {
    fn new() -> Self {
        Self::in_version(NEWEST_PROTOCOL)
    }

    fn in_version(version: u16) -> Self {
        Self::leading(Cluster::with(4, Parameters::default()).with_protocol_version(version))
    }

    fn leading(mut cluster: Cluster) -> Self {
        cluster.crash(0);
        Self { cluster, last: 0 }
    }

    /// With this bandwidth, little padding may take long to send.
    fn on_slow_links(version: u16) -> Self {
        let mut liar = Self::in_version(version);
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
        let start = self.cluster.now;
        for millis in (10..500_000).step_by(10) {
            self.cluster.run(10);
            if self.cluster.views() != [0; 3] {
                return u64::try_from((self.cluster.now - start).as_millis() / 100).unwrap();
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
fn r18_null_requests_and_replays_gain_no_time() {
    for replays in [0, 100] {
        let mut liar = Liar::new();
        let old = liar.cluster.request(0, "old");
        liar.propose(vec![old.clone()]);
        liar.cluster.run(10);
        liar.queue(1, 1);
        assert_eq!(liar.tenths_in_office(10, |liar, _| liar.propose(vec![old.clone(); replays])), 10);
    }
}

#[test]
fn r18_a_trickle_of_turns_lasts_one_term_in_whichever_order_the_proposals_arrive() {
    for (bytes, is_swapped) in [(1, false), (1, true), (LARGE_BODY_BYTES, true)] {
        let tenths = [2, 3].map(|version| {
            let mut liar = Liar::in_version(version);
            let queue = liar.queue(20, bytes);
            let tenths = liar.tenths_in_office(480, |liar, round| {
                let (first, second) = if is_swapped { (2, 1) } else { (1, 2) };
                liar.propose_at(liar.last + first, vec![queue[round].clone()], &[1, 2, 3]);
                liar.propose_at(liar.last + second, vec![], &[1, 2, 3]);
                liar.last += 2;
            });
            liar.cluster.run_until(100, |cluster| cluster.all_executed(20));
            tenths
        });
        assert_eq!(tenths, [60, 67], "{bytes}, {is_swapped}");
    }
}

#[test]
fn r21_a_proposal_above_a_gap_blocks_reads_for_one_term() {
    let can_read = |cluster: &Cluster| {
        (1..4).map(|id| cluster.replica(id)).all(|replica| replica.read_barrier().unwrap().sequence() <= replica.executed())
    };
    let tenths = [2, 3].map(|version| {
        let mut liar = Liar::in_version(version);
        liar.propose_at(128, vec![], &[1, 2, 3]);
        let tenths = liar.tenths_in_office(100, |liar, _| {
            assert!(!can_read(&liar.cluster));
            let request = liar.cluster.request(0, "served at once");
            liar.propose(vec![request]);
        });
        liar.cluster.run_until(100, can_read);
        tenths
    });
    assert_eq!(tenths, [60, 64]);
}

#[test]
fn r22_a_primary_that_crawls_to_the_end_of_the_epoch_is_replaced() {
    let tenths = [2, 3].map(|version| {
        let mut liar = Liar::in_version(version);
        for id in 1..4 {
            liar.cluster.with_replica(id, |replica, now| replica.handle_end_of_epoch(now, SequenceNumber(64)));
        }
        liar.tenths_in_office(300, |liar, _| liar.propose(vec![]))
    });
    assert_eq!(tenths, [60, 67]);
}

#[test]
fn r18_relaying_ever_lower_requests_gains_no_time() {
    let mut liar = Liar::new();
    let tenths = liar.tenths_in_office(20, |liar, round| {
        let request = liar.cluster.request_at(0, 1_000 - round as u64, "hoarded");
        liar.send(&[1, 2, 3], &Message::Request(request.into_inner()));
    });
    assert_eq!(tenths, 10);
}

/// Commits an interval of null requests without backup 2 or 3, in turn. With `has_gap`, it commits one more near the high watermark.
fn leave_one_behind(liar: &mut Liar, round: usize, has_gap: bool) {
    let ahead = [1, 2 + round as u32 % 2];
    let signer = liar.cluster.signer(0);
    let end = liar.last + 64;
    for sequence in (liar.last + 1..=end).chain(has_gap.then_some(end + 191)) {
        liar.propose_at(sequence, vec![], &ahead);
        let commit = Commit { view: View(0), sequence: SequenceNumber(sequence), digest: NULL_DIGEST, replica: ReplicaId(0) };
        liar.send(&ahead, &Message::Commit(signer.sign(commit).into_inner()));
    }
    liar.last = end;
    liar.cluster.run(10);
    let digest = liar.cluster.nodes[1].executor.state;
    let checkpoint = Checkpoint { sequence: SequenceNumber(end), digest, replica: ReplicaId(0) };
    liar.send(&[1, 2, 3], &Message::Checkpoint(signer.sign(checkpoint).into_inner()));
}

#[test]
#[ignore = "a long scenario"]
fn r18_keeping_the_backups_behind_in_turn_gains_no_time() {
    for (version, has_gap) in [(2, true), (3, false), (3, true)] {
        let mut liar = Liar::in_version(version);
        liar.queue(1, 1);
        let tenths = liar.tenths_in_office(220, |liar, round| leave_one_behind(liar, round, has_gap));
        assert!(liar.cluster.replica(2).low_watermark() >= SequenceNumber(128), "{}", liar.cluster.describe());
        assert_eq!(tenths, 10, "{version}, {has_gap}");
        liar.cluster.run_until(1_000, |cluster| cluster.all_executed(1));
    }
}

#[test]
fn r18_a_slow_executor_excuses_no_wait() {
    let mut liar = Liar::new();
    liar.cluster.nodes.iter_mut().for_each(|node| node.executor.stalled = true);
    liar.propose(vec![]);
    liar.queue(1, 1);
    assert_eq!(liar.tenths_in_office(1_000, |_, _| {}), 10);
}

#[test]
fn r19_a_request_behind_costly_batches_waits_for_the_patience_and_one_window() {
    let mut liar = Liar::new();
    for node in &mut liar.cluster.nodes {
        node.executor.stalled = true;
    }
    for _ in 0..100 {
        let costly = liar.cluster.request(1, "costly");
        liar.propose(vec![costly]);
    }
    let waiting = liar.queue(1, 1);
    liar.propose(waiting.clone());
    assert_eq!(liar.tenths_in_office(1_000, |_, _| {}), 10);

    let mut cluster = liar.cluster;
    cluster.run_until(100, |cluster| cluster.entered(1..4, 1));
    for id in 1..4 {
        cluster.nodes[id as usize].executor.stalled = false;
        cluster.execute_waiting(id);
    }
    cluster.run(500);
    // The next primary orders the parked requests too, but gives each client a turn.
    assert_eq!([1, 2, 3].map(|id| cluster.executed_before(id, &waiting[0])), [Some(8); 3]);
}

#[test]
#[ignore = "a long scenario"]
fn r18_a_primary_that_pads_its_batches_loses_office_when_its_term_ends() {
    let seconds = [2, 3].map(|version| {
        let mut liar = Liar::on_slow_links(version);
        let mut waiting = liar.queue(3, 1);
        let tenths = liar.tenths_in_office(400, |liar, _| {
            let padding = liar.cluster.request(1, &"x".repeat(1 << 10));
            liar.propose(vec![waiting.remove(0), padding]);
            waiting.extend(liar.queue(1, 1));
        });
        (tenths + 1) / 10
    });
    assert_eq!(seconds, [360, 6]);
}

#[test]
fn r18_a_client_that_is_passed_over_for_padding_waits_only_for_the_patience() {
    let mut liar = Liar::on_slow_links(NEWEST_PROTOCOL);
    liar.queue(1, 1);
    let tenths = liar.tenths_in_office(250, |liar, _| {
        for client in [1, 1, 1, 2] {
            let padding = liar.cluster.request(client, &"x".repeat(1 << 10));
            liar.propose(vec![padding]);
        }
    });
    assert_eq!(tenths, 10);
}

#[test]
fn r18_a_large_request_that_is_never_proposed_waits_for_one_term() {
    let tenths = [1, 2, 3].map(|version| {
        let mut liar = Liar::in_version(version);
        liar.queue(1, LARGE_BODY_BYTES);
        let tenths = liar.tenths_in_office(1_000, |_, _| {});
        liar.cluster.run_until(100, |cluster| cluster.all_executed(1));
        tenths
    });
    assert_eq!(tenths, [60; 3]);
}

#[test]
fn r18_a_request_that_may_not_have_fitted_is_overtaken_only_for_the_patience() {
    let tenths = [1_500, 2_500].map(|bytes| {
        let parameters = Parameters { max_request_bytes: 4096, max_batch_bytes: 8192, ..Parameters::default() };
        let mut liar = Liar::leading(Cluster::with(4, parameters));
        (1..4).for_each(|id| _ = liar.cluster.with_replica(id, |replica, _| replica.set_min_bandwidth(Bandwidth::new(16 << 10))));
        liar.queue(1, 1);
        liar.tenths_in_office(100, |liar, _| {
            let others = [1, 2].map(|client| liar.cluster.request(client, &"x".repeat(bytes)));
            liar.propose(others.to_vec());
        })
    });
    assert_eq!(tenths, [10, 10]);
}

#[test]
fn r18_ordering_a_higher_request_does_not_restart_the_wait_of_a_lower_one() {
    let mut liar = Liar::new();
    liar.cluster.nodes.iter_mut().for_each(|node| node.executor.stalled = true);
    liar.propose(vec![]);
    let [higher, lower] = [2, 1].map(|timestamp| liar.cluster.request_at(0, timestamp, "x"));
    liar.send(&[1, 2, 3], &Message::Request(higher.clone().into_inner()));
    liar.cluster.run(10);
    liar.send(&[1, 2, 3], &Message::Request(lower.into_inner()));
    assert_eq!(liar.tenths_in_office(900, |liar, _| liar.propose(vec![higher.clone()])), 10);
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
