//! Tests of timers, and of the call at a switch of versions (R40).

use super::cluster::{Cluster, START};
use super::fixture::{configure, key};
use super::rounds::history;
use pbft_protocol::service::{Quota, Rounds};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// The name and the whole seconds since the start of each timer that replica 0 was given.
fn runs(cluster: &Cluster) -> Vec<(String, u64)> {
    let mut runs = Vec::new();
    for job in cluster.programs[0].jobs.lock().unwrap().iter() {
        runs.extend(job.calls.iter().filter_map(|call| Some((call.timer.clone()?, (job.time? - START) / 1_000_000))));
    }
    runs
}

#[test]
fn r40_a_timer_runs_once_at_its_time_also_after_a_restart_unless_it_is_replaced_or_cancelled() {
    let mut cluster = Cluster::new();
    cluster.call(&["after 20 a set a 1", "after 10 b set b 1", "after 10 c set c 1", &format!("after {} z time", u64::MAX)]);
    cluster.call(&["after 30 b set b 2", "end c", "end none"]);
    cluster.restore(1);
    cluster.idle(100 * SECOND);
    assert_eq!(runs(&cluster), [("a".to_owned(), 20), ("b".to_owned(), 30)]);
    assert_eq!(cluster.entries(), ["a=1", "b=2"]);
}

#[test]
fn r40_a_timer_does_not_take_effect_if_another_of_its_round_cancels_it() {
    let mut cluster = Cluster::new();
    cluster.call(&["after 1 a end b", "after 1 b set b 1", "after 1 c set c 1"]);
    cluster.idle(10 * SECOND);
    assert_eq!((cluster.entries(), history(&mut cluster, "c").len()), (vec!["c=1".to_owned()], 1));
}

#[test]
fn r40_a_timer_that_fails_ends_and_costs_only_itself() {
    let mut cluster = Cluster::new();
    cluster.call(&["after 1 a crash", "after 1 b what", "after 1 c set c 1"]);
    cluster.idle(100 * SECOND);
    assert_eq!((cluster.entries(), cluster.services[0].usage().unwrap().bytes), (vec!["c=1".to_owned()], 66));
}

#[test]
fn r40_timers_count_against_the_quota() {
    let mut cluster = Cluster::new();
    cluster.services.iter_mut().for_each(|service| service.set_quota(100));
    let results = cluster.call(&["after 1 a time", "after 1 b time", "end a", "after 1 b time"]);
    assert_eq!(results, ["ok", "!the state would exceed its quota", "ok", "ok"]);
}

#[test]
fn r40_many_timers_that_fall_due_together_all_run_once_and_let_a_client_in() {
    let mut cluster = Cluster::new();
    for first in [0, 1000, 2000] {
        cluster.call(&Vec::from_iter((first..first + 1000).map(|name| format!("after 5 {name} fill 0"))));
    }
    while runs(&cluster).is_empty() {
        cluster.step();
    }
    let request = cluster.send(key(2), &["set a 1"]);
    cluster.wait(request);
    assert!(runs(&cluster).len() < 2000, "{}", runs(&cluster).len());
    cluster.idle(10 * SECOND);
    let mut names = Vec::from_iter(runs(&cluster).into_iter().map(|(name, _)| name.parse::<u32>().unwrap()));
    names.sort_unstable();
    assert_eq!(names, Vec::from_iter(0..3000));
}

#[test]
fn r40_the_call_of_a_switch_comes_first_once_and_only_for_a_program_that_wants_it() {
    for wants_upgrade in [false, true] {
        let mut cluster = Cluster::with(&super::fixture::genesis(4), |program| program.wants_upgrade = wants_upgrade);
        cluster.call(&["set a 1"]);
        cluster.services.iter_mut().for_each(|service| configure(service, 4, 2));
        assert_eq!(cluster.call(&["set a 2"]), ["ok"]);
        let expected = Vec::from_iter(wants_upgrade.then(|| ("upgrade/from/1".to_owned(), 0)));
        assert_eq!(runs(&cluster), expected);
        cluster.restore(2);
        cluster.idle(SECOND);
        assert_eq!(runs(&cluster), expected);
    }
}

#[test]
fn r40_a_successor_does_not_inherit_a_round_of_timers() {
    let mut cluster = Cluster::new();
    cluster.call(&["after 1 a time"]);
    while runs(&cluster).is_empty() {
        cluster.step();
    }
    cluster.batch(false, |service| service.cancel(&|_| true));
    cluster.reports.clear();
    cluster.idle(10 * SECOND);
    assert_eq!(cluster.reports.last().map(|(_, report)| report.round), Some(3));
}
