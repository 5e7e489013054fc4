//! Tests of the rule that decides a round, beside a liar (R40).

use super::cluster::Cluster;
use super::fixture::client;
use pbft_crypto::Digest;
use pbft_message::round::{Failure, Part, Report, ReportBody};
use pbft_message::{Claim, ReplicaId};

const LIAR: ReplicaId = ReplicaId(0);

fn forged() -> Part {
    Part { bytes: b"forged"[..].into(), next: None }
}

fn ran(outcome: Result<Digest, Failure>, part: Option<Part>) -> ReportBody {
    ReportBody::Ran { outcome, micros: u64::MAX, part }
}

/// The four replicas' reports of their run of the open round.
fn honest_reports(cluster: &mut Cluster) -> Vec<(ReplicaId, Report)> {
    cluster.poll();
    cluster.poll();
    cluster.now += std::time::Duration::from_millis(1);
    let reports = cluster.poll();
    assert_eq!(reports.len(), 4);
    reports
}

#[test]
fn r40_no_lie_and_no_order_of_reports_gets_a_good_call_refused_or_run_again() {
    for lie in 0..6 {
        for position in 0..3 {
            let mut cluster = Cluster::new();
            let request = cluster.send(client(), &["set a 1"]);
            let mut reports = honest_reports(&mut cluster);
            let ReportBody::Ran { outcome, .. } = reports.remove(0).1.body else { panic!("not a run") };
            let lies = [
                ran(Ok(forged().digest(1)), Some(forged())),
                ran(Err(Failure::Crashed), None),
                ran(outcome, Some(forged())),
                ReportBody::Late,
                ReportBody::Lacks,
                ReportBody::Supplies(forged()),
            ];
            // A repetition counts no more than the first.
            reports.splice(position..position, vec![(LIAR, Report { round: 1, body: lies[lie].clone() }); 3]);
            reports.into_iter().for_each(|report| cluster.order(vec![report]));
            assert_eq!((&cluster.results[&request], cluster.entries()), (&vec!["ok".to_owned()], vec!["a=1".to_owned()]));
            assert_eq!(cluster.job_sizes(1), [1]);
        }
    }
}

fn part_bytes(report: &Report) -> usize {
    match &report.body {
        ReportBody::Ran { part: Some(part), .. } | ReportBody::Supplies(part) => part.bytes.len(),
        _ => 0,
    }
}

#[test]
fn r40_a_large_outcome_enters_the_log_once_even_if_the_primary_withholds_it() {
    for is_withheld in [false, true] {
        let mut cluster =
            Cluster::with(&super::fixture::genesis(4), |program| program.does_not_start = is_withheld && program.replica == 0);
        assert_eq!(cluster.call(&["fill 20000"]), ["x".repeat(20_000)]);
        assert_eq!(cluster.reports.iter().map(|(_, report)| part_bytes(report)).sum::<usize>(), 20_036);
        // The replica that supplied the last outcome goes first, so the delay is paid once.
        let began = cluster.now;
        cluster.call(&["fill 20000"]);
        assert!((cluster.now - began).as_millis() < 50);
    }
}

#[test]
fn r40_a_confirmed_outcome_that_a_quorum_lacks_is_abandoned() {
    let mut cluster = Cluster::new();
    let request = cluster.send(client(), &["set a 1"]);
    let report = |replica, body| (ReplicaId(replica), Report { round: 1, body });
    cluster.order([0, 1].map(|replica| report(replica, ran(Ok(forged().digest(1)), None))).into());
    assert_eq!(cluster.wait(request), ["!the replicas computed different outcomes for this call"]);
    assert_eq!(cluster.entries(), [""; 0]);
}

#[test]
fn r40_a_liar_cannot_make_a_call_look_slow_and_its_report_is_named() {
    let mut cluster = Cluster::new();
    let first = cluster.send(client(), &["fill 0"; 96]);
    let mut reports = honest_reports(&mut cluster);
    reports[0].1.body = ran(Err(Failure::TooSlow), None);
    cluster.order(reports);
    cluster.wait(first);
    assert_eq!(cluster.job_sizes(1), [32, 64]);
    let claims = [Claim::Failed(Failure::TooSlow), Claim::Confirmed, Claim::Confirmed, Claim::Confirmed];
    assert_eq!(cluster.status(1, client()).incidents[0].claims, Vec::from_iter((0..).map(ReplicaId).zip(claims)));
}

#[test]
fn r40_only_the_replicas_that_were_needed_last_time_report() {
    let mut cluster = Cluster::new();
    cluster.call(&["set a 1"]);
    cluster.reports.clear();
    cluster.call(&["set a 2"]);
    assert_eq!(Vec::from_iter(cluster.reports.iter().map(|(replica, _)| replica.0)), [0, 1]);
}

#[test]
fn r40_a_replica_that_was_not_needed_still_reports_that_it_differs_so_that_all_keep_a_record() {
    let mut cluster = Cluster::new();
    cluster.call(&["set a 1"]);
    assert_eq!(cluster.call(&["last"]), ["false"]);
    cluster.step();
    cluster.poll();
    let results = cluster.programs.iter().map(|program| program.records.lock().unwrap()[0].lines().last().unwrap().to_owned());
    assert_eq!(Vec::from_iter(results), ["  result: false", "  result: false", "  result: false", "  result: true"]);
}
